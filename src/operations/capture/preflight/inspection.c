/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/preflight/inspection.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/file-limit.h"
#include "base/proc/parse.h"

static void inspected_done(struct inspected *inspected)
{
    close_fd(&inspected->directory);
    descriptor_table_done(&inspected->descriptors);
    mapping_table_done(&inspected->mappings);
}

void inspection_done(struct inspection *inspection)
{
    for (size_t i = 0; i < inspection->count; i++)
        inspected_done(&inspection->processes[i]);
    free(inspection->processes);
    for (size_t i = 0; i < inspection->mounts_count; i++)
        mount_table_done(&inspection->mounts[i].table);
    free(inspection->mounts);
    socket_table_done(&inspection->sockets);
    free(inspection->socket_inodes);
    json_decref(inspection->temporary_files);
    json_decref(inspection->deleted_directories);
    process_tree_done(&inspection->tree);
    preflight_report_done(&inspection->report);
    *inspection = (struct inspection){0};
}

char *describe_process_id(pid_t pid)
{
    CLEANUP(process_done) struct process process = PROCESS_INIT;

    return process_read(pid, &process, NULL) < 0 ? text_format("%d", (int)pid)
                                                 : text_format("%d (%s)", (int)pid, process.comm);
}

bool inspected_has_plain_root(const struct inspected *inspected)
{
    char root[8];

    /* "/" is the only path of length 1. Any other one means chroot(2). */
    return readlinkat(inspected->directory, "root", root, sizeof root) == 1;
}

bool inspection_has_cuda(const struct inspection *inspection, pid_t pid)
{
    const struct cuda_group *cuda = inspection->request->cuda;

    return cuda && cuda_group_contains(cuda, pid);
}

static int read_inspected_process(const struct process *process, struct inspected *ret,
                                  struct error *error)
{
    struct inspected inspected = {.process = process, .directory = -1};
    int r = process_open(process->pid, &inspected.directory, error);

    if (r == 0)
        r = namespaces_read_at(inspected.directory, &inspected.namespaces, error);
    if (r == 0)
        r = descriptor_table_read_at(inspected.directory, &inspected.descriptors, error);
    if (r == 0 && !process->kernel_thread)
        r = mapping_table_read_at(inspected.directory, &inspected.mappings, error);
    if (r < 0) {
        inspected_done(&inspected);
        return r;
    }
    *ret = inspected;
    return 0;
}

/* Skips processes that have ended meanwhile, and reports those that can't be read. */
static int read_processes(struct inspection *inspection, struct error *error)
{
    enum { OTHER_FILES = 64 };
    /* The checks keep a directory open for each process. */
    const uint64_t limit = file_limit_raise();

    if (inspection->tree.count + OTHER_FILES > limit)
        return error_set(
            error, "limit-open-files", 0,
            "The workload has %zu processes, so Stasis needs %zu open files, and has a "
            "limit of %" PRIu64,
            inspection->tree.count, inspection->tree.count + OTHER_FILES, limit);
    inspection->processes = allocate(inspection->tree.count * sizeof *inspection->processes);
    for (size_t i = 0; i < inspection->tree.count; i++) {
        const struct process *process = &inspection->tree.processes[i];
        struct error own = ERROR_INIT;
        int r;

        if (process->state == 'Z' || process->state == 'X')
            continue;
        r = read_inspected_process(process, &inspection->processes[inspection->count], &own);
        if (r == 0 && inspection->request->connections)
            outputs_mark(&inspection->request->connections->outputs,
                         &inspection->processes[inspection->count].descriptors);
        if (r == 0) {
            inspection->count++;
            continue;
        }
        /* The checks rely on processes[0] being the root. */
        if (i == 0) {
            error_move(error, &own);
            return error_wrap(error, r, "process %d", (int)process->pid);
        }
        if (r != -ESRCH)
            finding_add(inspection, "process-unreadable", PREFLIGHT_REFUSE, process, NULL, "%s",
                        own.message);
        error_done(&own);
    }
    return 0;
}

static void read_inspected_mounts(struct inspection *inspection)
{
    inspection->mounts = allocate(inspection->count * sizeof *inspection->mounts);
    for (size_t i = 0; i < inspection->count; i++) {
        struct inspected *inspected = &inspection->processes[i];
        struct inspected_mounts *next = &inspection->mounts[inspection->mounts_count];

        if (inspection_mounts(inspection, inspected))
            continue;
        if (mount_table_read_at(inspected->directory, &next->table, NULL) < 0)
            continue;
        next->inode = inspected->namespaces.inode[NAMESPACE_MOUNT];
        inspection->mounts_count++;
    }
}

