/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks whether a workload has changed its own mounts. A restore gives it a copy of the machine's
 * mounts, like its start did. So a mount that the workload has made itself would be missing, and
 * one that it has unmounted would be back.
 */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/workload/own-files.h"
#include "host/workload/supervisor.h"
#include "operations/capture/preflight/inspection.h"

enum { ATTEMPTS = 3 };

/* Returns whether both mount the same directory on the same mount point. */
static bool mounts_match(const struct mount *a, const struct mount *b)
{
    /* Ids can't be compared between namespaces, and the kernel reuses them. */
    return a->device == b->device && text_equal(a->root, b->root) && text_equal(a->point, b->point);
}

static size_t count_matching_mounts(const struct mount_table *table, const struct mount *mount)
{
    size_t count = 0;

    for (size_t i = 0; i < table->count; i++)
        count += mounts_match(&table->mounts[i], mount);
    return count;
}

static bool has_equal_mount(const struct mount_table *table, const struct mount *mount)
{
    for (size_t i = 0; i < table->count; i++) {
        if (mounts_match(&table->mounts[i], mount) &&
            text_equal(table->mounts[i].options, mount->options))
            return true;
    }
    return false;
}

/* Finds the same mount at another time in the same namespace, even if it was moved or its options
 * have changed. */
static const struct mount *find_mount_by_id(const struct mount_table *table,
                                            const struct mount *mount)
{
    const struct mount *other = mount_table_find(table, mount->id);

    return other && other->device == mount->device && text_equal(other->root, mount->root) ? other
                                                                                           : NULL;
}

/* Returns how many mounts of `now` the workload has had since its start. */
static size_t count_first_mounts(const struct mount_table *before, const struct mount_table *now)
{
    /* The kernel lists the mounts of a namespace in the order in which they were added, so these
     * come first. Their ids would not do: a new mount often gets the id of one that was just
     * unmounted. */
    for (size_t i = 0; i < now->count; i++) {
        if (before->count > 0 && now->mounts[i].id == before->mounts[before->count - 1].id)
            return i + 1;
    }
    return 0;
}

/*
 * Returns whether the machine explains a mount of the workload. `old`: the same mount at the start
 * of the workload, or NULL if it is newer.
 *
 * Mounts of the machine propagate to the workload, but later changes of their options do not. So
 * the options of an old mount are still those of the start, unless the workload has changed them.
 * Those of a newer mount may differ from the machine's, and do not show which side has changed
 * them, so that is allowed. But the workload must not have more mounts at this place than the
 * machine: the others are its own, such as a read-only bind mount of a directory on itself.
 */
static bool is_from_machine(const struct mount_table machine[2], const struct mount_table *now,
                            const struct mount *old, const struct mount *mount)
{
    size_t count = count_matching_mounts(now, mount);

    if (has_equal_mount(&machine[0], mount) || has_equal_mount(&machine[1], mount))
        return true;
    return (!old || text_equal(old->options, mount->options)) &&
           (count <= count_matching_mounts(&machine[0], mount) ||
            count <= count_matching_mounts(&machine[1], mount));
}

/* Returns whether the mount shows a file of the machine in a directory with private files. The
 * supervisor adds and removes these mounts, and a restore makes them anew. */
static bool is_entry_of_machine(const struct mount_table *table, const struct mount *mount,
                                int *cover)
{
    const struct mount *parent;

    /* There can be thousands in a row. */
    if (mount->parent == *cover)
        return true;
    parent = mount_table_find(table, mount->parent);
    if (!parent || !text_equal(parent->source, OWN_FILES_MOUNT_SOURCE))
        return false;
    *cover = parent->id;
    return true;
}

