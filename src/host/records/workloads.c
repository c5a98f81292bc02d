/* SPDX-License-Identifier: Apache-2.0 */
#include "host/records/workloads.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/tree.h"
#include "data/format/layout.h"
#include "data/store/store.h"
#include "host/records/directory.h"
#include "host/records/record.h"
#include "host/records/retention.h"

#define WORKLOADS ".workloads"

enum { NAMES_MAXIMUM = 1 << 16, CLAIM_ATTEMPTS = 8, LOCK_ATTEMPTS = 3, LOCK_PAUSE_USEC = 5000 };

void workload_done(struct workload *workload)
{
    free(workload->name);
    json_decref(workload->command);
    free(workload->started);
    free(workload->snapshot);
    free(workload->saved);
    free(workload->saved_in);
    json_decref(workload->created_files);
    free(workload->firewall);
    free(workload->stdio);
    *workload = WORKLOAD_INIT;
}

char *workload_path(const char *state, const char *name, const char *file)
{
    return text_format("%s/" WORKLOADS "/%s%s%s", state, name, *file ? "/" : "", file);
}

static int open_workload_directory(const char *state, const char *name, struct error *error)
{
    CLEANUP(close_fd) int all = -1;
    int r = snapshot_id_check(name, error), fd;

    if (r < 0)
        return r;
    all = state_directory_open(state, WORKLOADS, false, error);
    if (all < 0 && all != -ENOENT)
        return all;
    fd = all < 0 ? -1 : openat(all, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
    if (all < 0 || (fd < 0 && errno == ENOENT))
        return error_set(error, "workload-missing", ENOENT, "There is no workload named %s", name);
    return fd < 0 ? error_set(error, "system", errno, "Can't open the record of %s", name) : fd;
}

static uint64_t read_inode(const char *path)
{
    struct stat st;

    return path && stat(path, &st) == 0 ? (uint64_t)st.st_ino : 0;
}

void workload_set_saved(struct workload *workload, const char *snapshot, const char *store)
{
    free(workload->saved);
    workload->saved = text_copy_or_null(snapshot);
    free(workload->saved_in);
    workload->saved_in = snapshot ? text_copy(store) : NULL;
    workload->saved_in_inode = read_inode(workload->saved_in);
}

/* Whether the store no longer has the snapshot. False if the store can't be read. If its file
 * system is not mounted, there is another directory in its place, or none. */
static bool snapshot_is_deleted(const struct workload *workload)
{
    CLEANUP(free_store) struct store *store = NULL;
    CLEANUP(free_ptr) char *id = NULL;
    CLEANUP(free_ptr) char *version = NULL;
    static struct sha256 unreachable; /* of a URL; it is not waited for again with each workload */
    struct sha256 url;
    int r;

    if (!workload->saved_in || read_inode(workload->saved_in) != workload->saved_in_inode ||
        store_open(workload->saved_in, NULL, &store, NULL) < 0 ||
        snapshot_reference_parse(workload->saved, &id, &version, NULL) < 0)
        return false;
    url = sha256_of(workload->saved_in, strlen(workload->saved_in));
    if (sha256_equal(&url, &unreachable))
        return false;
    store_limit_wait(store, STORE_GLANCE_SECONDS);
    r = store_has(store, id, version, NULL);
    if (r < 0 && !store_directory(store))
        unreachable = url;
    return r == 0;
}

bool workload_is_saved(const struct workload *workload)
{
    return workload->saved && !snapshot_is_deleted(workload);
}

/* Whether the workload is saved in this store. Comparing paths is not enough: a store may have
 * several, and another file system may be mounted at the recorded one now. Devices are compared
 * too, because inode numbers are unique only within a file system. */
static bool is_saved_in(const struct workload *workload, const char *store)
{
    struct stat recorded, given;

    if (!workload->saved_in_inode && text_equal(workload->saved_in, store))
        return true;
    return workload->saved_in && store && stat(workload->saved_in, &recorded) == 0 &&
           stat(store, &given) == 0 &&
           (!workload->saved_in_inode || (uint64_t)recorded.st_ino == workload->saved_in_inode) &&
           recorded.st_ino == given.st_ino && recorded.st_dev == given.st_dev;
}

static bool is_saved_as(const struct workload *workload, const struct workload_origin *origin)
{
    return origin && text_equal(workload->saved, origin->snapshot) &&
           is_saved_in(workload, origin->store);
}

/* Whether the record of the workload is needed: it shows that a snapshot other than `origin` is the
 * only copy of the workload. */
static bool is_saved(const char *state, const char *name, const struct workload_origin *origin)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;

    return workload_load(state, name, &workload, NULL) == 0 && !is_saved_as(&workload, origin) &&
           workload_is_saved(&workload);
}

