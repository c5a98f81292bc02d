/* SPDX-License-Identifier: Apache-2.0 */
/* From the system calls of a real process to the record of its start. It needs root. */
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/openat2.h>
#include <net/if.h>
#include <sched.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/reads/start-record.h"

/* In the traced process, whose status is then the line. */
#define MUST(condition) ((condition) ? (void)0 : _exit(__LINE__ % 255 + 1))

enum { INHERITED = 40 }; /* a descriptor of the file "inherited" */

static char folder[sizeof "/tmp/stasis-trace.XXXXXX"];
static struct start_record *record;
static struct mount_table mounts;
static int root;

/* It is old, so that no read is in doubt. */
static void put_file(const char *name, const char *text)
{
    CLEANUP(close_fd) int fd = open(name, O_WRONLY | O_CREAT | O_CLOEXEC, 0700);

    assert_int_equal(write(fd, text, strlen(text)), strlen(text));
    assert_int_equal(futimens(fd, (struct timespec[]){{.tv_sec = 1000}, {.tv_sec = 1000}}), 0);
}

static int enter_folder(void **state)
{
    (void)state;
    memcpy(folder, "/tmp/stasis-trace.XXXXXX", sizeof folder);
    root = open("/", O_PATH | O_CLOEXEC);
    assert_int_equal(chdir(mkdtemp(folder) ? folder : ""), 0);
    put_file("inherited", "a");
    put_file("file", "a");
    assert_int_equal(dup2(open("inherited", O_RDONLY | O_CLOEXEC), INHERITED), INHERITED);
    return 0;
}

static int remove_folder(void **state)
{
    (void)state;
    start_record_free(STEAL_PTR(record));
    assert_int_equal(directory_remove_all(AT_FDCWD, folder), 0);
    close_fd(&root);
    return 0;
}

/* The record sees the calls only when all are over, which is the hardest case. */
static void trace_calls(void (*start)(void))
{
    CLEANUP(free_ptr) char *path = NULL;
    CLEANUP(close_fd) int process = -1;
    int status;
    pid_t pid;

    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    pid = fork();
    if (pid == 0) {
        MUST(raise(SIGSTOP) == 0);
        start();
        _exit(0);
    }
    assert_int_equal(waitpid(pid, &status, WUNTRACED), pid);
    path = text_format("/proc/%d", (int)pid);
    process = open(path, O_RDONLY | O_CLOEXEC);
    start_record_free(record);
    record = start_record_new(process, root, &(struct mount_choice){.mounts = &mounts}, NULL);
    assert_int_equal(kill(pid, SIGCONT), 0);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_int_equal(WIFEXITED(status) ? WEXITSTATUS(status) : -1, 0);
    start_record_update(record);
}

/* `part`: of the message, or "" if there is to be none. */
static void expect_problem(void (*start)(void), const char *part)
{
    const char *message;

    trace_calls(start);
    message = record->lookups.problem.code ? record->lookups.problem.message : "";
    if (!*part || !strstr(message, part))
        assert_string_equal(message, part);
}

static const struct lookup *find_lookup(const char *name)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", folder, name);
    const struct lookup *lookup = lookups_find(&record->lookups, path);

    if (!lookup)
        fail_msg("%s is not in the record", name);
    return lookup;
}

static void expect_uses(const char *name, unsigned uses)
{
    const unsigned seen = find_lookup(name)->uses & (LOOKUP_MISSED | LOOKUP_READ | LOOKUP_OWN);

    if (seen != uses)
        fail_msg("%s has the uses %#x instead of %#x", name, seen, uses);
}

static int open_formatted(int flags, const char *before, int number, const char *after)
{
    CLEANUP(free_ptr) char *path = text_format("%s%d%s", before, number, after);

    return open(path, flags);
}

static const char *make_long_name(void)
{
    static char name[1000];

    memset(name, '/', sizeof name);
    name[0] = '.';
    memcpy(name + sizeof name - sizeof "long", "long", sizeof "long");
    return name;
}

static void use_paths_in_rare_ways(void)
{
    const struct sockaddr_un address = {AF_UNIX, "socket"};
    struct statfs status;

    MUST(statfs("volume", &status) < 0 && getxattr("labeled", "user.a", NULL, 0) < 0);
    MUST(inotify_add_watch(inotify_init(), "watched", IN_MODIFY) < 0 && chmod("mode", 0) < 0);
    MUST(execveat(AT_FDCWD, "tool", (char *[]){folder, NULL}, environ, 0) < 0);
    MUST(syscall(SYS_openat2, AT_FDCWD, "made", &(struct open_how){O_CREAT | O_EXCL},
                 sizeof(struct open_how)) >= 0);
    MUST(access(make_long_name(), F_OK) < 0 && mkfifo("pipe", 0600) == 0);
    MUST(bind(socket(AF_UNIX, SOCK_STREAM, 0), (const void *)&address, 2 + strlen("socket")) == 0);
    MUST(link("linked", "link") == 0 && open("link", O_RDONLY) >= 0 && unlink("link") == 0);
    MUST(open("file", O_RDONLY) >= 0 && usleep(20000) == 0 && chmod("file", 0600) == 0);
}

