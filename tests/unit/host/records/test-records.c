/* SPDX-License-Identifier: Apache-2.0 */
/* The selection of the state directory, and the records in it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/fsuid.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "host/records/directory.h"
#include "host/records/logs.h"
#include "host/records/retention.h"
#include "host/records/workloads.h"

enum { LOOK_MSEC = 100 };

static void test_directory(void **state)
{
    (void)state;
    assert_int_equal(unsetenv("STASIS_ROOT"), 0);
    assert_string_equal(state_directory(NULL), "/var/lib/stasis");
    assert_int_equal(setenv("STASIS_ROOT", "/somewhere", 1), 0);
    assert_string_equal(state_directory(NULL), "/somewhere");
    assert_string_equal(state_directory(""), "/somewhere");
    assert_string_equal(state_directory("/option"), "/option");
    assert_int_equal(setenv("STASIS_ROOT", "", 1), 0);
    assert_string_equal(state_directory(NULL), "/var/lib/stasis");
}

static size_t count_names(const char *directory)
{
    char **names = NULL;
    size_t count = 0;

    assert_int_equal(workload_names(directory, &names, NULL), 0);
    for (char **name = names; *name; name++, count++)
        free(*name);
    free(names);
    return count;
}

/* With `recorded` false like a start that was killed. */
static void start_and_end(const char *directory, const char *name, bool recorded)
{
    struct workload workload = {.name = (char *)(uintptr_t)name, .command = json_array()};
    int files, lock;

    assert_int_equal(workload_claim(directory, name, NULL, &files, &lock, NULL), 0);
    if (recorded)
        assert_int_equal(workload_save(files, &workload, NULL), 0);
    json_decref(workload.command);
    close_fd(&files);
    close_fd(&lock);
}

