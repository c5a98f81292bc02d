/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/pin.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/ipc.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"
#include "base/proc/maps.h"
#include "data/blob/blob.h"
#include "data/cache/entry.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/pack/read/reader.h"

enum {
    CHECK_MSEC = 100,
    /* Smaller gaps are locked too: each range is a mapping, and their number is limited. */
    GAP_BYTES = 1 << 20,
};

struct pin {
    const struct snapshot *snapshot;
    unsigned seconds;
    struct used_ranges used; /* with an object store */
};

/* The sum of all lengths was checked against the limit. */
static int lock_file(int directory, const char *path, struct byte_range range)
{
    const uint64_t start = range.start - range.start % (uint64_t)sysconf(_SC_PAGESIZE);
    const uint64_t bytes = range.end - start;
    CLEANUP(close_fd) int fd = file_open_beneath(directory, path, O_RDONLY | O_NONBLOCK, 0);
    struct stat st;
    void *memory;

    if (fd < 0 || bytes == 0)
        return fd < 0 ? fd : 0;
    if (fstat(fd, &st) < 0 || !S_ISREG(st.st_mode))
        return -EBADMSG;
    memory = mmap(NULL, bytes, PROT_READ, MAP_SHARED, fd, (off_t)start);
    /* Sanitizers replace mlock() by a function that does nothing. */
    return memory == MAP_FAILED || syscall(SYS_mlock, memory, bytes) < 0 ? -errno : 0;
}

/* The process must not keep the pipes, locks or directory of its caller in use. */
static void detach_from_caller(int socket, int directory, int protection)
{
    fd_close_others(0, (const int[]){socket, directory, protection}, protection < 0 ? 2 : 3);
    (void)!chdir("/");
    (void)prctl(PR_SET_NAME, "snapshot-pin");
    (void)signal(SIGTERM, SIG_DFL);
    leaf_offer_to_oom_killer();
}

static int lock_stored_files(int socket, const struct snapshot *snapshot, int *ret_directory)
{
    const struct manifest *manifest = snapshot_contents(snapshot);
    /* The descriptor of the caller has a lock that prevents the deletion of the snapshot. */
    int directory = openat(snapshot_directory(snapshot), ".", O_PATH | O_CLOEXEC), r = 0;

    if (directory < 0)
        return -errno;
    detach_from_caller(socket, directory, -1);
    for (size_t i = 0; r == 0 && i < manifest->file_count; i++)
        r = lock_file(directory, manifest->files[i].path,
                      (struct byte_range){0, manifest->files[i].bytes});
    *ret_directory = directory;
    return r;
}

/* The entries are also protected from eviction, until this process ends. */
static int lock_cached_objects(int socket, const struct pin *pin, int *ret_directory)
{
    const struct snapshot *snapshot = pin->snapshot;
    const struct snapshot_objects *objects = snapshot_stored_objects(snapshot);
    struct cache *cache = snapshot_store_cache(snapshot);
    int directory = cache_folder(cache), r = 0;

    detach_from_caller(socket, directory, cache_protect(cache, objects, true));
    for (size_t i = 0; i < pin->used.count; i++) {
        for (size_t k = 0; r == 0 && k < pin->used.packs[i].count; k++)
            r = lock_file(directory, sha256_to_hex(&objects->packs[i].digest).text,
                          pin->used.packs[i].ranges[k]);
    }
    *ret_directory = directory;
    return r;
}

static int keep_files_locked(int socket, void *context)
{
    const struct pin *pin = context;
    const struct snapshot_objects *objects = snapshot_stored_objects(pin->snapshot);
    CLEANUP(free_ptr)
    char *manifest =
        text_copy(objects ? sha256_to_hex(&objects->manifest.digest).text : SNAPSHOT_MANIFEST);
    int directory = -1;
    int r = objects ? lock_cached_objects(socket, pin, &directory)
                    : lock_stored_files(socket, pin->snapshot, &directory);
    uint64_t start;

    if (ipc_send(socket, &r, sizeof r, NULL, 0) < 0 || r < 0)
        return 1;
    start = clock_now_usec();
    while (clock_seconds_since(start) < pin->seconds &&
           faccessat(directory, manifest, F_OK, 0) == 0)
        clock_sleep_msec(1000);
    return 0;
}

static uint64_t count_pinned_bytes(const struct pin *pin)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < pin->used.count; i++) {
        const struct range_set *set = &pin->used.packs[i];

        for (size_t k = 0; k < set->count; k++)
            bytes += set->ranges[k].end - set->ranges[k].start;
    }
    return pin->used.packs ? bytes : snapshot_bytes(pin->snapshot);
}

static int check_lock_limit(const struct pin *pin, unsigned percent, struct error *error)
{
    const struct snapshot *snapshot = pin->snapshot;
    uint64_t limit = memory_statistic("MemTotal") / 100 * percent;
    uint64_t locked = memory_statistic("Mlocked"), left = limit > locked ? limit - locked : 0;
    CLEANUP(free_ptr) char *needed = text_bytes(count_pinned_bytes(pin));
    CLEANUP(free_ptr) char *permitted = text_bytes(left);

    if (count_pinned_bytes(pin) <= left)
        return 0;
    return error_set(error, "prefetch-pin", ENOMEM, "%s@%s has %s, and %s more may be locked",
                     snapshot_id(snapshot), snapshot_version(snapshot), needed, permitted);
}

int snapshot_pin(const struct snapshot *snapshot, unsigned seconds, unsigned percent,
                 struct error *error)
{
    CLEANUP(leaf_abandon) struct leaf leaf = LEAF_INIT;
    CLEANUP(used_ranges_done) struct used_ranges used = {0};
    const struct blobs *blobs = snapshot_blobs(snapshot);
    struct pin pin;
    int result = -ECHILD, r;

    if (blobs->remote && (!blobs->table || cache_folder(snapshot_store_cache(snapshot)) < 0))
        return error_set(error, "prefetch-pin", 0, "The files of %s are not on this machine",
                         snapshot_path(snapshot));
    if (blobs->remote && used_ranges_find(blobs, GAP_BYTES, &used) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Too many chunks in a snapshot");
    pin = (struct pin){snapshot, seconds, used};
    r = check_lock_limit(&pin, percent, error);
    if (r == 0)
        r = leaf_start(keep_files_locked, &pin, LEAF_OUTLIVES_PARENT, &leaf, error);
    while (r == 0 &&
           ipc_receive(leaf.socket, &result, sizeof result, NULL, 0, CHECK_MSEC) == -EAGAIN)
        r = interrupt_check(error);
    if (r < 0)
        return r;
    if (result == -ECHILD)
        return error_set(error, "prefetch-pin", 0,
                         "The process that locks %s@%s was killed, probably at a memory limit",
                         snapshot_id(snapshot), snapshot_version(snapshot));
    if (result < 0)
        return error_set(error, "prefetch-pin", result, "Can't lock %s@%s in memory",
                         snapshot_id(snapshot), snapshot_version(snapshot));
    leaf.pid = -1; /* it continues */
    return 0;
}
