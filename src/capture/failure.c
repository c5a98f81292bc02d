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
    static const char *const passing[] = {"cuda-plugin-failed",
                                          "cuda-thread-blocked",
                                          "gpu-memory-changed",
                                          "group-connection",
                                          "proc-file",
                                          "proc-file-restricted",
                                          "tcp-backlog",
                                          "tcp-busy",
                                          "tcp-in-message",
                                          "terminal-changed",
                                          "tree-unsettled",
                                          "unix-backlog-closed",
                                          "unix-backlog-data",
                                          "unix-peer-outside",
                                          NULL};
    /* These are also seen in a process that is just starting or ending. */
    static const char *const of_short_processes[] = {"nvidia-without-cuda", "shared-memory-space",
                                                     "thread-leader-ended", "thread-private",
                                                     "vfork-parent",        NULL};

    /* Returning the GPU memory to the source can fail although the snapshot is published. Another
     * attempt would then create a second snapshot. */
    if (snapshot_writer_is_published(capture->snapshot.writer))
        return false;
    if (error_is_one_of(error, passing))
        return true;
    /* All members of a group have to decide alike. */
    return error_is_one_of(error, of_short_processes) &&
           (capture->request->group || process_ends_soon(&capture->source.tree));
}