static void refuse_changed_mount(struct inspection *inspection, const struct mount *old,
                                 const struct mount *mount)
{
    const struct process *root = inspection->processes[0].process;

    if (!old)
        finding_add(inspection, "own-mount", PREFLIGHT_REFUSE, root, NULL,
                    "it has mounted %s (%s) on %s since its start", mount->source, mount->type,
                    mount->point);
    else if (text_equal(old->point, mount->point))
        finding_add(inspection, "own-mount", PREFLIGHT_REFUSE, root, NULL,
                    "it has changed the options of the mount %s from %s to %s", mount->point,
                    old->options, mount->options);
    else
        finding_add(inspection, "own-mount", PREFLIGHT_REFUSE, root, NULL,
                    "it has moved the mount %s to %s", old->point, mount->point);
}

/* Returns whether the supervisor mounts this for every workload. */
static bool is_from_supervisor(const struct mount *mount)
{
    return text_equal(mount->point, "/proc") || text_equal(mount->point, SUPERVISOR_DIRECTORY) ||
           text_equal(mount->point, SUPERVISOR_LOG) || text_equal(mount->source, SUPERVISOR_SHM);
}

/*
 * Returns whether the directory below a missing mount was created after the start of the workload.
 *
 * Container engines mount the files of a container inside a private mount, from which nothing
 * propagates. To stop the container they unmount it and remove the directory, and with a directory
 * the kernel removes the mounts on it in all namespaces. When the container starts again, an equal
 * mount appears on the machine only. The new directory shows that the workload has not unmounted
 * it.
 */
static bool is_directory_new(const struct inspected *inspected, const struct mount *mount)
{
    CLEANUP(close_fd)
    int root = openat(inspected->directory, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_fd) int record = -1;
    CLEANUP(close_fd) int directory = -1;
    struct statx start, created;

    if (root < 0)
        return false;
    record = file_open_in_root(root, SUPERVISOR_DIRECTORY "/" SUPERVISOR_MOUNTS, O_PATH, 0);
    directory = file_open_in_root(root, mount->point, O_PATH, 0);
    if (record < 0 || directory < 0 || statx(record, "", AT_EMPTY_PATH, STATX_MTIME, &start) < 0 ||
        statx(directory, "", AT_EMPTY_PATH, STATX_BTIME, &created) < 0 ||
        !(created.stx_mask & STATX_BTIME))
        return false;
    return created.stx_btime.tv_sec > start.stx_mtime.tv_sec ||
           (created.stx_btime.tv_sec == start.stx_mtime.tv_sec &&
            created.stx_btime.tv_nsec > start.stx_mtime.tv_nsec);
}

/* Returns whether the workload has unmounted `mount`, which it had at its start. */
static bool has_unmounted(const struct inspected *inspected, const struct mount_table machine[2],
                          const struct mount_table *now, const struct mount *mount)
{
    /* The machine may have unmounted it and mounted it again, which makes another mount. */
    if (find_mount_by_id(now, mount) || count_matching_mounts(now, mount) > 0)
        return false;
    return is_from_supervisor(mount) ||
           (count_matching_mounts(&machine[0], mount) > 0 &&
            count_matching_mounts(&machine[1], mount) > 0 && !is_directory_new(inspected, mount));
}

/*
 * Compares the mounts of the workload with those at its start. A restore copies the mounts that the
 * machine has then. So mounts that the machine has added or removed since the start don't count,
 * however they have reached the workload. `machine`: the machine's mounts just before and just
 * after `now` was read. Containers that start and end add and remove some all the time, and a
 * difference counts only if neither table explains it. Returns whether there is one.
 */
static bool compare_mounts(struct inspection *inspection, bool report,
                           const struct mount_table *before, const struct mount_table machine[2],
                           const struct mount_table *now)
{
    const struct inspected *root = &inspection->processes[0];
    size_t first = count_first_mounts(before, now);
    bool differ = false;
    int cover = -1, earlier_cover = -1;

    for (size_t i = 0; i < now->count; i++) {
        const struct mount *mount = &now->mounts[i];
        const struct mount *old;

        if (is_entry_of_machine(now, mount, &cover))
            continue;
        old = i < first ? find_mount_by_id(before, mount) : NULL;
        if (has_equal_mount(before, mount) || is_from_machine(machine, now, old, mount))
            continue;
        differ = true;
        if (report)
            refuse_changed_mount(inspection, old, mount);
    }
    for (size_t i = 0; i < before->count; i++) {
        if (is_entry_of_machine(before, &before->mounts[i], &earlier_cover) ||
            !has_unmounted(root, machine, now, &before->mounts[i]))
            continue;
        differ = true;
        if (report)
            finding_add(inspection, "own-mount", PREFLIGHT_REFUSE, root->process, NULL,
                        "it has unmounted %s", before->mounts[i].point);
    }
    return differ;
}