static bool is_alive(void *state, const char *name)
{
    return workload_alive(state, name);
}

/* Locks the workload, unless it is running. workload_alive() has a shared lock for a moment, and
 * workload_remove() an exclusive one, as supervisors have. */
static int lock_ended(int lock, const char *name, struct error *error)
{
    int refused = 0;

    while (flock(lock, LOCK_EX | LOCK_NB) < 0) {
        /* If a shared lock is granted, only workload_alive() was in the way. That does not count as
         * an attempt. */
        if (flock(lock, LOCK_SH | LOCK_NB) == 0)
            (void)flock(lock, LOCK_UN);
        else if (++refused == LOCK_ATTEMPTS)
            return error_set(error, "workload-exists", EEXIST,
                             "A workload named %s is already running", name);
        (void)usleep(LOCK_PAUSE_USEC);
    }
    return 0;
}

/* Whether a lock is still that of this name. While a process waited for it, its directory may have
 * been removed or renamed, and another workload may have the name. */
static bool has_lock(const char *state, const char *name, int lock)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, "lock");
    struct stat current, locked;

    return lstat(path, &current) == 0 && fstat(lock, &locked) == 0 &&
           current.st_dev == locked.st_dev && current.st_ino == locked.st_ino;
}

static int lock_record(const char *state, const char *name, int *ret_lock, struct error *error)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, "lock");
    CLEANUP(close_fd) int lock = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);
    int r = lock < 0 ? error_set(error, "system", errno, "Can't open %s", path)
                     : lock_ended(lock, name, error);

    if (r < 0)
        return r;
    if (!has_lock(state, name, lock))
        return error_set(error, "system", EAGAIN,
                         "Another command has just changed the record of %s", name);
    *ret_lock = steal_fd(&lock);
    return 0;
}

/* Removes the directory while no other process can claim the name. */
int workload_remove(const char *state, const char *name, struct error *error)
{
    CLEANUP(close_fd) int lock = -1;
    int r = lock_record(state, name, &lock, error);

    if (r == 0)
        workload_forget(state, name);
    return r;
}

static void remove_if_ended(void *state, const char *name)
{
    if (!is_saved(state, name, NULL))
        (void)workload_remove(state, name, NULL);
}

/* Keeps the records and logs of the newest workloads that have ended, and of saved ones. A start
 * that was killed has left a directory without a record, which is useless. */
static void remove_ended(const char *state)
{
    CLEANUP(close_fd) int directory = state_directory_open(state, WORKLOADS, false, NULL);
    const struct retention newest = {.kept = WORKLOAD_ENDED_KEPT,
                                     .dated_by = "record.json",
                                     .is_used = is_alive,
                                     .remove = remove_if_ended,
                                     .context = (void *)(uintptr_t)state};

    if (directory >= 0)
        retention_apply(directory, &newest);
}

/* Gives a saved workload the first free name of "<name>-2", "<name>-3" and so on. */
static int rename_saved(const char *state, const char *name, struct error *error)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, "");
    int r = -EEXIST;

    for (int n = 2; r == -EEXIST || r == -ENOTEMPTY; n++) {
        CLEANUP(free_ptr) char *other = text_format("%.100s-%d", name, n);
        CLEANUP(free_ptr) char *to = workload_path(state, other, "");

        /* This does not replace the directory of a workload, because it is never empty. */
        r = rename(path, to) < 0 ? -errno : 0;
    }
    return r < 0 ? error_set(error, "system", r, "Can't rename %s", path) : 0;
}