const struct mount_table *inspection_mounts(const struct inspection *inspection,
                                            const struct inspected *inspected)
{
    for (size_t i = 0; i < inspection->mounts_count; i++) {
        if (inspection->mounts[i].inode == inspected->namespaces.inode[NAMESPACE_MOUNT])
            return &inspection->mounts[i].table;
    }
    return NULL;
}

static int compare_inodes(const void *a, const void *b)
{
    const struct inspected_inode *left = a, *right = b;

    return (left->inode > right->inode) - (left->inode < right->inode);
}

static int compare_inodes_and_owners(const void *a, const void *b)
{
    const struct inspected_inode *left = a, *right = b;

    if (left->inode != right->inode)
        return compare_inodes(a, b);
    if (left->owner != right->owner)
        return left->owner > right->owner ? 1 : -1;
    return (left->descriptor > right->descriptor) - (left->descriptor < right->descriptor);
}

size_t inspection_count(const struct inspection *inspection, enum descriptor_kind kind)
{
    size_t count = 0;

    FOR_EACH_PROCESS (inspected, inspection) {
        FOR_EACH_DESCRIPTOR (descriptor, inspected)
            count += descriptor->kind == kind;
    }
    return count;
}

long inspected_fdinfo(const struct inspected *inspected, int fd, const char *key)
{
    CLEANUP(free_ptr) char *path = text_format("fdinfo/%d", fd), *info = NULL;
    char *line;

    if (file_read(inspected->directory, path, 1 << 20, &info, NULL) < 0)
        return -1;
    for (char *cursor = info; (line = parse_line(&cursor));) {
        const char *value = parse_value(line, key);

        if (value)
            return (long)parse_leading_number(value);
    }
    return -1;
}

static void collect_sockets(struct inspection *inspection)
{
    struct inspected_inode *inodes =
        allocate(inspection_count(inspection, DESCRIPTOR_SOCKET) * sizeof *inodes);
    size_t count = 0, kept = 0;

    FOR_EACH_PROCESS (inspected, inspection) {
        FOR_EACH_DESCRIPTOR (descriptor, inspected) {
            if (descriptor->kind == DESCRIPTOR_SOCKET)
                inodes[count++] =
                    (struct inspected_inode){descriptor->inode, inspected, descriptor};
        }
    }
    qsort(inodes, count, sizeof *inodes, compare_inodes_and_owners);
    for (size_t i = 0; i < count; i++) {
        if (kept == 0 || inodes[kept - 1].inode != inodes[i].inode)
            inodes[kept++] = inodes[i];
    }
    inspection->socket_inodes = inodes;
    inspection->socket_count = kept;
}

const struct inspected_inode *inspection_socket(const struct inspection *inspection, uint64_t inode)
{
    const struct inspected_inode key = {.inode = inode};

    return bsearch(&key, inspection->socket_inodes, inspection->socket_count, sizeof key,
                   compare_inodes);
}

static int read_namespaces_of_criu(struct inspection *inspection, struct error *error)
{
    const struct namespaces *root = &inspection->processes[0].namespaces;
    int r = namespaces_read(getpid(), &inspection->criu, error);

    if (r < 0)
        return r;
    /* CRIU will be in these namespaces of the tree, and it doesn't save those that it is in
     * itself. */
    for (int kind = 0; kind < NAMESPACE_KINDS; kind++) {
        if (inspection->request->entered & (1U << kind))
            inspection->criu.inode[kind] = root->inode[kind];
    }
    inspection->own_kinds = namespaces_difference(root, &inspection->criu);
    return 0;
}

int inspection_read(const struct preflight_request *request, struct inspection *ret,
                    struct error *error)
{
    int r;

    *ret = (struct inspection){.request = request};
    r = process_tree_read(request->root, &ret->tree, error);
    if (r == 0)
        r = read_processes(ret, error);
    if (r == 0)
        r = read_namespaces_of_criu(ret, error);
    if (r < 0)
        return r;
    read_inspected_mounts(ret);
    collect_sockets(ret);
    return ret->socket_count ? socket_table_read(request->root, &ret->sockets, error) : 0;
}