/* Reads the mounts at the start of the workload, which the supervisor has recorded. */
static int read_recorded_mounts(const struct inspected *inspected, struct mount_table *ret)
{
    CLEANUP(close_fd) int directory = supervisor_directory_open(inspected->directory);
    CLEANUP(free_ptr) char *text = NULL;
    int r = directory < 0
                ? directory
                : file_read_regular(directory, SUPERVISOR_MOUNTS, MOUNT_TEXT_MAXIMUM, &text, NULL);

    if (r == 0)
        r = mount_table_parse(text, ret);
    if (r == 0)
        text = NULL;
    return r;
}

/* Returns 1 if there are any differences, or a negative errno. */
static int compare_with_machine(struct inspection *inspection, const struct mount_table *before)
{
    int r = 1;

    /* A mount that the machine makes and removes again while the tables are read is in one of them
     * only. So this is repeated, and only the last attempt reports differences. */
    for (int attempt = 1; r > 0 && attempt <= ATTEMPTS; attempt++) {
        struct mount_table machine[2] = {MOUNT_TABLE_INIT, MOUNT_TABLE_INIT};
        struct mount_table now = MOUNT_TABLE_INIT;

        r = mount_table_read(getpid(), &machine[0], NULL);
        if (r == 0)
            r = mount_table_read_at(inspection->processes[0].directory, &now, NULL);
        if (r == 0)
            r = mount_table_read(getpid(), &machine[1], NULL);
        if (r == 0)
            r = compare_mounts(inspection, attempt == ATTEMPTS, before, machine, &now);
        mount_table_done(&machine[0]);
        mount_table_done(&machine[1]);
        mount_table_done(&now);
    }
    return r;
}

static const struct mount *find_shared_memory(const struct mount_table *mounts)
{
    const struct mount *mount = mounts ? mount_table_find_path(mounts, "/dev/shm") : NULL;

    return mount && text_equal(mount->point, "/dev/shm") ? mount : NULL;
}

/* The contents of /dev/shm belong to the state of a container. But with the IPC namespace of the
 * machine, a container sees the files of all other programs, too. */
static void check_shared_memory(struct inspection *inspection)
{
    CLEANUP(mount_table_done) struct mount_table machine = MOUNT_TABLE_INIT;
    const struct mount *own =
        find_shared_memory(inspection_mounts(inspection, inspection->processes));
    const struct mount *of_machine =
        mount_table_read(1, &machine, NULL) == 0 ? find_shared_memory(&machine) : NULL;

    if (own && of_machine && own->device == of_machine->device)
        finding_add(inspection, "machine-shared-memory", PREFLIGHT_WARN, NULL, NULL,
                    "its /dev/shm is that of the machine, and is saved with the files of others");
}

void check_mounts(struct inspection *inspection)
{
    const struct inspected *root = &inspection->processes[0];
    CLEANUP(mount_table_done) struct mount_table before = MOUNT_TABLE_INIT;

    if (inspection->request->contained)
        check_shared_memory(inspection);
    if (!(inspection->request->entered & 1U << NAMESPACE_MOUNT) || inspection->request->contained)
        return;
    if (read_recorded_mounts(root, &before) < 0 || compare_with_machine(inspection, &before) < 0)
        finding_add(inspection, "own-mount-unknown", PREFLIGHT_WARN, root->process, NULL,
                    "it is unknown what it has mounted itself");
}
