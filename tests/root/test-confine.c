/* SPDX-License-Identifier: Apache-2.0 */
/* What the part of the agent that talks to the network can still do. Needs root. */
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/text.h"
#include "programs/agent/process/confine.h"

static char directory[] = "/tmp/confine-test-XXXXXX";

/* The line that fails, as a status: what cmocka says would need more than is left. */
#define must(condition)      \
    do {                     \
        if (!(condition))    \
            return __LINE__; \
    } while (0)

static void skip_without_root(void)
{
    if (geteuid() != 0)
        skip();
}

static int try_files(void)
{
    must(open("/etc/passwd", O_RDONLY) < 0 && open("/proc/self/status", O_RDONLY) < 0);
    must(open("/tmp/new", O_WRONLY | O_CREAT, 0600) < 0);
    must(chdir("/..") < 0 && chroot("/") < 0 && unshare(CLONE_NEWUSER) < 0);
    return 0;
}

static int try_others(void)
{
    must(kill(getppid(), 0) < 0 && ptrace(PTRACE_ATTACH, getppid(), NULL, NULL) < 0);
    must(socket(AF_UNIX, SOCK_STREAM, 0) < 0 && socket(AF_NETLINK, SOCK_RAW, 0) < 0);
    must(fork() < 0 && execl("/bin/sh", "sh", NULL) < 0);
    must(mmap(NULL, 4096, PROT_READ | PROT_EXEC, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0) == MAP_FAILED);
    return 0;
}

/* In a child: there is no way back. A status has eight bits; so do the lines of this file. */
static int try_all(void *context)
{
    int r;

    must(confine(context, NULL) == 0);
    must(getuid() == 65534 && geteuid() == 65534 && setuid(0) < 0);
    must(socket(AF_INET, SOCK_STREAM, 0) >= 0);
    r = try_files();
    return r ? r : try_others();
}

static void test_nothing_is_left(void **state)
{
    (void)state;
    skip_without_root();
    assert_int_equal(child_run(0, try_all, NULL), 0);
}

static int read_token(void *context)
{
    const struct kube_config *config = context;
    char letter = 0;
    int fd;

    must(confine(config, NULL) == 0);
    fd = open(config->token_file, O_RDONLY);
    must(fd >= 0 && read(fd, &letter, 1) == 1 && letter == 't');
    must(open(config->ca_file, O_RDONLY) >= 0 && open(config->certificate_file, O_RDONLY) >= 0);
    return try_files();
}

static char *write_file(const char *name)
{
    char *path = text_format("%s%s", directory, name);
    int fd = open(path, O_WRONLY | O_CREAT, 0644);

    assert_int_equal(write(fd, "t", 1), 1);
    (void)close(fd);
    return path;
}

/* A token is read again as long as the agent runs, and so are other files, wherever they lie. */
static void test_credentials_stay(void **state)
{
    struct kube_config config = {0};

    (void)state;
    skip_without_root();
    assert_non_null(mkdtemp(directory));
    assert_int_equal(chmod(directory, 0755), 0);
    config.token_file = write_file("/token");
    config.ca_file = write_file("/ca.crt");
    config.certificate_file = write_file(".crt");
    assert_int_equal(child_run(0, read_token, &config), 0);
    assert_int_equal(unlink(config.token_file), 0);
    assert_int_equal(unlink(config.ca_file), 0);
    assert_int_equal(unlink(config.certificate_file), 0);
    assert_int_equal(rmdir(directory), 0);
    free(config.token_file);
    free(config.ca_file);
    free(config.certificate_file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_nothing_is_left),
        cmocka_unit_test(test_credentials_stay),
    };

    return geteuid() == 0 ? cmocka_run_group_tests(tests, NULL, NULL) : 77;
}
