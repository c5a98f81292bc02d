/* SPDX-License-Identifier: Apache-2.0 */
/* What the failure of a capture means. */
#include "base/basic/catalogue.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "data/pack/write/stream.h"
#include "data/store/store.h"
#include "operations/capture/steps.h"

enum { SHORT_LIFE_MSEC = 100 };

static void blame_slow_upload(const struct capture *capture, struct error *error)
{
    const struct shard_stream *stream = snapshot_writer_stream(capture->snapshot.writer);
    CLEANUP(free_ptr) char *before = text_copy(error->message);
    CLEANUP(free_ptr) char *sent = text_bytes(store_traffic(capture->request->store).sent);

    if (stream && *shard_stream_waits(stream) > 0)
        (void)error_set(error, "frozen-too-long", 0,
                        "%s, because it had to wait for the upload, which has sent only %s", before,
                        sent);
}

int capture_explain_failure(const struct capture *capture, int result, struct error *error)
{
    const struct capture_source *source = &capture->source;
    CLEANUP(error_done) struct error cause = ERROR_INIT;
    CLEANUP(free_ptr) char *before = NULL;
    int r = error_is(error, "helper-died")
                ? snapshot_writer_explain(capture->snapshot.writer, &cause)
                : 0;

    if (r < 0) {
        error_done(error);
        error_move(error, &cause);
        return r;
    }
    if (error_is(error, "frozen-too-long") && capture->snapshot.writer)
        blame_slow_upload(capture, error);
    if (source->tree.count == 0 || capture_source_runs(source) ||
        (!text_starts_with(error->code, "criu-") && !error_is(error, "process-gone")))
        return result;
    before = text_copy(error->message);
    return error_set(error, "workload-ended", 0, "Process %d ended while it was being saved (%s)",
                     (int)capture_source_main(source)->pid, before);
}

/* Whether a process of the tree ends within SHORT_LIFE_MSEC. */
static bool process_ends_soon(const struct process_tree *tree)
{
    for (unsigned waited = 0; waited < SHORT_LIFE_MSEC; waited += SHORT_LIFE_MSEC / 10) {
        for (size_t i = 0; i < tree->count; i++) {
            if (!process_runs(&tree->processes[i]))
                return true;
        }
        clock_sleep_msec(SHORT_LIFE_MSEC / 10);
    }
    return false;
}

bool capture_has_lost_bytes(const struct error *error)
{
    return error_is(error, "store-not-found") || error_is(error, "model-unreadable");
}

bool capture_may_repeat(const struct capture *capture, const struct error *error)
{
    const struct capture_series *series = capture->series;
    const bool by_probe = error_is(error, "tcp-busy") || error_is(error, "tcp-backlog");
    const bool by_ending = code_has(error->code, RETRY_IF_PROCESS_ENDS);

    /* A source that is awake again may have had traffic. */
    if (!(series->may_repeat || (series->may_repeat_for_probes && by_probe) ||
          (series->may_repeat_for_endings && by_ending)) ||
        source_hooks_wake_has_begun(series->hooks))
        return false;
    /* Returning the GPU memory to the source can fail although the snapshot is published. Another
     * attempt would then create a second snapshot. */
    if (snapshot_writer_is_published(capture->snapshot.writer))
        return false;
    if (code_has(error->code, RETRY_AT_ONCE))
        return true;
    if (capture_has_lost_bytes(error))
        return capture->frozen_at && !series->has_lost_bytes && !capture->request->group;
    /* All members of a group have to decide alike. */
    return by_ending && (capture->request->group || process_ends_soon(&capture->source.tree));
}