bool workload_rename(const char *state, const char *name, const char *new_name)
{
    CLEANUP(free_ptr) char *from = workload_path(state, name, "");
    CLEANUP(free_ptr) char *to = workload_path(state, new_name, "");
    CLEANUP(close_fd) int lock = -1;

    /* Like rename_saved(), this does not replace the directory of a workload. */
    return snapshot_id_check(new_name, NULL) == 0 && lock_record(state, name, &lock, NULL) == 0 &&
           rename(from, to) == 0;
}

/* Returns -EAGAIN if the directory was removed at the same time, because the workload that had it
 * has ended, or if it was renamed. */
static int try_claim(const char *state, const char *name, const struct workload_origin *origin,
                     int *ret_directory, int *ret_lock, struct error *error)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, "");
    CLEANUP(close_fd) int all = state_directory_open(state, WORKLOADS, true, error);
    CLEANUP(close_fd) int directory = -1, lock = -1;
    int r;

    if (all < 0)
        return all;
    if (mkdirat(all, name, 0700) < 0 && errno != EEXIST)
        return error_set(error, errno == ENOSPC ? "disk-full" : "system", errno, "Can't create %s",
                         path);
    directory = openat(all, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | O_NOFOLLOW);
    if (directory >= 0)
        lock = openat(directory, "lock", O_RDWR | O_CREAT | O_CLOEXEC | O_NOFOLLOW, 0600);
    if (lock < 0 && errno == ENOENT)
        return -EAGAIN;
    if (lock < 0)
        return error_set(error, "system", errno, "Can't open the lock in %s", path);
    r = lock_ended(lock, name, error);
    if (r < 0)
        return r;
    if (!has_lock(state, name, lock))
        return -EAGAIN;
    /* The record of a saved workload must not be overwritten. It moves away together with its lock,
     * so the claim starts again. */
    if (is_saved(state, name, origin)) {
        r = rename_saved(state, name, error);
        return r < 0 ? r : -EAGAIN;
    }
    *ret_directory = steal_fd(&directory);
    *ret_lock = steal_fd(&lock);
    return 0;
}

int workload_claim(const char *state, const char *name, const struct workload_origin *origin,
                   int *ret_directory, int *ret_lock, struct error *error)
{
    int r = snapshot_id_check(name, error);

    for (int attempt = 0; r == 0 && attempt < CLAIM_ATTEMPTS; attempt++) {
        r = try_claim(state, name, origin, ret_directory, ret_lock, error);
        if (r != -EAGAIN)
            break;
        r = 0;
        if (attempt == CLAIM_ATTEMPTS - 1)
            r = error_set(error, "system", EAGAIN, "Can't claim the name %s: others keep taking it",
                          name);
    }
    if (r == 0)
        remove_ended(state);
    return r;
}

char *workload_free_name(const char *state, const char *stem, const struct workload_origin *origin)
{
    char *name = text_copy(stem);

    for (int n = 2; workload_alive(state, name) || is_saved(state, name, origin); n++) {
        free(name);
        name = text_format("%s-%d", stem, n);
    }
    return name;
}

/* Returns NULL for a workload that shares no output. */
static json_t *outputs_to_json(const struct outputs *outputs)
{
    if (outputs->output.inode == 0)
        return NULL;
    return json_build("[iIiI]", outputs->output.mount, (json_int_t)outputs->output.inode,
                      outputs->errors.mount, (json_int_t)outputs->errors.inode);
}

static struct outputs outputs_from_json(const json_t *numbers)
{
    return (struct outputs){{(int)json_integer_value(json_array_get(numbers, 0)),
                             (uint64_t)json_integer_value(json_array_get(numbers, 1))},
                            {(int)json_integer_value(json_array_get(numbers, 2)),
                             (uint64_t)json_integer_value(json_array_get(numbers, 3))}};
}

