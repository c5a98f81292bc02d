/* SPDX-License-Identifier: Apache-2.0 */
/* Sealing changes nothing outside of the staging directory, even if other users change the
 * directory meanwhile. */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/snapshot/seal.h"

struct scene {
    char path[32];
    int top, staging;
};

static void make_file(int directory, const char *name)
{
    CLEANUP(close_fd) int fd = openat(directory, name, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    assert_true(fd >= 0);
    assert_int_equal(fchmod(fd, 0644), 0);
}

static int begin(void **state)
{
    struct scene *scene = allocate(sizeof *scene);

    *scene = (struct scene){.path = "/tmp/seal-XXXXXX"};
    assert_non_null(mkdtemp(scene->path));
    scene->top = open(scene->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_int_equal(mkdirat(scene->top, "staging", 0700), 0);
    scene->staging = openat(scene->top, "staging", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    make_file(scene->top, "victim");
    make_file(scene->staging, "image");
    *state = scene;
    return 0;
}

static int end(void **state)
{
    struct scene *scene = *state;

    close_fd(&scene->staging);
    close_fd(&scene->top);
    (void)directory_remove_all(AT_FDCWD, scene->path);
    free(scene);
    return 0;
}

static mode_t mode_of(int directory, const char *name)
{
    struct stat st;

    assert_int_equal(fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW), 0);
    return st.st_mode & 07777;
}

static int seal_here(void *context)
{
    const struct scene *scene = context;
    struct seal seal = SEAL_INIT;

    (void)setenv("STASIS_FAULT", "image-modes:stop", 1);
    return seal_update(&seal, scene->staging, 1, NULL, NULL) < 0;
}

static void files_become_private(void **state)
{
    const struct scene *scene = *state;
    struct seal seal = SEAL_INIT;

    assert_int_equal(seal_update(&seal, scene->staging, 1, NULL, NULL), 0);
    assert_int_equal(mode_of(scene->staging, "image"), 0600);
    seal_done(&seal);
}

/* Replaces a file by a symbolic link after the files were listed and before their modes are
 * changed. */
static void a_link_is_not_followed(void **state)
{
    struct scene *scene = *state;
    pid_t pid = child_start(CHILD_DIES_WITH_PARENT, seal_here, scene);
    int status;

    assert_int_equal(waitpid(pid, &status, WUNTRACED), pid);
    if (!WIFSTOPPED(status)) /* a build without fault points */
        skip();
    assert_int_equal(unlinkat(scene->staging, "image", 0), 0);
    assert_int_equal(symlinkat("../victim", scene->staging, "image"), 0);
    assert_int_equal(kill(pid, SIGCONT), 0);
    assert_int_equal(waitpid(pid, &status, 0), pid);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 1);
    assert_int_equal(mode_of(scene->top, "victim"), 0644);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(files_become_private, begin, end),
        cmocka_unit_test_setup_teardown(a_link_is_not_followed, begin, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
