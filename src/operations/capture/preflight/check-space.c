/* SPDX-License-Identifier: Apache-2.0 */
/* Checks whether there is enough space. */
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "operations/capture/preflight/inspection.h"
#include "operations/capture/preflight/snapshot-size.h"

/* Reads the free space of the store, or of its first existing parent if it doesn't exist yet. */
static bool read_file_system(const char *store, struct statvfs *ret_space, struct statfs *ret_kind)
{
    CLEANUP(free_ptr) char *path = text_copy(store);

    while (statvfs(path, ret_space) < 0 || statfs(path, ret_kind) < 0) {
        char *slash = strrchr(path, '/');

        if (!slash || path[1] == 0)
            return false;
        slash[slash == path ? 1 : 0] = 0;
    }
    return true;
}

bool store_is_in_memory(const struct preflight_request *request)
{
    struct statvfs space;
    struct statfs kind;

    return request->store && read_file_system(request->store, &space, &kind) &&
           kind.f_type == TMPFS_MAGIC;
}

/* Returns whether files take as much space as they have data. Others may compress them, or are on a
 * server that does. */
static bool stores_data_as_is(const struct statfs *kind)
{
    return kind->f_type == EXT4_SUPER_MAGIC || kind->f_type == XFS_SUPER_MAGIC ||
           kind->f_type == TMPFS_MAGIC;
}

/* A checkpoint that can't fit is refused, because it would freeze the tree and fill the disk for
 * nothing. The contents of GPUs are only known once they are copied, and much of that memory is
 * often unused, so it leads to a warning. Root may also use the space that the file system reserves
 * for it. */
static void check_store(struct inspection *inspection)
{
    const struct preflight_request *request = inspection->request;
    struct snapshot_size size;
    struct statvfs space;
    struct statfs kind;
    const uint64_t device =
        request->streams && !request->device_memory_stored ? 0 : request->device_memory;
    /* The large ones among them are bulk data. */
    const uint64_t uncertain = request->streams ? request->container_file_bytes : 0;
    uint64_t available, reserved, needed;
    bool exact = false;

    if (!request->store || !read_file_system(request->store, &space, &kind))
        return;
    available = (uint64_t)space.f_bavail * space.f_frsize;
    reserved = (uint64_t)space.f_bfree * space.f_frsize;
    snapshot_size_estimate(inspection, &size);
    needed = snapshot_size_sum(&size, device);
    /* Refining reads memory of the processes, so it is only done if the estimate does not fit. */
    if (needed > available) {
        /* Automatic compression saves time, and may save no space at all. */
        exact =
            snapshot_size_refine(inspection, &size) &&
            (request->compression == COMPRESSION_NONE || request->compression == COMPRESSION_AUTO);
        size.memory -= request->streams ? size.bulk : 0;
        needed = snapshot_size_sum(&size, device);
    }
    if (needed > available) {
        bool refused =
            exact && stores_data_as_is(&kind) && size.memory + size.files - uncertain > reserved;
        CLEANUP(free_ptr) char *needed_text = text_bytes(needed);
        CLEANUP(free_ptr) char *free_text = text_bytes(refused ? reserved : available);

        finding_add(inspection, refused ? "disk-full" : "store-space",
                    refused ? PREFLIGHT_REFUSE : PREFLIGHT_WARN, NULL, NULL,
                    "%s%s will be written to %s, which has %s free",
                    exact && device + uncertain == 0 ? "" : "up to ", needed_text, request->store,
                    free_text);
    }
}

static void check_rehearsal(struct inspection *inspection)
{
    uint64_t available = memory_available(), needed;
    /* The second copy counts against our own limit. */
    uint64_t left = cgroup_memory_left(getpid()).hard;
    struct snapshot_size size;

    snapshot_size_estimate(inspection, &size);
    if (size.memory > available || size.memory > left)
        (void)snapshot_size_refine(inspection, &size);
    needed = size.memory;
    if (needed <= available && needed <= left)
        return;
    CLEANUP(free_ptr) char *needed_text = text_bytes(needed);
    CLEANUP(free_ptr) char *available_text = text_bytes(left < available ? left : available);

    finding_add(inspection, "rehearsal-memory", PREFLIGHT_REFUSE, NULL, NULL,
                "the tree has %s of memory, and the rehearsal needs as much again: %s are "
                "available%s",
                needed_text, available_text,
                left < available ? " within the memory limit of this program" : "");
}

void check_space(struct inspection *inspection)
{
    if (inspection->request->rehearsal)
        check_rehearsal(inspection);
    check_store(inspection);
}
