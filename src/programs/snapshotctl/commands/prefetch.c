/* SPDX-License-Identifier: Apache-2.0 */
#include <jansson.h>
#include <stdio.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/snapshot/pin.h"
#include "data/snapshot/prefetch.h"
#include "data/store/store.h"
#include "host/workload/phases.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"

enum { PIN_PERCENT = 90 }; /* of the machine's memory may be locked */

int command_prefetch(const struct invocation *invocation, struct error *error)
{
    CLEANUP(free_store) struct store *store = NULL;
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    CLEANUP(free_ptr) char *bytes = NULL, *time = NULL;
    const struct progress progress = phases_progress(invocation->reporter);
    unsigned pin_seconds = option_whole_seconds(invocation, "pin");
    uint64_t start = clock_now_usec();
    double seconds;
    int r = invocation_open_snapshot(invocation, SNAPSHOT_PREFETCH, &store, &snapshot, error);

    if (r < 0)
        return r;
    reporter_phase_begin(invocation->reporter, "read");
    r = snapshot_prefetch(snapshot, false, &progress, error);
    if (r == 0 && pin_seconds > 0)
        r = snapshot_pin(snapshot, pin_seconds, PIN_PERCENT, error);
    seconds = clock_seconds_since(start);
    reporter_phase_end(invocation->reporter, seconds);
    if (r < 0)
        return r;
    if (invocation->json) {
        print_json_object(stdout,
                          json_build("{s:s, s:s, s:I, s:f, s:o*}", "id", snapshot_id(snapshot),
                                     "version", snapshot_version(snapshot), "bytes",
                                     (json_int_t)snapshot_bytes(snapshot), "seconds", seconds,
                                     "traffic", json_traffic(store)));
        return 0;
    }
    bytes = text_bytes(snapshot_bytes(snapshot));
    time = text_duration(seconds);
    (void)printf("%s@%s is in %s: %s read in %s\n", snapshot_id(snapshot),
                 snapshot_version(snapshot), store_cache(store) ? "the cache" : "memory", bytes,
                 time);
    return 0;
}
