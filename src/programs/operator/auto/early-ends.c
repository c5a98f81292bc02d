/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/operator/auto/early-ends.h"

#define SECOND_USEC ((int64_t)1000000)

static bool has_present_copy(const struct auto_status *status, const struct auto_pod *pod)
{
    return auto_version_is_usable(&status->version) && pod->copy.version == status->version.number;
}

/* The status has only the time of the last end. So ends in the same second count as one. */
bool early_end_is_new(const struct auto_status *status, const struct auto_pod *pod)
{
    const struct auto_run *copy = &pod->copy;

    return has_present_copy(status, pod) && copy->failed && copy->ended_usec > status->ended_usec &&
           copy->ended_usec - copy->started_usec < AUTO_EARLY_SECONDS * SECOND_USEC;
}

/* A copy that began after the last early end shows whether they go on. */
static void note_sound_copy(struct auto_status *status, int64_t now_usec,
                            const struct auto_pod *pod)
{
    const struct auto_run *copy = &pod->copy;
    const int64_t seconds =
        ((copy->ended_usec ? copy->ended_usec : now_usec) - copy->started_usec) / SECOND_USEC;
    const bool is_stopped = !copy->failed && (copy->ended_usec || pod->killed_usec);

    if (has_present_copy(status, pod) && copy->started_usec >= status->ended_usec &&
        (is_stopped || seconds >= AUTO_EARLY_SECONDS))
        status->ends = auto_count_early_end(status->ends, false, seconds);
}

static const struct auto_pod *find_first_new_end(const struct auto_status *status,
                                                 const struct auto_pod *const *pods, size_t count)
{
    const struct auto_pod *first = NULL;

    for (size_t i = 0; i < count; i++) {
        const struct auto_pod *pod = pods[i];

        if (early_end_is_new(status, pod) &&
            (!first || pod->copy.ended_usec < first->copy.ended_usec))
            first = pod;
    }
    return first;
}

const struct auto_pod *early_ends_count(struct auto_status *status,
                                        const struct auto_pod *const *pods, size_t count,
                                        int64_t now_usec)
{
    for (size_t i = 0; i < count; i++)
        note_sound_copy(status, now_usec, pods[i]);
    for (const struct auto_pod *pod; (pod = find_first_new_end(status, pods, count));) {
        status->ends = auto_count_early_end(
            status->ends, true, (pod->copy.ended_usec - pod->copy.started_usec) / SECOND_USEC);
        status->ended_usec = pod->copy.ended_usec;
        if (status->ends >= AUTO_FAULTS)
            return pod;
    }
    return NULL;
}
