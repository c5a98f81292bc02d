/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/cgroups.h"

#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/maps.h"
#include "base/proc/parse.h"

enum { CGROUP_TEXT_MAXIMUM = 1 << 20 };

int cgroups_read(pid_t pid, char **ret_text)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/cgroup", (int)pid);

    return file_read(AT_FDCWD, path, CGROUP_TEXT_MAXIMUM, ret_text, NULL);
}

/* Returns whether the comma-separated `options` contain all of the comma-separated `wanted`. */
static bool has_all_options(const char *options, const char *wanted)
{
    CLEANUP(free_ptr) char *all = text_format(",%s,", options);
    CLEANUP(free_ptr) char *each = text_copy(wanted);
    char *rest = NULL;

    for (char *word = strtok_r(each, ",", &rest); word; word = strtok_r(NULL, ",", &rest)) {
        CLEANUP(free_ptr) char *enclosed = text_format(",%s,", word);

        if (!strstr(all, enclosed))
            return false;
    }
    return true;
}

static const struct mount *find_hierarchy(const struct mount_table *mounts, const char *controllers)
{
    for (size_t i = 0; i < mounts->count; i++) {
        const struct mount *mount = &mounts->mounts[i];

        /* The line of version 2, "0::PATH", names no controllers. */
        if (*controllers ? text_equal(mount->type, "cgroup") &&
                               has_all_options(mount->super_options, controllers)
                         : text_equal(mount->type, "cgroup2"))
            return mount;
    }
    return NULL;
}

/* A mount may only show a part of the hierarchy. */
static char *path_in_hierarchy(const struct mount *mount, const char *group)
{
    size_t length = text_equal(mount->root, "/") ? 0 : strlen(mount->root);

    if (length &&
        (!text_starts_with(group, mount->root) || (group[length] != '/' && group[length] != 0)))
        length = 0; /* the path is already relative to the root that we see */
    return text_format("%s%s", mount->point, group + length);
}

char *cgroup_find_directory(const struct mount_table *mounts, char *line)
{
    char *controllers = strchr(line, ':');
    char *group = controllers ? strchr(controllers + 1, ':') : NULL;
    const struct mount *mount;

    if (!group)
        return NULL;
    *group++ = 0;
    mount = find_hierarchy(mounts, controllers + 1);
    return mount ? path_in_hierarchy(mount, group) : NULL;
}

/* Without the controller, a group has no such file, and the limits of its parent apply. */
static char *find_processors(char *directory)
{
    static const char *const names[] = {"cpuset.cpus.effective", "cpuset.effective_cpus"};

    for (char *slash; (slash = strrchr(directory, '/')); *slash = 0) {
        for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
            CLEANUP(free_ptr) char *path = text_format("%s/%s", directory, names[i]);
            char *text = NULL;

            if (file_read(AT_FDCWD, path, CGROUP_TEXT_MAXIMUM, &text, NULL) == 0)
                return text;
        }
    }
    return NULL;
}

char *cgroup_processors(const struct mount_table *mounts, pid_t pid)
{
    CLEANUP(free_ptr) char *text = NULL;
    char *cursor, *line, *found = NULL;

    if (cgroups_read(pid, &text) < 0)
        return NULL;
    cursor = text;
    while (!found && (line = parse_line(&cursor))) {
        CLEANUP(free_ptr) char *directory = cgroup_find_directory(mounts, line);

        found = directory ? find_processors(directory) : NULL;
    }
    return found;
}

/* Returns the number in a file of a control group. `otherwise`: the file doesn't exist, or has the
 * word "max". */
static uint64_t read_cgroup_number(const char *directory, const char *name, uint64_t otherwise)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", directory, name);
    CLEANUP(free_ptr) char *text = NULL;

    if (file_read(AT_FDCWD, path, CGROUP_TEXT_MAXIMUM, &text, NULL) < 0 || text[0] < '0' ||
        text[0] > '9')
        return otherwise;
    return parse_leading_number(text);
}

/* Returns the size of the page cache in a control group. The kernel frees it when the limit is
 * reached. */
static uint64_t read_cgroup_cache(const char *directory, const char *const *names)
{
    CLEANUP(free_ptr) char *path = text_format("%s/memory.stat", directory);
    CLEANUP(free_ptr) char *text = NULL;
    char *cursor, *line;
    uint64_t bytes = 0;

    if (file_read(AT_FDCWD, path, CGROUP_TEXT_MAXIMUM, &text, NULL) < 0)
        return 0;
    cursor = text;
    while ((line = parse_line(&cursor))) {
        const char *name = parse_field(&line);

        if (name && line && (text_equal(name, names[0]) || text_equal(name, names[1])))
            bytes += parse_leading_number(line);
    }
    return bytes;
}

/* The files of version 2 and of version 1, which slows no process down. */
static const struct memory_files {
    const char *limit, *high, *usage, *cache[2];
} memory_files[] = {
    {"memory.max", "memory.high", "memory.current", {"inactive_file", "active_file"}},
    {"memory.limit_in_bytes",
     NULL,
     "memory.usage_in_bytes",
     {"total_inactive_file", "total_active_file"}},
};

static const struct memory_left unlimited = {UINT64_MAX, UINT64_MAX};

static struct memory_left least_memory_left(struct memory_left one, struct memory_left other)
{
    return (struct memory_left){MIN(one.hard, other.hard), MIN(one.soft, other.soft)};
}

