/* SPDX-License-Identifier: Apache-2.0 */
/* An order to read a snapshot before a pod needs it: from a volume into memory, or from an object
 * store into the cache of the node. */
#include <errno.h>
#include <sys/resource.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "base/proc/maps.h"
#include "base/protocol/vocabulary.h"
#include "data/cache/cache.h"
#include "data/snapshot/pin.h"
#include "data/snapshot/prefetch.h"
#include "data/snapshot/snapshot.h"
#include "data/store/store.h"
#include "kube/client/object.h"
#include "programs/agent/operations/operation.h"

enum { LOWEST_PRIORITY = 19 };

/* Pages of files are the first that the kernel takes back, so programs don't lose memory. But
 * reading much more than what is free displaces files that others use. */
static int check_memory(const struct operation *operation, const struct snapshot *snapshot,
                        struct error *error)
{
    unsigned percent = operation->settings->prefetch_percent;
    uint64_t available = memory_available(), limit = available / 100 * percent;
    CLEANUP(free_ptr) char *needed = text_bytes(snapshot_bytes(snapshot));
    CLEANUP(free_ptr) char *permitted = text_bytes(limit);

    if (snapshot_bytes(snapshot) <= limit)
        return 0;
    return error_set(error, "prefetch-memory", ENOMEM,
                     "%s@%s has %s, and may use %s (restore.prefetchMemoryPercent: %u)",
                     snapshot_id(snapshot), snapshot_version(snapshot), needed, permitted, percent);
}

/* A snapshot that does not fit is still in memory for now, so that is no failure. */
static void pin_snapshot(struct operation *operation, const struct snapshot *snapshot)
{
    const struct agent_settings *settings = operation->settings;
    CLEANUP(error_done) struct error error = ERROR_INIT;
    CLEANUP(free_ptr) char *text = NULL;

    if (snapshot_pin(snapshot, settings->prefetch_pin_sec, settings->prefetch_percent, &error) == 0)
        text = text_format("locked for %u s", settings->prefetch_pin_sec);
    else
        text = text_format("not locked: %s [%s]", error.message, error.code);
    (void)json_object_set_new(operation->result, "pin", json_string(text));
}

/* The restore of the pod checks the cache and mends it. Doing that twice would slow it down. */
static bool precedes_restore(const struct operation *operation)
{
    const char *value = kube_annotation(operation->pod, ANNOTATION_PREFETCH);

    return !value || text_equal(value, "true");
}

static int read_snapshot(struct operation *operation, const struct snapshot *snapshot,
                         struct error *error)
{
    uint64_t start = clock_now_usec();
    bool into_memory = store_directory(operation->store) != NULL;
    int r = into_memory ? check_memory(operation, snapshot, error) : 0;

    /* This also lowers the priority for I/O, which the kernel derives from the nice value. A
     * restore may wait for the bytes that a prefetch gets from an object store. */
    if (into_memory)
        (void)setpriority(PRIO_PROCESS, 0, LOWEST_PRIORITY);
    cache_spare_disk(snapshot_store_cache(snapshot));
    if (operation->caches_document)
        (void)snapshot_cache_document(snapshot);
    if (r == 0)
        r = snapshot_prefetch(snapshot, precedes_restore(operation), NULL, error);
    if (r < 0)
        return r;
    if (into_memory && operation->settings->prefetch_pin_sec > 0)
        pin_snapshot(operation, snapshot);
    (void)json_object_set_new(
        operation->result, "snapshot",
        json_sprintf("%s@%s", snapshot_id(snapshot), snapshot_version(snapshot)));
    (void)json_object_set_new(operation->result, "bytes",
                              json_integer((json_int_t)snapshot_bytes(snapshot)));
    (void)json_object_set_new(operation->result, "seconds", json_real(clock_seconds_since(start)));
    return 0;
}

int operation_prefetch(struct operation *operation, struct error *error)
{
    const struct order *order = operation->order;
    CLEANUP(free_ptr) char *reference = order_reference(order->id, order->version);
    struct snapshot *snapshot = NULL;
    int r;

    r = operation_check_prefetch(operation, error);
    if (r == 0)
        r = operation_open_store(operation, error);
    if (r == 0)
        r = snapshot_open(operation->store, reference, SNAPSHOT_PREFETCH, &snapshot, error);
    if (r == 0)
        r = read_snapshot(operation, snapshot, error);
    snapshot_free(snapshot);
    return r;
}