static void each_call_with_a_path_counts(void **state)
{
    (void)state;
    put_file("linked", "a");
    expect_problem(use_paths_in_rare_ways, "");
    for (const char *const *name =
             (const char *[]){"volume", "labeled", "watched", "mode", "tool", "long", NULL};
         *name; name++)
        expect_uses(*name, LOOKUP_MISSED);
    expect_uses("made", LOOKUP_OWN);
    expect_uses("pipe", LOOKUP_OWN);
    expect_uses("socket", LOOKUP_OWN);
    expect_uses("linked", LOOKUP_READ);
    expect_uses("file", LOOKUP_READ);
    assert_int_equal(find_lookup("file")->doubted, 0);
}

static void use_paths_through_proc(void)
{
    const int here = open(".", O_PATH), file = open("file", O_PATH), parent = getpid();
    const int closed = open("closed", O_RDONLY);
    CLEANUP(free_ptr) char *rooted = text_format("/proc/self/root%s/by-root", folder);
    int ends[2];

    MUST(open("/proc/self/cwd/by-cwd", O_RDONLY) < 0 && open(rooted, O_RDONLY) < 0);
    MUST(open_formatted(O_RDONLY, "/dev/fd/", here, "/by-fd") < 0);
    MUST(open_formatted(O_RDONLY, "/proc/thread-self/fd/", file, "") >= 0);
    /* None of these is a stored input, although the pipe has the number of one. */
    MUST(close(closed) == 0 && pipe(ends) == 0 && ends[0] == closed);
    MUST(open_formatted(O_WRONLY | O_TRUNC, "/dev/fd/", closed, "") >= 0);
    MUST(open_formatted(O_RDONLY, "/proc/self/fd/", memfd_create("a", 0), "") >= 0);
    MUST(open_formatted(O_RDWR | O_APPEND, "/proc/self/fd/", INHERITED, "") >= 0);
    MUST(open("/proc/self/exe", O_RDONLY) >= 0 && open("/proc/self/status", O_RDONLY) >= 0);
    if (fork() == 0) {
        MUST(chdir("/") == 0 && open_formatted(O_RDONLY, "/proc/", parent, "/cwd/by-pid") < 0);
        MUST(chdir(folder) == 0 && execl("./script", "other", NULL) == 0);
    }
    MUST(wait(ends) > 0 && ends[0] == 0);
}

static void links_in_proc_are_followed(void **state)
{
    (void)state;
    put_file("closed", "a");
    put_file("script", "#!sh\n");
    assert_int_equal(symlink("/bin/sh", "sh"), 0);
    expect_problem(use_paths_through_proc, "");
    for (const char *const *name = (const char *[]){"by-cwd", "by-root", "by-fd", "by-pid", NULL};
         *name; name++)
        expect_uses(*name, LOOKUP_MISSED);
    expect_uses("file", LOOKUP_READ);
    expect_uses("closed", LOOKUP_READ);
    expect_uses("script", LOOKUP_READ);
    assert_int_equal(find_lookup("sh")->uses, LOOKUP_FOUND);
    assert_true(record->has_executed);
}

static void read_inherited_file(void)
{
    MUST(open_formatted(O_RDONLY, "/dev/fd/", INHERITED, "") >= 0);
}

static void read_through_link_to_proc(void)
{
    MUST(symlink("/proc/self/cwd", "here") == 0 && open("here/file", O_RDONLY) >= 0);
}

static void mount_on_folder(void)
{
    MUST(unshare(CLONE_NEWNS) == 0 && mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) == 0);
}

static void make_calls_that_the_kernel_lacks(void)
{
    MUST(syscall(400) < 0 && syscall(100000) < 0);
}

/* The call itself drops the page with its path. */
static void lose_page_of_path(void)
{
    const int fd = open("name", O_RDWR | O_CREAT, 0600);

    MUST(write(fd, "name", sizeof "name") > 0);
    MUST(truncate(mmap(NULL, 1, PROT_READ, MAP_SHARED, fd, 0), 0) == 0);
}

static void what_is_not_understood_ends_the_record(void **state)
{
    (void)state;
    expect_problem(read_inherited_file, "whose path is not known");
    expect_problem(read_through_link_to_proc, "whose path is not known");
    expect_problem(mount_on_folder, "has changed what is mounted on /");
    expect_problem(lose_page_of_path, "the next start tries again");
    expect_problem(make_calls_that_the_kernel_lacks, "");
}

