/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/hooks/copy.h"

#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "operations/hooks/canary.h"
#include "operations/hooks/sequence.h"

static int wake_copy(struct hook_sequence *sequence, const json_t *actions, struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    int r = hook_sequence_run(sequence, actions, 0, &failure);

    if (r < 0 && !hook_error_is_interruption(&failure))
        return error_set(error, "wake-failed", 0, "The restored program did not wake up: %s",
                         failure.message);
    if (r < 0)
        error_move(error, &failure);
    return r;
}

static int ask_copy(struct hook_sequence *sequence, const struct hooks_record *record,
                    unsigned rank, struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    const json_t *canary = json_object_get(record->recipe, "canary");
    json_auto_t *request = canary_request_new(canary, record->ranks, rank), *answer = NULL;
    int r = hook_sequence_ask(sequence, request, &answer, &failure);

    if (r == 0) {
        r = canary_compare(canary, record->expected, answer, error);
        return r < 0 ? error_wrap(error, r, "The restored program is not like the saved one") : 0;
    }
    if (!hook_error_is_interruption(&failure))
        return error_set(error, "canary-silent", 0,
                         "The restored program failed its test request: %s", failure.message);
    error_move(error, &failure);
    return r;
}

int copy_hooks_run(const struct hooks_record *record, const struct hooks_options *options,
                   pid_t pid, struct phases *phases, struct error *error)
{
    CLEANUP(hook_sequence_done)
    struct hook_sequence sequence =
        hook_sequence_new(options, pid, record->recipe, phases->reporter);
    const json_t *wake = json_object_get(record->method, "wake");
    json_auto_t *config = hook_config_read(record->config, &sequence.target, phases->reporter);
    int r = fault_point("hooks-copy-runs", error);

    sequence.target.config = config;
    (void)json_object_update(sequence.kept, (json_t *)(uintptr_t)record->kept);
    if (r == 0 && json_array_size(wake) > 0) {
        phases_next(phases, "wake");
        hook_sequence_use_key(&sequence, record->method);
        r = wake_copy(&sequence, wake, error);
    }
    if (r == 0)
        r = fault_point("hooks-copy-awake", error);
    if (r < 0 || !record->expected || options->skip_canary)
        return r;
    phases_next(phases, "canary");
    hook_sequence_use_key(&sequence, NULL);
    for (unsigned rank = 0; r == 0 && rank < canary_rank_count(record->ranks); rank++)
        r = canary_name_rank(record->ranks, rank, ask_copy(&sequence, record, rank, error), error);
    return r;
}
