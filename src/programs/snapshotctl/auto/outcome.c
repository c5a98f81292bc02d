/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/outcome.h"

#include <inttypes.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "programs/snapshotctl/output.h"

enum { OUTCOME_MAXIMUM = 512 << 10 };

/* Messages may have several lines, and texts of the workload. */
static void append_flat(struct buffer *line, const char *text)
{
    CLEANUP(free_ptr) char *flat = text_copy(text), *safe = NULL;

    for (char *end = flat; (end = strchr(end, '\n'));)
        *end = ' ';
    safe = text_safe(flat);
    (void)buffer_printf(line, "%s", safe);
}

static void append_reason(struct buffer *line, const char *label, const struct error *reason)
{
    CLEANUP(free_ptr) char *code = text_format(" [%s]", reason->code);

    (void)buffer_printf(line, ". %s: ", label);
    append_flat(line, reason->message);
    if (!text_ends_with(reason->message, code))
        (void)buffer_printf(line, "%s", code);
}

static void append_cold_start(struct buffer *line, const struct auto_outcome *outcome,
                              const char *time)
{
    CLEANUP(free_ptr) char *size = text_bytes(outcome->bytes);
    const bool has_one_reason = outcome->version == 0 && !outcome->not_saved.code;

    (void)buffer_printf(line, "started cold %s %s",
                        outcome->includes_load ? "in" : "with a delay of", time);
    if (outcome->version > 0)
        (void)buffer_printf(line, ", and saved %s@%" PRIu64 " (%s)", outcome->id, outcome->version,
                            size);
    append_reason(line, has_one_reason ? "Not restored or saved" : "Not restored",
                  &outcome->not_restored);
    if (outcome->not_saved.code)
        append_reason(line, "Not saved", &outcome->not_saved);
    if (outcome->displaced > 0)
        (void)buffer_printf(line, ". Removed %u other snapshot%s to stay within $STASIS_CACHE_SIZE",
                            outcome->displaced, outcome->displaced == 1 ? "" : "s");
}

/* A note ends with its code in brackets. Each start has those that are left out. */
static void append_note_codes(struct buffer *line, const struct auto_outcome *outcome)
{
    static const char *const usual[] = {"later-changes", "name-in-use", "pipe-outside", NULL};
    json_auto_t *codes = json_array();

    for (size_t i = 0; i < json_array_size(outcome->notes); i++) {
        const char *note = json_string_value(json_array_get(outcome->notes, i));
        const char *open = strrchr(note, '[');
        CLEANUP(free_ptr)
        char *code = open && text_ends_with(note, "]")
                         ? text_format("%.*s", (int)strlen(open) - 2, open + 1)
                         : NULL;

        if (!code || pattern_matches_any(code, usual))
            continue;
        /* These are of no use without the names in them. */
        if (text_equal(code, "store-variables") ||
            (text_equal(code, "randomness-shared") && !outcome->not_restored.code)) {
            (void)buffer_printf(line, ". ");
            append_flat(line, note);
        } else {
            (void)json_array_append_once(codes, json_string(code));
        }
    }
    for (size_t i = 0; i < json_array_size(codes); i++) {
        (void)buffer_printf(line, i == 0 ? ". Notes (--verbose): " : ", ");
        append_flat(line, json_string_value(json_array_get(codes, i)));
    }
}

char *auto_outcome_format(const struct auto_outcome *outcome, bool verbose)
{
    CLEANUP(free_ptr) char *time = text_duration(outcome->seconds);
    struct buffer line = BUFFER_INIT(OUTCOME_MAXIMUM);

    (void)buffer_printf(&line, "snapshotctl: ");
    if (outcome->not_restored.code)
        append_cold_start(&line, outcome, time);
    else
        (void)buffer_printf(&line, "restored %s@%" PRIu64 " in %s", outcome->id, outcome->version,
                            time);
    if (!outcome->not_restored.code && outcome->cold_seconds > 0)
        (void)buffer_printf(&line, ". Its cold start took %u s", outcome->cold_seconds);
    if (!verbose)
        append_note_codes(&line, outcome);
    for (size_t i = 0; verbose && i < json_array_size(outcome->notes); i++) {
        (void)buffer_printf(&line, "\nnote: ");
        append_flat(&line, json_string_value(json_array_get(outcome->notes, i)));
    }
    return line.data ? line.data : text_copy("");
}

void auto_outcome_done(struct auto_outcome *outcome)
{
    error_done(&outcome->not_restored);
    error_done(&outcome->not_saved);
    json_decref(outcome->notes);
}
