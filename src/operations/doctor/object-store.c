/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/doctor/object-store.h"

#include <inttypes.h>
#include <time.h>

#include "base/basic/clock.h"
#include "base/basic/interrupt.h"
#include "data/store/object.h"
#include "operations/doctor/machine.h"
#include "operations/doctor/probe.h"

enum { LATENCY_ROUNDS = 3, SKEW_SECONDS = 60 };

static const double slow_latency = 0.25;

static void probe_done(struct probe *probe)
{
    location_done(&probe->location);
    transfer_listing_done(&probe->tags);
}

/* Returns false if other requests are not worth trying. */
static bool examine_listing(struct probe *probe, const char *name)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (transfer_list_tags(probe->transfer, "", &probe->tags, &error) == 0) {
        findings_add(probe->findings, "store-list", FINDING_OK, "%s can be reached and listed",
                     name);
        return true;
    }
    probe_report(probe, "store-list", FINDING_FAILURE, "Could not list the store", &error);
    return error_is(&error, "store-denied");
}

/* The best of a few requests for a tag that does not exist, on a connection that is open. */
static void examine_latency(struct probe *probe)
{
    double best = 0;

    for (unsigned round = 0; round < LATENCY_ROUNDS; round++) {
        CLEANUP(free_ptr) char *document = NULL;
        uint64_t start = clock_now_usec();
        double seconds;

        if (transfer_get_tag(probe->transfer, PROBE_PREFIX "none", &document, NULL) != -ENOENT)
            return;
        seconds = clock_seconds_since(start);
        if (round == 0 || seconds < best)
            best = seconds;
    }
    probe->speed.latency_seconds = best;
    findings_add(probe->findings, "store-latency",
                 best > slow_latency ? FINDING_WARNING : FINDING_OK, "An answer takes %.0f ms",
                 best * 1000);
}

static void examine_clock(struct probe *probe)
{
    int64_t skew = time(NULL) - transfer_date(probe->transfer);

    if (imaxabs(skew) <= SKEW_SECONDS)
        findings_add(probe->findings, "store-clock", FINDING_OK,
                     "The clocks of this machine and of the store agree");
    else
        findings_add(probe->findings, "store-clock", FINDING_WARNING,
                     "The clock of this machine is %jd s %s that of the store", imaxabs(skew),
                     skew > 0 ? "ahead of" : "behind");
}

static void examine_requests(struct probe *probe, const char *name)
{
    CLEANUP(error_done) struct error refusal = ERROR_INIT;
    size_t failures = findings_count(probe->findings, FINDING_FAILURE);
    bool listed, written;

    if (!examine_listing(probe, name))
        return;
    listed = findings_count(probe->findings, FINDING_FAILURE) == failures;
    examine_latency(probe);
    examine_clock(probe);
    if (interrupt_check(NULL) < 0)
        return;
    written = probe_writes(probe, &refusal);
    if ((written || listed) && probe_reads(probe) && refusal.code)
        findings_add(probe->findings, "store-read-only", FINDING_WARNING,
                     "Read-only access is enough to restore, but not for checkpoints: %s",
                     refusal.message);
    else if (refusal.code)
        probe_report(probe, "store-write", FINDING_FAILURE, "Could not write a tag", &refusal);
    if (written)
        probe_remove_sample(probe);
}

int object_store_examine(struct store *store, bool thorough, struct findings *findings,
                         struct object_store_speed *ret_speed, struct error *error)
{
    CLEANUP(probe_done)
    struct probe probe = {.store = store, .findings = findings, .thorough = thorough};
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    const struct cache *cache = store_cache(store);

    *ret_speed = probe.speed;
    if (location_parse(store_name(store), &probe.location, &failure) < 0 ||
        store_transfer(store, &probe.transfer, &failure) < 0) {
        findings_add(findings, failure.code, FINDING_FAILURE, "%s", failure.message);
        return 0;
    }
    examine_requests(&probe, store_name(store));
    if (cache)
        examine_cache(cache_directory(cache), cache_quota(cache), findings);
    else
        findings_add(findings, "cache-directory", FINDING_NOTE,
                     "There is no cache, so each restore reads all bytes from the store");
    *ret_speed = probe.speed;
    return interrupt_check(error);
}