int workload_save(int directory, const struct workload *workload, struct error *error)
{
    uint64_t root_start =
        workload->root_start ? workload->root_start : process_start_time(workload->root);
    uint64_t main_start =
        workload->main_start ? workload->main_start : process_start_time(workload->main);
    /* A command that has ended already has no start time. Its pid is not recorded, because it may
     * soon be that of another process. The record calls the supervisor "keeper", so that other
     * versions can read it. */
    json_auto_t *record = json_build(
        "{ss si si si si si sI sI sI ss sO* ss* ss* ss* ss* sI ss* ss* sb sO* so*}", "name",
        workload->name, "keeper", (int)workload->supervisor, "root",
        root_start ? (int)workload->root : -1, "main", main_start ? (int)workload->main : -1,
        "root_inner", (int)workload->root_inner, "main_inner", (int)workload->main_inner,
        "keeper_start", (json_int_t)workload->supervisor_start, "root_start",
        (json_int_t)root_start, "main_start", (json_int_t)main_start, "mode",
        workload->mode == WORKLOAD_OWN_PIDS ? "own" : "host", "command", workload->command,
        "started", workload->started, "snapshot", workload->snapshot, "saved", workload->saved,
        "saved_in", workload->saved_in, "saved_in_inode", (json_int_t)workload->saved_in_inode,
        "firewall", workload->firewall, "stdio", workload->stdio, "private_shm",
        (int)workload->private_shm, WORKLOAD_CREATED_FILES, workload->created_files, "outputs",
        outputs_to_json(&workload->outputs));
    CLEANUP(free_ptr) char *text = record ? json_dumps(record, JSON_INDENT(1)) : NULL;
    int r;

    if (!text)
        return error_set(error, "system", ENOMEM, "Can't write the record of %s", workload->name);
    if (!workload->saved) { /* these are of an earlier workload with this name */
        (void)unlinkat(directory, "exit.json", 0);
        (void)unlinkat(directory, "stopped", 0);
    }
    /* A running workload does not survive a crash, and its restore may just have filled the cache.
     */
    r = (workload->saved ? file_write_atomic : file_write_ordered)(directory, "record.json", text,
                                                                   strlen(text));
    return r < 0 ? error_set(error, r == -ENOSPC ? "disk-full" : "system", r,
                             "Can't write the record of %s", workload->name)
                 : 0;
}

static char *copy_json_string(const json_t *object, const char *key)
{
    return text_copy_or_null(json_string_value(json_object_get(object, key)));
}

static pid_t get_json_pid(const json_t *object, const char *key)
{
    json_int_t value = json_integer_value(json_object_get(object, key));

    return value > 0 && value <= INT32_MAX ? (pid_t)value : -1;
}

/* Returns the start time of a process of the workload, or 0 if the pid is no longer one of them. */
static uint64_t find_start_time(const struct process_tree *tree, pid_t pid)
{
    const struct process *process = process_tree_find(tree, pid);

    return process ? process->start_time : 0;
}

/* The first version recorded no start times but that of the supervisor. It also had no other store
 * than its state directory. */
static void complete_first_form(const char *state, struct workload *workload)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;

    if (workload->saved && !workload->saved_in)
        workload->saved_in = text_copy(state); /* a guess: without an inode, it stays "saved" */
    if (!process_alive_since(workload->supervisor, workload->supervisor_start) ||
        process_tree_read(workload->supervisor, &tree, NULL) < 0)
        return;
    workload->root_start = find_start_time(&tree, workload->root);
    workload->main_start = find_start_time(&tree, workload->main);
}

int workload_load(const char *state, const char *name, struct workload *ret_workload,
                  struct error *error)
{
    CLEANUP(close_fd) int directory = open_workload_directory(state, name, error);
    json_auto_t *record = NULL;
    int r;

