/* SPDX-License-Identifier: Apache-2.0 */
/* Volumes of a pod with a user namespace (`hostUsers: false`), to which the agent writes. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <linux/mount.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "programs/agent/operations/notify.h"
#include "programs/agent/operations/operation.h"

enum { OUTSIDE = 100000 }; /* id of the container's root */

struct bench {
    struct container container;
    char *directory;
    char *source; /* where the kubelet has mounted the volume */
    char *volume; /* where the container has it */
};

static void write_map(pid_t pid, const char *name)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/%s", (int)pid, name);
    CLEANUP(free_ptr) char *map = text_format("0 %d 65536\n", OUTSIDE);
    CLEANUP(close_fd) int fd = open(path, O_WRONLY | O_CLOEXEC);

    assert_int_equal(write(fd, map, strlen(map)), strlen(map));
}

/* Starts a process in a user namespace of its own. */
static pid_t start_process(void)
{
    int ready[2];
    pid_t pid;

    assert_int_equal(pipe2(ready, O_CLOEXEC), 0);
    pid = fork();
    if (pid == 0) {
        if (unshare(CLONE_NEWUSER) == 0)
            (void)!write(ready[1], "", 1);
        (void)close(ready[1]);
        for (;;)
            (void)pause();
    }
    (void)close(ready[1]);
    assert_int_equal(read(ready[0], &(char){0}, 1), 1);
    (void)close(ready[0]);
    write_map(pid, "uid_map");
    write_map(pid, "gid_map");
    return pid;
}

static void attach(int mount, const char *path)
{
    (void)mkdir(path, 0755);
    assert_int_equal(syscall(SYS_move_mount, mount, "", AT_FDCWD, path, MOVE_MOUNT_F_EMPTY_PATH),
                     0);
}

/* Mounts a volume as kubelet and runtime do: root's files on it belong to the container's root. The
 * first mount of the volume is covered by another file system. */
static void mount_volume(const struct bench *bench)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/ns/user", (int)bench->container.pid);
    CLEANUP(close_fd) int users = open(path, O_RDONLY | O_CLOEXEC);
    CLEANUP(free_ptr) char *covered = text_format("%s/covered", bench->directory);
    CLEANUP(close_fd) int mount = mount_make_tmpfs("volume", "1m", "0755", 0);
    CLEANUP(close_fd) int other = mount_make_tmpfs("other", "1m", "0755", 0);
    CLEANUP(close_fd) int mapped = -1;

    attach(mount, covered);
    mapped = (int)syscall(SYS_open_tree, AT_FDCWD, covered, OPEN_TREE_CLONE | O_CLOEXEC);
    attach(mapped, bench->source);
    close_fd(&mapped);
    attach(other, covered);
    mapped = (int)syscall(SYS_open_tree, AT_FDCWD, bench->source, OPEN_TREE_CLONE | O_CLOEXEC);
    assert_int_equal(mount_add_attributes(mapped, 0, users, 0), 0);
    attach(mapped, bench->volume);
}

static int set_up(void **state)
{
    struct bench *bench = allocate(sizeof *bench);
    struct process process = PROCESS_INIT;

    *state = bench;
    if (geteuid() != 0)
        return 0; /* the tests are skipped */
    bench->directory = text_copy("/tmp/mapped.XXXXXX");
    assert_non_null(mkdtemp(bench->directory));
    bench->source = text_format("%s/source", bench->directory);
    bench->volume = text_format("%s/volume", bench->directory);
    assert_int_equal(unshare(CLONE_NEWNS), 0);
    assert_int_equal(mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL), 0);
    bench->container = (struct container){.id = (char *)"one", .pid = start_process()};
    assert_int_equal(process_read(bench->container.pid, &process, NULL), 0);
    bench->container.start_time = process.start_time;
    process_done(&process);
    mount_volume(bench);
    return 0;
}

static int tear_down(void **state)
{
    static const char *const mounted[] = {"covered", "covered", "source", "volume"};
    struct bench *bench = *state;

    if (bench->container.pid > 0) {
        (void)kill(bench->container.pid, SIGKILL);
        (void)waitpid(bench->container.pid, NULL, 0);
        for (size_t i = 0; i < 4; i++) {
            CLEANUP(free_ptr) char *path = text_format("%s/%s", bench->directory, mounted[i]);

            assert_int_equal(umount2(path, MNT_DETACH), 0);
        }
        assert_int_equal(directory_remove_all(AT_FDCWD, bench->directory), 0);
    }
    free(bench->directory);
    free(bench->source);
    free(bench->volume);
    free(bench);
    return 0;
}

static void test_messages(void **state)
{
    const struct bench *bench = *state;
    CLEANUP(free_ptr) char *directory = text_format("%s/new", bench->volume);
    CLEANUP(free_ptr) char *path = text_format("%s/restore-complete", directory);
    CLEANUP(free_ptr) char *text = NULL;
    struct stat st;

    if (bench->container.pid == 0) {
        print_message("needs root\n");
        skip();
    }
    for (int i = 0; i < 2; i++) /* a new file, and its replacement */
        assert_int_equal(
            notify_sentinel(&bench->container, directory, "restore-complete", "done\n", NULL), 0);
    assert_int_equal(file_read(AT_FDCWD, path, 64, &text, NULL), 0);
    assert_string_equal(text, "done\n");
    assert_int_equal(stat(path, &st), 0);
    assert_int_equal(st.st_uid, OUTSIDE);
    assert_int_equal(notify_remove_sentinel(&bench->container, directory, "restore-complete", NULL),
                     0);
    assert_int_equal(access(path, F_OK), -1);
}

/* podMount: the agent writes snapshots into a volume of the pod. */
static void test_snapshots(void **state)
{
    const struct bench *bench = *state;
    struct agent_settings settings = {.state_directory = bench->directory};
    struct order order = {
        .key = (char *)"k", .container = (char *)"main", .claim_path = bench->volume};
    struct operation operation = {
        .order = &order, .settings = &settings, .container = bench->container};
    CLEANUP(free_ptr) char *seen = text_format("%s/snapshot", bench->volume);
    CLEANUP(free_ptr) char *made = NULL;
    struct stat st;

    if (bench->container.pid == 0) {
        print_message("needs root\n");
        skip();
    }
    assert_int_equal(operation_open_store(&operation, NULL), 0);
    made = text_format("%s/snapshot", operation.claim);
    assert_int_equal(mkdir(made, 0700), 0);
    assert_int_equal(stat(seen, &st), 0);
    assert_int_equal(st.st_uid, OUTSIDE);
    operation_close_store(&operation);
}

#define TEST(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {TEST(test_messages), TEST(test_snapshots)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
