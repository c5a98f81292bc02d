/* SPDX-License-Identifier: Apache-2.0 */
/* Finds the processes that have a socket or a pipe open. */
#include <stdio.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/parse.h"
#include "base/proc/sockets.h"

static uint64_t target_inode(const char *target, const char *prefix)
{
    size_t length = strlen(prefix);

    if (strncmp(target, prefix, length) != 0 || target[length] != ':' || target[length + 1] != '[')
        return 0;
    return parse_leading_number(target + length + 2);
}

/* Returns whether the process has become the owner of an inode. */
static bool match_process(pid_t pid, const char *prefix, const uint64_t *inodes, size_t count,
                          pid_t *ret_pids)
{
    char path[32], target[64];
    CLEANUP(close_directory) DIR *stream = NULL;
    struct dirent *entry;
    bool found = false;

    (void)snprintf(path, sizeof path, "/proc/%d/fd", (int)pid);
    stream = opendir(path);
    while (stream && (entry = readdir(stream))) {
        ssize_t n = readlinkat(dirfd(stream), entry->d_name, target, sizeof target - 1);
        uint64_t inode;

        if (n <= 0)
            continue;
        target[n] = 0;
        inode = target_inode(target, prefix);
        for (size_t i = 0; inode && i < count; i++) {
            if (inodes[i] == inode && ret_pids[i] == 0) {
                ret_pids[i] = pid;
                found = true;
            }
        }
    }
    return found;
}

/* Whether a process that is not in `tree` was started by one of its processes after it was read. So
 * may one be that has ended meanwhile. */
static bool is_new_in_tree(pid_t pid, const struct process_tree *tree)
{
    while (pid > 0 && !process_tree_find(tree, pid)) {
        struct process process = PROCESS_INIT;

        if (process_read(pid, &process, NULL) < 0)
            return true;
        pid = process.ppid;
        process_done(&process);
    }
    return pid > 0;
}

static void forget_owner(pid_t pid, pid_t *owners, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (owners[i] == pid)
            owners[i] = 0;
    }
}

void descriptor_owners_find(const char *prefix, const uint64_t *inodes, size_t count,
                            const struct process_tree *except, pid_t *ret_pids)
{
    CLEANUP(free_ptr) pid_t *pids = NULL;
    size_t pid_count = 0;

    memset(ret_pids, 0, count * sizeof *ret_pids);
    if (count == 0 || process_list(&pids, &pid_count, NULL) < 0)
        return;
    for (size_t i = 0; i < pid_count; i++) {
        if (except && process_tree_find(except, pids[i]))
            continue;
        if (match_process(pids[i], prefix, inodes, count, ret_pids) && except &&
            is_new_in_tree(pids[i], except))
            forget_owner(pids[i], ret_pids, count);
    }
}

void descriptor_owners_find_in(const char *prefix, const uint64_t *inodes, size_t count,
                               const struct process_tree *tree, pid_t *ret_pids)
{
    memset(ret_pids, 0, count * sizeof *ret_pids);
    for (size_t i = 0; count > 0 && i < tree->count; i++)
        (void)match_process(tree->processes[i].pid, prefix, inodes, count, ret_pids);
}

int chosen_sockets_read(pid_t root, bool (*is_chosen)(const struct socket_entry *, const void *),
                        const void *context, struct chosen_sockets *sockets, struct error *error)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    const struct socket_table *table = &sockets->table;
    int r = socket_table_read(root, &sockets->table, error);

    if (r == 0)
        r = process_tree_read(root, &tree, error);
    if (r < 0)
        return r;
    sockets->inodes = allocate((table->count + 1) * sizeof *sockets->inodes);
    sockets->owners = allocate((table->count + 1) * sizeof *sockets->owners);
    for (size_t i = 0; i < table->count; i++) {
        if (table->entries[i].inode != 0 && is_chosen(&table->entries[i], context))
            sockets->inodes[sockets->count++] = table->entries[i].inode;
    }
    descriptor_owners_find_in("socket", sockets->inodes, sockets->count, &tree, sockets->owners);
    return 0;
}

const struct socket_entry *chosen_socket_at(const struct chosen_sockets *sockets, size_t index)
{
    return socket_table_find(&sockets->table, sockets->inodes[index]);
}

void chosen_sockets_done(struct chosen_sockets *sockets)
{
    socket_table_done(&sockets->table);
    free(sockets->inodes);
    free(sockets->owners);
}