/* A kernel without such calls sends a signal. */
static void make_32_bit_call(void)
{
    long number = 20; /* getpid(2) */

    (void)signal(SIGSEGV, SIG_DFL);
    __asm__ volatile("int $0x80" : "+a"(number) : : "r8", "r9", "r10", "r11");
    MUST(number == getpid());
}

static void a_call_of_32_bits_ends_the_record(void **state)
{
    int status;

    (void)state;
    if (fork() == 0) {
        make_32_bit_call();
        _exit(0);
    }
    if (wait(&status) < 0 || status != 0)
        skip();
    expect_problem(make_32_bit_call, "a 32-bit program");
}

static int connect_socket(const char *host, in_port_t port, int type)
{
    struct sockaddr_in6 six = {AF_INET6, htons(port)};
    struct sockaddr_in four = {AF_INET, htons(port)};

    if (inet_pton(AF_INET, host, &four.sin_addr) == 1)
        return connect(socket(AF_INET, type, 0), (void *)&four, sizeof four) < 0 ? errno : 0;
    MUST(inet_pton(AF_INET6, host, &six.sin6_addr) == 1);
    return connect(socket(AF_INET6, type, 0), (void *)&six, sizeof six) < 0 ? errno : 0;
}

/* Returns the port, which the kernel chooses for 0. */
static in_port_t listen_on_port(in_port_t port)
{
    struct sockaddr_in address = {AF_INET, htons(port)};
    const int fd = socket(AF_INET, SOCK_STREAM, 0);

    MUST(!port || bind(fd, (void *)&address, sizeof address) == 0);
    MUST(listen(fd, 8) == 0 &&
         getsockname(fd, (void *)&address, &(socklen_t){sizeof address}) == 0);
    return ntohs(address.sin_port);
}

/* In a network that has only the loopback device, with 192.0.2.0/24 as further addresses. */
static void ask_services(void)
{
    const int waits_not = SOCK_STREAM | SOCK_NONBLOCK;
    struct ifreq device = {.ifr_name = "lo", .ifr_flags = IFF_UP}, alias = {.ifr_name = "lo:1"};
    const struct sockaddr_in own = {AF_INET, .sin_addr = {inet_addr("192.0.2.1")}};

    memcpy(&alias.ifr_addr, &own, sizeof own);
    MUST(unshare(CLONE_NEWNET) == 0);
    MUST(ioctl(socket(AF_INET, SOCK_DGRAM, 0), SIOCSIFFLAGS, &device) == 0);
    MUST(ioctl(socket(AF_INET, SOCK_DGRAM, 0), SIOCSIFADDR, &alias) == 0);
    MUST(connect_socket("127.0.0.1", 8000, waits_not) == EINPROGRESS);
    MUST(connect_socket("192.0.2.1", listen_on_port(8000), SOCK_STREAM) == 0);
    MUST(connect_socket("127.0.0.1", listen_on_port(0), SOCK_STREAM) == 0);
    MUST(connect_socket("127.0.0.1", 53, waits_not) == EINPROGRESS);
    MUST(connect_socket("127.0.0.1", 123, SOCK_DGRAM) == 0);
    MUST(connect_socket("127.0.0.1", 81, SOCK_STREAM) == ECONNREFUSED);
    MUST(connect_socket("192.0.2.9", 8000, SOCK_STREAM) == 0);
    MUST(connect_socket("::1", 80, waits_not) == EINPROGRESS);
    MUST(connect_socket("::ffff:127.0.0.1", 5432, waits_not) == EINPROGRESS);
    for (in_port_t port = 1000; port < 1100; port++)
        MUST(connect_socket("127.0.0.1", port, waits_not) == EINPROGRESS);
}

static void the_services_of_others_are_named(void **state)
{
    void *next;

    (void)state;
    expect_problem(ask_services, "");
    next = json_object_iter(record->services);
    for (const char *const *name = (const char *[]){"127.0.0.1:81", "192.0.2.9:8000", "[::1]:80",
                                                    "127.0.0.1:5432", "127.0.0.1:1000", NULL};
         *name; name++, next = json_object_iter_next(record->services, next))
        assert_string_equal(json_object_iter_key(next), *name);
    assert_int_equal(json_object_size(record->services), 64);
}

#define FOLDER_TEST(test) cmocka_unit_test_setup_teardown(test, enter_folder, remove_folder)

int main(void)
{
    const struct CMUnitTest tests[] = {
        FOLDER_TEST(each_call_with_a_path_counts),
        FOLDER_TEST(links_in_proc_are_followed),
        FOLDER_TEST(what_is_not_understood_ends_the_record),
        FOLDER_TEST(a_call_of_32_bits_ends_the_record),
        FOLDER_TEST(the_services_of_others_are_named),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
