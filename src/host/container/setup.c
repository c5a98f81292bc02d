/* SPDX-License-Identifier: Apache-2.0 */
#include "host/container/setup.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "host/container/record.h"

#define SECOND INT64_C(1000000000)

/* The clock of files is up to one tick of the kernel behind. */
#define TICK_MAXIMUM (SECOND / 100)

/* A longer period means that somebody has set the clock since. */
#define PERIOD_MAXIMUM (120 * SECOND)

/* The first process of a container, as the process that has started it knows it. */
struct first_process {
    pid_t pid;
    int64_t start; /* in nanoseconds since 1970 */
};

static int64_t to_nanoseconds(const struct timespec *time)
{
    return time->tv_sec * SECOND + time->tv_nsec;
}

/* Sets the period if the file names the process. It may be that of another container. */
static bool read_pid_file(int root, const char *path, const struct first_process *first,
                          struct period *ret)
{
    CLEANUP(close_fd) int fd = file_open_in_root(root, path, O_RDONLY | O_NONBLOCK | O_NOCTTY, 0);
    struct period period = {.begin = first->start - TICK_MAXIMUM};
    char text[16] = "";
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0 || !S_ISREG(st.st_mode) ||
        read(fd, text, sizeof text - 1) <= 0 || strtol(text, NULL, 10) != first->pid)
        return false;
    period.end = to_nanoseconds(&st.st_mtim);
    if (period.end <= period.begin || period.end - period.begin > PERIOD_MAXIMUM)
        return false;
    *ret = period;
    return true;
}

static void read_bundle(int root, const char *path, struct container_setup *setup)
{
    CLEANUP(close_fd) int bundle = file_open_in_root(root, path, O_RDONLY | O_DIRECTORY, 0);

    if (bundle >= 0)
        (void)runtime_record_read(bundle, "config.json", "The spec", &setup->spec, NULL);
}

/* A shim works in the bundle of its first container. Those of the others in its pod are beside
 * it. */
static void read_setup_of_shim(int shim, const struct first_process *first,
                               struct container_setup *setup)
{
    CLEANUP(close_fd) int bundles = openat(shim, "cwd/..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    if (bundles < 0 || name_list_read(bundles, &list) < 0)
        return;
    for (size_t i = 0; i < list.count; i++) {
        CLEANUP(free_ptr) char *path = text_format("%s/init.pid", list.names[i]);

        if (read_pid_file(bundles, path, first, &setup->period)) {
            read_bundle(bundles, list.names[i], setup);
            return;
        }
    }
}

/* Returns the argument after `option` in the contents of /proc/PID/cmdline, or "". */
static const char *find_argument(const char *arguments, size_t length, const char *option)
{
    for (const char *at = arguments; at < arguments + length; at += strlen(at) + 1) {
        if (text_equal(at, option) && at + strlen(at) < arguments + length)
            return at + strlen(at) + 1;
    }
    return "";
}

static void read_setup_of_conmon(int conmon, const struct first_process *first,
                                 struct container_setup *setup)
{
    CLEANUP(close_fd) int root = openat(conmon, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(free_ptr) char *arguments = NULL;
    size_t length = 0;

    if (root >= 0 && file_read(conmon, "cmdline", 1 << 20, &arguments, &length) == 0 &&
        read_pid_file(root, find_argument(arguments, length, "-p"), first, &setup->period))
        read_bundle(root, find_argument(arguments, length, "-b"), setup);
}

void container_setup_read(pid_t first, struct container_setup *ret)
{
    CLEANUP(process_done) struct process process = PROCESS_INIT, starter = PROCESS_INIT;
    CLEANUP(close_fd) int directory = -1;
    struct first_process known;
    pid_t pid = 0;

    *ret = (struct container_setup){.spec = NULL};
    if (process_read(first, &process, NULL) < 0 || container_find_starter(first, &pid, NULL) < 0 ||
        pid == 0 || process_open(pid, &directory, NULL) < 0 ||
        process_read_at(directory, &starter, NULL) < 0 || starter.pid_depth == 0)
        return;
    known = (struct first_process){.pid = process.level_pids[starter.pid_depth - 1],
                                   .start = process_start_date(process.start_time)};
    if (text_starts_with(starter.comm, "containerd-shim"))
        read_setup_of_shim(directory, &known, ret);
    else if (text_equal(starter.comm, "conmon"))
        read_setup_of_conmon(directory, &known, ret);
}

void container_setup_done(struct container_setup *setup)
{
    json_decref(setup->spec);
    setup->spec = NULL;
}

/* Compares file systems, because a destination may contain symbolic links. */
static bool is_in_spec(const json_t *mounts, int root, const struct mount *mount)
{
    for (size_t i = 0; i < json_array_size(mounts); i++) {
        const char *destination = record_text(json_array_get(mounts, i), "destination");
        CLEANUP(close_fd)
        int fd = destination ? file_open_in_root(root, destination, O_PATH, 0) : -1;
        struct stat st;

        if (fd >= 0 && fstat(fd, &st) == 0 && st.st_dev == mount->device)
            return true;
    }
    return false;
}

bool container_setup_has_tmpfs(const struct container_setup *setup,
                               const struct container_view *view, const struct mount *mount)
{
    CLEANUP(close_fd) int directory = container_open_directory(view, mount->point);
    const json_t *mounts = json_object_get(setup->spec, "mounts");

    return json_is_array(mounts) && directory >= 0 &&
           period_has_all_changes(&setup->period, directory, ".") &&
           !is_in_spec(mounts, view->root, mount);
}