static struct memory_left read_memory_left(const char *directory, const struct memory_files *files)
{
    const uint64_t hard = read_cgroup_number(directory, files->limit, UINT64_MAX);
    const uint64_t high = files->high ? read_cgroup_number(directory, files->high, hard) : hard;
    const uint64_t soft = MIN(hard, high);
    uint64_t usage, cache;

    if (soft == UINT64_MAX)
        return unlimited;
    usage = read_cgroup_number(directory, files->usage, 0);
    cache = read_cgroup_cache(directory, files->cache);
    usage -= MIN(cache, usage);
    return (struct memory_left){.hard = hard == UINT64_MAX ? hard : hard - MIN(hard, usage),
                                .soft = soft - MIN(soft, usage)};
}

/* Hierarchies without the memory controller have no such files. */
struct memory_left cgroup_memory_left_in(char *directory)
{
    struct memory_left least = unlimited;

    for (char *slash; (slash = strrchr(directory, '/')); *slash = 0) {
        for (size_t i = 0; i < sizeof memory_files / sizeof memory_files[0]; i++)
            least = least_memory_left(least, read_memory_left(directory, &memory_files[i]));
    }
    return least;
}

struct memory_left cgroup_memory_left(pid_t pid)
{
    CLEANUP(mount_table_done) struct mount_table mounts = MOUNT_TABLE_INIT;
    CLEANUP(free_ptr) char *text = NULL;
    struct memory_left least = unlimited;
    char *cursor, *line;

    if (cgroups_read(pid, &text) < 0 || mount_table_read(getpid(), &mounts, NULL) < 0)
        return unlimited;
    cursor = text;
    while ((line = parse_line(&cursor))) {
        CLEANUP(free_ptr) char *directory = cgroup_find_directory(&mounts, line);

        if (directory)
            least = least_memory_left(least, cgroup_memory_left_in(directory));
    }
    return least;
}

struct memory_left memory_left_to_self(void)
{
    const uint64_t machine = memory_available();

    return least_memory_left((struct memory_left){machine, machine}, cgroup_memory_left(getpid()));
}

uint64_t memory_usable(void)
{
    return memory_left_to_self().soft;
}

uint64_t cgroup_tasks_left(pid_t pid)
{
    CLEANUP(mount_table_done) struct mount_table mounts = MOUNT_TABLE_INIT;
    CLEANUP(free_ptr) char *text = NULL;
    char *cursor, *line;

    if (cgroups_read(pid, &text) < 0 || mount_table_read(getpid(), &mounts, NULL) < 0)
        return UINT64_MAX;
    for (cursor = text; (line = parse_line(&cursor));) {
        CLEANUP(free_ptr) char *directory = cgroup_find_directory(&mounts, line);
        uint64_t limit =
            directory ? read_cgroup_number(directory, "pids.max", UINT64_MAX) : UINT64_MAX;
        uint64_t used;

        if (limit == UINT64_MAX)
            continue;
        used = read_cgroup_number(directory, "pids.current", 0);
        return used < limit ? limit - used : 0;
    }
    return UINT64_MAX;
}

/* Joins the control group in one line of /proc/<pid>/cgroup, such as "4:memory:/path". */
static int join_cgroup_of_line(char *line, const struct mount_table *mounts, struct error *error)
{
    CLEANUP(free_ptr) char *directory = cgroup_find_directory(mounts, line);
    CLEANUP(free_ptr) char *path = NULL;
    CLEANUP(close_fd) int fd = -1;

    /* A hierarchy that is not mounted here can't be joined, and has no limits. */
    if (!directory)
        return 0;
    path = text_format("%s/cgroup.procs", directory);
    fd = open(path, O_WRONLY | O_CLOEXEC);
    /* "0" stands for the process that writes it. */
    return fd >= 0 && write(fd, "0", 1) == 1
               ? 0
               : error_set(error, "cgroup-join", errno, "Can't join a control group by %s", path);
}

bool cgroups_are_shared(int process)
{
    CLEANUP(free_ptr) char *ours = NULL, *its = NULL;

    return file_read(AT_FDCWD, "/proc/self/cgroup", CGROUP_TEXT_MAXIMUM, &ours, NULL) == 0 &&
           file_read(process, "cgroup", CGROUP_TEXT_MAXIMUM, &its, NULL) == 0 &&
           text_equal(ours, its);
}

/* If version 2 is mounted with `nsdelegate`, as systemd does, a process can't move to a group
 * outside of its cgroup namespace. Paths of such groups are also relative to that namespace. So
 * this enters the namespace of the host. After a failure, the attempt to join reports the error. */
static void leave_own_cgroup_namespace(void)
{
    CLEANUP(close_fd) int host = open("/proc/1/ns/cgroup", O_RDONLY | O_CLOEXEC);

    if (host >= 0)
        (void)setns(host, CLONE_NEWCGROUP);
}

int cgroups_join(int process, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;
    CLEANUP(mount_table_done) struct mount_table mounts = MOUNT_TABLE_INIT;
    char *cursor, *line;
    int r;

    if (cgroups_are_shared(process))
        return 0;
    leave_own_cgroup_namespace();
    r = file_read(process, "cgroup", CGROUP_TEXT_MAXIMUM, &text, NULL);
    if (r < 0)
        return error_set(error, "target-gone", r, "Can't read the target's control groups");
    r = mount_table_read(getpid(), &mounts, error);
    for (cursor = text; r == 0 && (line = parse_line(&cursor));)
        r = join_cgroup_of_line(line, &mounts, error);
    return r;
}