static void test_ended_workloads_are_removed(void **state)
{
    char directory[] = "/tmp/state-XXXXXX";
    struct error error = ERROR_INIT;
    int files, lock, other;

    (void)state;
    assert_non_null(mkdtemp(directory));
    assert_int_equal(workload_claim(directory, "runs", NULL, &files, &lock, NULL), 0);
    for (int i = 0; i < WORKLOAD_ENDED_KEPT + 20; i++) {
        CLEANUP(free_ptr) char *name = text_format("w%d", i);

        start_and_end(directory, name, i % 10 != 0);
    }
    start_and_end(directory, "last", true);
    assert_int_equal(count_names(directory), WORKLOAD_ENDED_KEPT + 2);
    assert_true(workload_alive(directory, "runs"));
    assert_true(workload_claim(directory, "runs", NULL, &other, &other, &error) < 0);
    assert_string_equal(error.code, "workload-exists");
    error_done(&error);
    close_fd(&files);
    close_fd(&lock);
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

/* Looks at a workload, as `snapshotctl ps` does (workload_alive()), and gets no processor for a
 * while. */
static int look_slowly(void *context)
{
    const int *files = context;

    if (flock(files[0], LOCK_SH) < 0 || write(files[1], "", 1) != 1)
        return 1;
    clock_sleep_msec(LOOK_MSEC);
    return 0;
}

static void test_slow_looks_do_not_take_names(void **state)
{
    char directory[] = "/tmp/state-XXXXXX";
    CLEANUP(free_ptr) char *path = NULL;
    int files, lock, looked[2], arguments[2];
    pid_t pid;
    char byte;

    (void)state;
    assert_non_null(mkdtemp(directory));
    start_and_end(directory, "w", true);
    path = workload_path(directory, "w", "lock");
    arguments[0] = open(path, O_RDWR | O_CLOEXEC);
    assert_int_equal(pipe2(looked, O_CLOEXEC), 0);
    arguments[1] = looked[1];
    pid = child_start(CHILD_DIES_WITH_PARENT, look_slowly, arguments);
    close_fd(&arguments[0]);
    assert_int_equal(read(looked[0], &byte, 1), 1);
    assert_int_equal(workload_claim(directory, "w", NULL, &files, &lock, NULL), 0);
    assert_int_equal(child_wait(pid, CHILD_WAIT_FOREVER, NULL), 0);
    close_fd(&looked[0]);
    close_fd(&looked[1]);
    close_fd(&files);
    close_fd(&lock);
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

/* Ends a workload with a checkpoint. `store` NULL: it is not known. */
static void start_and_save(const char *directory, const char *name, const char *snapshot,
                           const char *store)
{
    struct workload workload = {.name = text_copy(name), .command = json_array()};
    int files, lock;

    if (store)
        workload_set_saved(&workload, snapshot, store);
    else
        workload.saved = text_copy(snapshot);
    assert_int_equal(workload_claim(directory, name, NULL, &files, &lock, NULL), 0);
    assert_int_equal(workload_save(files, &workload, NULL), 0);
    workload_done(&workload);
    close_fd(&files);
    close_fd(&lock);
}

static void check_saved(const char *directory, const char *name, const char *snapshot)
{
    struct workload workload = WORKLOAD_INIT;

    assert_int_equal(workload_load(directory, name, &workload, NULL), 0);
    assert_true(text_equal(workload.saved, snapshot));
    workload_done(&workload);
}

static void check_free_name(const char *directory, const char *snapshot, const char *expected)
{
    const struct workload_origin origin = {.snapshot = snapshot};
    CLEANUP(free_ptr) char *name = workload_free_name(directory, "web", snapshot ? &origin : NULL);

    assert_string_equal(name, expected);
}

/* Only the record of a saved workload protects its snapshot. */
static void test_saved_workloads_stay(void **state)
{
    char directory[] = "/tmp/state-XXXXXX";
    const struct workload_origin second = {.snapshot = "web@2"};
    int files, lock;

    (void)state;
    assert_non_null(mkdtemp(directory));
    start_and_save(directory, "web", "web@1", NULL);
    check_free_name(directory, NULL, "web-2");
    check_free_name(directory, "web@2", "web-2");
    check_free_name(directory, "web@1", "web"); /* it continues */
    for (int i = 0; i < WORKLOAD_ENDED_KEPT + 5; i++) {
        CLEANUP(free_ptr) char *name = text_format("w%d", i);

        start_and_end(directory, name, true);
    }
    check_saved(directory, "web", "web@1");
    /* The user gives the name to another workload. */
    start_and_save(directory, "web", "web@2", NULL);
    check_saved(directory, "web", "web@2");
    check_saved(directory, "web-2", "web@1");
    assert_int_equal(workload_claim(directory, "web", &second, &files, &lock, NULL), 0);
    close_fd(&files);
    close_fd(&lock);
    check_saved(directory, "web", "web@2");
    check_free_name(directory, NULL, "web-3");
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

struct late_command {
    const char *directory;
    int lock, started[2];
    bool removes;
};

static int run_late_command(void *context)
{
    struct late_command *command = context;
    struct workload workload = {.name = (char *)(uintptr_t) "web", .command = json_array()};
    int files, lock, r;

    close_fd(&command->lock);
    if (write(command->started[1], "", 1) != 1)
        return -EIO;
    if (command->removes)
        return workload_remove(command->directory, "web", NULL);
    r = workload_claim(command->directory, "web", NULL, &files, &lock, NULL);
    return r < 0 ? r : workload_save(files, &workload, NULL);
}

static bool has_open(pid_t pid, const char *path)
{
    bool found = false;

    for (int fd = 0; !found && fd < 100; fd++) {
        CLEANUP(free_ptr) char *link = text_format("/proc/%d/fd/%d", (int)pid, fd);
        char target[4096] = "";

        found = readlink(link, target, sizeof target - 1) > 0 && text_equal(target, path);
    }
    return found;
}

/* Starts a command that waits for the lock of the saved workload "web". Meanwhile another one gives
 * that a new name, and then starts a workload "web" if `restarts`. Returns the command's result. */
static int run_while_renamed(struct late_command *command, bool restarts)
{
    CLEANUP(free_ptr) char *path = workload_path(command->directory, "web", "lock");
    CLEANUP(free_ptr) char *from = workload_path(command->directory, "web", "");
    CLEANUP(free_ptr) char *to = workload_path(command->directory, "web-2", "");
    int status;
    pid_t pid;
    char byte;

    start_and_save(command->directory, "web", "web@1", NULL);
    command->lock = open(path, O_RDWR | O_CLOEXEC);
    assert_int_equal(flock(command->lock, LOCK_SH), 0);
    assert_int_equal(pipe2(command->started, O_CLOEXEC), 0);
    pid = child_start(CHILD_DIES_WITH_PARENT, run_late_command, command);
    assert_int_equal(read(command->started[0], &byte, 1), 1);
    while (!has_open(pid, path))
        clock_sleep_msec(1);
    assert_int_equal(rename(from, to), 0);
    if (restarts)
        start_and_save(command->directory, "web", "web@2", NULL);
    assert_int_equal(flock(command->lock, LOCK_UN), 0);
    assert_int_equal(child_wait(pid, CHILD_WAIT_FOREVER, &status), 0);
    close_fd(&command->lock);
    close_fd(&command->started[0]);
    close_fd(&command->started[1]);
    return child_result(status);
}

static void test_a_renamed_workload_is_not_replaced(void **state)
{
    char directory[] = "/tmp/state-XXXXXX";
    struct late_command command = {.directory = directory};

    (void)state;
    assert_non_null(mkdtemp(directory));
    assert_int_equal(run_while_renamed(&command, false), 0);
    check_saved(directory, "web", NULL);
    check_saved(directory, "web-2", "web@1");
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

static void test_another_workload_is_not_removed(void **state)
{
    char directory[] = "/tmp/state-XXXXXX";
    struct late_command command = {.directory = directory, .removes = true};

    (void)state;
    assert_non_null(mkdtemp(directory));
    assert_int_equal(run_while_renamed(&command, true), -EAGAIN);
    check_saved(directory, "web", "web@2");
    check_saved(directory, "web-2", "web@1");
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

static void test_names_are_not_taken_by_renaming(void **state)
{
    char directory[] = "/tmp/state-XXXXXX";

    (void)state;
    assert_non_null(mkdtemp(directory));
    start_and_save(directory, "web-2", "web@1", NULL);
    start_and_end(directory, "web", true);
    assert_false(workload_rename(directory, "web-2", "web"));
    assert_false(workload_rename(directory, "web-2", "../web"));
    check_saved(directory, "web-2", "web@1");
    assert_int_equal(workload_remove(directory, "web", NULL), 0);
    assert_true(workload_rename(directory, "web-2", "web"));
    check_saved(directory, "web", "web@1");
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

static void make_version(const char *store)
{
    CLEANUP(free_ptr) char *id = text_format("%s/web", store);
    CLEANUP(free_ptr) char *versions = text_format("%s/versions", id);
    CLEANUP(free_ptr) char *version = text_format("%s/1", versions);

    assert_int_equal(mkdir(store, 0700), 0);
    assert_int_equal(mkdir(id, 0700), 0);
    assert_int_equal(mkdir(versions, 0700), 0);
    assert_int_equal(mkdir(version, 0700), 0);
}

static void check_origin(const char *directory, const char *store, bool is_same)
{
    const struct workload_origin origin = {.snapshot = "web@1", .store = store};
    CLEANUP(free_ptr) char *saved = workload_find_saved(directory, &origin);
    CLEANUP(free_ptr) char *name = workload_free_name(directory, "web", &origin);

    assert_true(text_equal(saved, is_same ? "web" : NULL));
    assert_string_equal(name, is_same ? "web" : "web-2");
}

/* Two stores have a snapshot web@1, and one of them has two paths. */
static void test_stores_are_compared(void **state)
{
    char directory[] = "/tmp/state-XXXXXX";
    CLEANUP(free_ptr) char *one = NULL, *other = NULL, *alias = NULL;

    (void)state;
    assert_non_null(mkdtemp(directory));
    one = text_format("%s/one", directory);
    other = text_format("%s/other", directory);
    alias = text_format("%s/alias", directory);
    make_version(one);
    make_version(other);
    assert_int_equal(symlink(one, alias), 0);
    start_and_save(directory, "web", "web@1", one);
    check_origin(directory, one, true);
    check_origin(directory, alias, true);
    check_origin(directory, other, false);
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

/* The pid of an ended process may belong to a stranger, who must not get a signal. */
static void check_recorded_main(pid_t main, uint64_t start)
{
    char directory[] = "/tmp/state-XXXXXX";
    struct workload saved = {.name = (char *)(uintptr_t) "w",
                             .root = getpid(),
                             .main = main,
                             .main_start = start,
                             .command = json_array()};
    struct workload loaded = WORKLOAD_INIT;
    int files, lock;

    assert_non_null(mkdtemp(directory));
    assert_int_equal(workload_claim(directory, "w", NULL, &files, &lock, NULL), 0);
    assert_int_equal(workload_save(files, &saved, NULL), 0);
    json_decref(saved.command);
    assert_int_equal(workload_load_living(directory, "w", &loaded, NULL), 0);
    assert_int_equal(loaded.root, getpid());
    assert_int_equal(loaded.main, -1);
    workload_done(&loaded);
    close_fd(&files);
    close_fd(&lock);
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

static void test_reused_pids_are_ignored(void **state)
{
    pid_t ended;

    (void)state;
    check_recorded_main(getpid(), 1);
    ended = fork();
    if (ended == 0)
        _exit(0);
    assert_int_equal(waitpid(ended, NULL, 0), ended);
    check_recorded_main(ended, 0); /* its start time was not known in time */
}

/* As commit 6ff8112 wrote it. This process plays the supervisor. */
static void write_first_form(int files, pid_t root, pid_t main, const char *more)
{
    CLEANUP(free_ptr)
    char *text = text_format(
        "{\"name\": \"web\", \"keeper\": %d, \"root\": %d, \"main\": %d, \"root_inner\": 2, "
        "\"main_inner\": 3, \"keeper_start\": %llu, \"mode\": \"own\", \"command\": [\"x\"], "
        "%s\"private_shm\": true}",
        (int)getpid(), (int)root, (int)main, (unsigned long long)process_start_time(getpid()),
        more);

    assert_int_equal(file_write_atomic(files, "record.json", text, strlen(text)), 0);
}

static int sleep_until_killed(void *context)
{
    (void)context;
    return pause();
}

static void test_records_of_the_first_version(void **state)
{
    char directory[] = "/tmp/state-XXXXXX";
    CLEANUP(free_ptr) char *store = NULL;
    struct workload loaded = WORKLOAD_INIT;
    pid_t root = child_start(CHILD_DIES_WITH_PARENT, sleep_until_killed, NULL);
    int files, lock;

    (void)state;
    assert_non_null(mkdtemp(directory));
    store = text_format("%s/store", directory);
    make_version(store);
    assert_int_equal(workload_claim(store, "web", NULL, &files, &lock, NULL), 0);
    /* The pid of its main process has gone to a process outside the workload. */
    write_first_form(files, root, getppid(), "");
    assert_int_equal(workload_load_living(store, "web", &loaded, NULL), 0);
    assert_int_equal(loaded.root, root);
    assert_int_equal(loaded.main, -1);
    workload_done(&loaded);
    child_kill(&root);

    write_first_form(files, 1, 1, "\"saved\": \"web@1\", ");
    close_fd(&files);
    close_fd(&lock);
    check_origin(store, store, true);
    check_origin(store, directory, false);
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

static void test_newest_directories_stay(void **state)
{
    const struct retention retention = {.kept = 2, .dated_by = "."};
    static const char *const names[] = {"second", "oldest", "newest", "third"};
    static const time_t times[] = {200, 50, 300, 100};
    char path[] = "/tmp/state-XXXXXX";
    CLEANUP(close_fd) int directory = -1;

    (void)state;
    assert_non_null(mkdtemp(path));
    directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    for (size_t i = 0; i < 4; i++) {
        const struct timespec both[2] = {{.tv_sec = times[i]}, {.tv_sec = times[i]}};

        assert_int_equal(mkdirat(directory, names[i], 0700), 0);
        assert_int_equal(utimensat(directory, names[i], both, 0), 0);
    }
    retention_apply(directory, &retention);
    assert_int_equal(faccessat(directory, "newest", F_OK, 0), 0);
    assert_int_equal(faccessat(directory, "second", F_OK, 0), 0);
    assert_int_equal(faccessat(directory, "third", F_OK, 0), -1);
    assert_int_equal(faccessat(directory, "oldest", F_OK, 0), -1);
    assert_int_equal(directory_remove_all(AT_FDCWD, path), 0);
}

static int open_logs(const char *directory)
{
    CLEANUP(free_ptr) char *path = NULL;
    CLEANUP(close_fd) int memory = -1;

    return logs_open(directory, "one", -1, &path, &memory, NULL);
}

/* As if an NFS server mapped root to another user: new files belong to that user. */
static void test_logs_on_a_server_that_maps_users(void **state)
{
    enum { NOBODY = 65534 };
    char directory[] = "/tmp/state-XXXXXX";
    CLEANUP(free_ptr) char *logs = NULL;

    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    assert_non_null(mkdtemp(directory));
    assert_int_equal(chown(directory, NOBODY, NOBODY), 0);
    (void)setfsuid(NOBODY);
    assert_int_equal(open_logs(directory), 0);
    assert_int_equal(open_logs(directory), 0);
    (void)setfsuid(0);
    assert_int_equal(open_logs(directory), -EPERM); /* the directory belongs to another user */
    logs = text_format("%s/.logs", directory);
    assert_int_equal(chown(logs, 0, 0), 0);
    assert_int_equal(open_logs(directory), 0);
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

/* In a directory like /tmp, another user could pass off any process as a workload. */
static void test_records_of_other_users_are_ignored(void **state)
{
    enum { OTHER = 1000 };
    char directory[] = "/tmp/state-XXXXXX";
    CLEANUP(free_ptr) char *all = NULL;
    struct workload workload = {.name = (char *)(uintptr_t) "w",
                                .root = getpid(),
                                .main = getpid(),
                                .command = json_array()};
    struct error error = ERROR_INIT;
    int files, lock, other;

    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    assert_non_null(mkdtemp(directory));
    assert_int_equal(workload_claim(directory, "w", NULL, &files, &lock, NULL), 0);
    assert_int_equal(workload_save(files, &workload, NULL), 0);
    workload.name = NULL;
    workload_done(&workload);
    assert_true(workload_of_process(directory, getpid(), &workload));
    workload_done(&workload);
    all = text_format("%s/.workloads", directory);
    assert_int_equal(chown(all, OTHER, OTHER), 0);
    assert_false(workload_of_process(directory, getpid(), &workload));
    assert_int_equal(workload_load(directory, "w", &workload, &error), -EPERM);
    assert_string_equal(error.code, "state-owner");
    assert_int_equal(workload_claim(directory, "v", NULL, &other, &other, &error), -EPERM);
    error_done(&error);
    close_fd(&files);
    close_fd(&lock);
    assert_int_equal(directory_remove_all(AT_FDCWD, directory), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_renamed_workload_is_not_replaced),
        cmocka_unit_test(test_another_workload_is_not_removed),
        cmocka_unit_test(test_directory),
        cmocka_unit_test(test_ended_workloads_are_removed),
        cmocka_unit_test(test_logs_on_a_server_that_maps_users),
        cmocka_unit_test(test_names_are_not_taken_by_renaming),
        cmocka_unit_test(test_records_of_the_first_version),
        cmocka_unit_test(test_newest_directories_stay),
        cmocka_unit_test(test_records_of_other_users_are_ignored),
        cmocka_unit_test(test_reused_pids_are_ignored),
        cmocka_unit_test(test_saved_workloads_stay),
        cmocka_unit_test(test_slow_looks_do_not_take_names),
        cmocka_unit_test(test_stores_are_compared),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
