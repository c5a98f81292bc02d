/* SPDX-License-Identifier: Apache-2.0 */
/* What the failure of a capture means. */
#include "basic/cleanup.h"
#include "basic/clock.h"
#include "basic/text.h"
#include "capture/steps.h"
#include "proc/ending.h"

enum { SHORT_LIFE_MSEC = 100 };

int capture_explain_failure(const struct capture_source *source, int result, struct error *error)
{
    CLEANUP(free_ptr) char *before = NULL;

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

bool capture_failure_is_transient(const struct capture *capture, const struct error *error)
{
    /* Returning the GPU memory to the source can fail although the snapshot is published. Another
     * attempt would then create a second snapshot. */
    if (snapshot_writer_is_published(capture->snapshot.writer))
        return false;
    return error_is(error, "cuda-thread-blocked") || error_is(error, "cuda-plugin-failed") ||
           error_is(error, "gpu-memory-changed") || error_is(error, "tcp-backlog") ||
           error_is(error, "tcp-busy") || error_is(error, "tcp-in-message") ||
           error_is(error, "unix-backlog-data") || error_is(error, "unix-backlog-closed") ||
           error_is(error, "group-connection") || error_is(error, "terminal-changed") ||
           error_is(error, "proc-file") || error_is(error, "proc-file-restricted") ||
           ((error_is(error, "nvidia-without-cuda") || error_is(error, "shared-memory-space") ||
             error_is(error, "vfork-parent")) &&
            /* all members of a group have to decide alike */
            (capture->request->group || process_ends_soon(&capture->source.tree)));
}