    if (directory < 0)
        return directory;
    r = record_read(directory, "record.json", &record);
    if (r == -ENOENT)
        return error_set(error, "workload-missing", ENOENT, "There is no workload named %s", name);
    if (r < 0)
        return error_set(error, "system", r, "Can't read the record of %s", name);
    *ret_workload = (struct workload){
        .name = text_copy(name),
        .mode = text_equal(json_string_value(json_object_get(record, "mode")), "own")
                    ? WORKLOAD_OWN_PIDS
                    : WORKLOAD_HOST_PIDS,
        .supervisor = get_json_pid(record, "keeper"),
        .root = get_json_pid(record, "root"),
        .main = get_json_pid(record, "main"),
        .root_inner = get_json_pid(record, "root_inner"),
        .main_inner = get_json_pid(record, "main_inner"),
        .supervisor_start = (uint64_t)json_integer_value(json_object_get(record, "keeper_start")),
        .root_start = (uint64_t)json_integer_value(json_object_get(record, "root_start")),
        .main_start = (uint64_t)json_integer_value(json_object_get(record, "main_start")),
        .command = json_incref(json_object_get(record, "command")),
        .started = copy_json_string(record, "started"),
        .snapshot = copy_json_string(record, "snapshot"),
        .saved = copy_json_string(record, "saved"),
        .saved_in = copy_json_string(record, "saved_in"),
        .saved_in_inode = (uint64_t)json_integer_value(json_object_get(record, "saved_in_inode")),
        .created_files = json_incref(json_object_get(record, WORKLOAD_CREATED_FILES)),
        .firewall = copy_json_string(record, "firewall"),
        .stdio = copy_json_string(record, "stdio"),
        .outputs = outputs_from_json(json_object_get(record, "outputs")),
        .private_shm = json_is_true(json_object_get(record, "private_shm")),
    };
    if (!json_object_get(record, "root_start"))
        complete_first_form(state, ret_workload);
    return 0;
}

bool workload_alive(const char *state, const char *name)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, "lock");
    CLEANUP(close_fd) int lock = open(path, O_RDWR | O_CLOEXEC | O_NOFOLLOW);

    /* A shared lock is refused only while the supervisor has its exclusive one. It ends with this
     * function. */
    return lock >= 0 && flock(lock, LOCK_SH | LOCK_NB) < 0;
}

/* The kernel reuses the pids of ended processes. */
static pid_t same_process(pid_t pid, uint64_t start)
{
    return start != 0 && process_start_time(pid) == start ? pid : -1;
}

int workload_load_living(const char *state, const char *name, struct workload *ret_workload,
                         struct error *error)
{
    int r = workload_load(state, name, ret_workload, error);

    if (r == 0 && !workload_alive(state, name)) {
        workload_done(ret_workload);
        r = error_set(error, "workload-ended", ESRCH, "The workload %s is no longer running", name);
    }
    if (r == 0) {
        ret_workload->root = same_process(ret_workload->root, ret_workload->root_start);
        ret_workload->main = same_process(ret_workload->main, ret_workload->main_start);
    }
    return r;
}

int workload_check_root(const struct workload *workload, struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    size_t other = 1; /* index 0 is the supervisor */

    if (workload->root > 0)
        return 0;
    (void)process_tree_read(workload->supervisor, &tree, NULL);
    while (other < tree.count && tree.processes[other].state == 'Z')
        other++;
    if (other >= tree.count)
        return error_set(error, "workload-ended", ESRCH, "The workload %s is no longer running",
                         workload->name);
    return error_set(error, "command-ended", 0,
                     "The command of %s has ended, but process %d (%s) still runs", workload->name,
                     (int)tree.processes[other].pid, tree.processes[other].command);
}

int workload_exit_status(const char *state, const char *name, int *ret_status, struct error *error)
{
    CLEANUP(close_fd) int directory = open_workload_directory(state, name, error);
    json_auto_t *end = NULL;
    int r;

    if (directory < 0)
        return directory;
    r = record_read(directory, "exit.json", &end);
    if (r < 0)
        return error_set(error, "workload-unknown-end", r, "Can't read the exit status of %s",
                         name);
    *ret_status = (int)json_integer_value(json_object_get(end, "status"));
    return 0;
}

