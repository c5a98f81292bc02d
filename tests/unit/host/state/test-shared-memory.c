/* SPDX-License-Identifier: Apache-2.0 */
/* The index of /dev/shm in a snapshot is untrusted: it must never reach files elsewhere. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/state/shared-memory.h"

#define REST "\"uid\": %d, \"gid\": %d, \"mtime\": 1, \"mtime_nsec\": 0}"

struct scene {
    char path[32];
    int top, snapshot, shm;
};

static int make_directory(int parent, const char *name)
{
    int fd;

    assert_int_equal(mkdirat(parent, name, 0700), 0);
    fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_true(fd >= 0);
    return fd;
}

static int begin(void **state)
{
    struct scene *scene = allocate(sizeof *scene);

    *scene = (struct scene){.path = "/tmp/shared-memory-XXXXXX"};
    assert_non_null(mkdtemp(scene->path));
    scene->top = open(scene->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    scene->snapshot = make_directory(scene->top, "snapshot");
    scene->shm = make_directory(scene->top, "shm");
    assert_int_equal(file_write_atomic(scene->top, "victim", "x", 1), 0);
    *state = scene;
    return 0;
}

static int end(void **state)
{
    struct scene *scene = *state;

    close_fd(&scene->shm);
    close_fd(&scene->snapshot);
    close_fd(&scene->top);
    (void)directory_remove_all(AT_FDCWD, scene->path);
    free(scene);
    return 0;
}

static int load(const struct scene *scene, const char *first, const char *second)
{
    CLEANUP(close_fd) int saved = make_directory(scene->snapshot, SHARED_MEMORY_DIRECTORY);
    int user = (int)getuid(), group = (int)getgid();
    CLEANUP(free_ptr) char *one = text_format(REST, user, group);
    CLEANUP(free_ptr) char *text = text_format("[%s%s,%s%s]", first, one, second, one);

    assert_int_equal(file_write_atomic(saved, "index.json", text, strlen(text)), 0);
    return shared_memory_load_index(saved, scene->shm, NULL);
}

static mode_t mode_of(int directory, const char *name)
{
    struct stat st;

    assert_int_equal(fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW), 0);
    return st.st_mode & 07777;
}

static void hard_link_to_a_symbolic_link(void **state)
{
    const struct scene *scene = *state;

    assert_true(load(scene,
                     "{\"path\": \"b\", \"kind\": \"symlink\", \"target\": \"../victim\","
                     "\"mode\": 511,",
                     "{\"path\": \"a\", \"kind\": \"file\", \"link\": \"b\", \"mode\": 438,") < 0);
    assert_int_equal(mode_of(scene->top, "victim"), 0600);
}

static void symbolic_link_as_a_directory(void **state)
{
    const struct scene *scene = *state;

    assert_true(load(scene,
                     "{\"path\": \"b\", \"kind\": \"symlink\", \"target\": \"..\", \"mode\": 511,",
                     "{\"path\": \"b/new\", \"kind\": \"directory\", \"mode\": 438,") < 0);
    assert_int_equal(faccessat(scene->top, "new", F_OK, 0), -1);
}

/* The error is that of the name, not of an earlier system call. */
static void invalid_names_are_reported(void **state)
{
    const struct scene *scene = *state;

    assert_int_equal(
        load(scene, "{\"path\": \"b\", \"kind\": \"fifo\", \"mode\": 438,",
             "{\"path\": \"a\", \"kind\": \"file\", \"link\": \"%ZZ\", \"mode\": 438,"),
        -EINVAL);
}

static void valid_files_are_restored(void **state)
{
    const struct scene *scene = *state;

    assert_int_equal(load(scene,
                          "{\"path\": \"b\", \"kind\": \"symlink\", \"target\": \"../victim\","
                          "\"mode\": 511,",
                          "{\"path\": \"f\", \"kind\": \"fifo\", \"mode\": 432,"),
                     0);
    assert_int_equal(mode_of(scene->shm, "f"), 0660);
    assert_int_equal(mode_of(scene->top, "victim"), 0600);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(hard_link_to_a_symbolic_link, begin, end),
        cmocka_unit_test_setup_teardown(symbolic_link_as_a_directory, begin, end),
        cmocka_unit_test_setup_teardown(invalid_names_are_reported, begin, end),
        cmocka_unit_test_setup_teardown(valid_files_are_restored, begin, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
