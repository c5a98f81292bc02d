/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/usage.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/parse.h"
#include "base/proc/tree.h"

enum { PROC_FILE_MAXIMUM = 4096 };

/* A download, or a read from a slow disk, needs little of the processor. */
static uint64_t read_moved_bytes(pid_t pid)
{
    static const char *const keys[] = {"rchar", "wchar", "read_bytes"};
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/io", (int)pid), *text = NULL;
    uint64_t bytes = 0;

    if (file_read(AT_FDCWD, path, PROC_FILE_MAXIMUM, &text, NULL) < 0)
        return 0;
    for (char *rest = text, *line; (line = parse_line(&rest));) {
        for (size_t i = 0; i < sizeof keys / sizeof *keys; i++) {
            const char *value = parse_value(line, keys[i]);

            bytes += value ? parse_leading_number(value) : 0;
        }
    }
    return bytes;
}

struct tree_usage tree_usage_read(pid_t root)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    struct tree_usage usage = {0};

    (void)process_tree_read(root, &tree, NULL);
    for (size_t i = 0; i < tree.count; i++) {
        usage.processor_msec += tree.processes[i].ticks * 1000 / (uint64_t)sysconf(_SC_CLK_TCK);
        usage.bytes += read_moved_bytes(tree.processes[i].pid);
        usage.memory += tree.processes[i].rss_bytes;
    }
    return usage;
}

static uint64_t absolute_difference(uint64_t a, uint64_t b)
{
    return a > b ? a - b : b - a;
}

struct tree_usage tree_usage_difference(struct tree_usage a, struct tree_usage b)
{
    return (struct tree_usage){absolute_difference(a.processor_msec, b.processor_msec),
                               absolute_difference(a.bytes, b.bytes),
                               absolute_difference(a.memory, b.memory)};
}

static bool is_working_thread(int process, pid_t thread)
{
    CLEANUP(free_ptr) char *path = text_format("task/%d/stat", (int)thread), *text = NULL;
    const char *name_end =
        file_read(process, path, PROC_FILE_MAXIMUM, &text, NULL) < 0 ? NULL : strrchr(text, ')');

    return name_end && (text_starts_with(name_end, ") R") || text_starts_with(name_end, ") D"));
}

bool tree_has_working_thread(pid_t root)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;

    (void)process_tree_read(root, &tree, NULL);
    for (size_t i = 0; i < tree.count; i++) {
        CLEANUP(close_fd) int process = -1;
        CLEANUP(free_ptr) pid_t *threads = NULL;
        size_t count = 0;

        if (process_open(tree.processes[i].pid, &process, NULL) == 0)
            (void)process_threads(process, &threads, &count, NULL);
        for (size_t k = 0; k < count; k++) {
            if (is_working_thread(process, threads[k]))
                return true;
        }
    }
    return false;
}