int64_t workload_end_date(const char *state, const char *name)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, "exit.json");
    struct stat st;

    return stat(path, &st) == 0 ? st.st_mtime : 0;
}

void workload_set_stopped(const char *state, const char *name)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, "stopped");

    (void)mknod(path, S_IFREG | 0600, 0);
}

bool workload_was_stopped(const char *state, const char *name)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, "stopped");

    return access(path, F_OK) == 0;
}

void workload_forget(const char *state, const char *name)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, "");

    (void)directory_remove_all(AT_FDCWD, path);
}

static int compare_workload_names(const void *a, const void *b)
{
    return strcmp(*(char *const *)a, *(char *const *)b);
}

int workload_names(const char *state, char ***ret_names, struct error *error)
{
    int fd = state_directory_open(state, WORKLOADS, false, error);
    CLEANUP(close_directory) DIR *directory = fd < 0 ? NULL : fdopendir(fd);
    struct dirent *entry;
    size_t count = 0;
    char **names;

    if (fd < 0 && fd != -ENOENT)
        return fd;
    names = allocate((NAMES_MAXIMUM + 1) * sizeof *names);
    while (directory && count < NAMES_MAXIMUM && (entry = readdir(directory))) {
        if (snapshot_id_check(entry->d_name, NULL) == 0)
            names[count++] = text_copy(entry->d_name);
    }
    qsort(names, count, sizeof *names, compare_workload_names);
    *ret_names = names;
    return 0;
}

char *workload_find_saved(const char *state, const struct workload_origin *origin)
{
    char **names = NULL, *found = NULL;

    if (workload_names(state, &names, NULL) < 0)
        return NULL;
    for (size_t i = 0; names[i]; i++) {
        struct workload workload = WORKLOAD_INIT;

        if (!found && !workload_alive(state, names[i]) &&
            workload_load(state, names[i], &workload, NULL) == 0 && is_saved_as(&workload, origin))
            found = text_copy(names[i]);
        workload_done(&workload);
        free(names[i]);
    }
    free(names);
    return found;
}

static bool is_first_process(const struct workload *workload, pid_t pid)
{
    return workload->root == pid || workload->main == pid;
}

/* Whether the process is in the workload's own pid namespace. */
static bool is_inside(const struct workload *workload, pid_t pid)
{
    CLEANUP(free_ptr) char *own = text_format("/proc/%d/ns/pid", (int)workload->root);
    CLEANUP(free_ptr) char *other = text_format("/proc/%d/ns/pid", (int)pid);
    struct stat workload_namespace, process_namespace;

    return workload->mode == WORKLOAD_OWN_PIDS && stat(own, &workload_namespace) == 0 &&
           stat(other, &process_namespace) == 0 &&
           workload_namespace.st_dev == process_namespace.st_dev &&
           workload_namespace.st_ino == process_namespace.st_ino;
}

static bool find_workload(const char *state, pid_t pid,
                          bool (*matches)(const struct workload *workload, pid_t pid),
                          struct workload *ret_workload)
{
    char **names = NULL;
    bool found = false;

    if (workload_names(state, &names, NULL) < 0)
        return false;
    for (char **name = names; *name; name++) {
        struct workload workload = WORKLOAD_INIT;

        if (!found && workload_load_living(state, *name, &workload, NULL) == 0 &&
            matches(&workload, pid)) {
            *ret_workload = workload;
            workload = WORKLOAD_INIT;
            found = true;
        }
        workload_done(&workload);
        free(*name);
    }
    free(names);
    return found;
}

bool workload_of_process(const char *state, pid_t pid, struct workload *ret_workload)
{
    return find_workload(state, pid, is_first_process, ret_workload);
}

bool workload_around_process(const char *state, pid_t pid, struct workload *ret_workload)
{
    return find_workload(state, pid, is_inside, ret_workload);
}
