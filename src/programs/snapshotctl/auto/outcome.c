/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/outcome.h"

#include <ctype.h>
#include <inttypes.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/catalogue.h"
#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "programs/snapshotctl/output.h"

enum { OUTCOME_MAXIMUM = 512 << 10, REASON_BYTES = 120, PATH_BYTES = 20 };

/* A user who learned of one file at each start would need as many starts. */
enum { FILES_BYTES = 640 };

/* Messages may have several lines, and texts of the workload. */
static void append_flat(struct buffer *line, const char *text)
{
    CLEANUP(free_ptr) char *flat = text_copy(text), *safe = NULL;

    for (char *end = flat; (end = strchr(end, '\n'));)
        *end = ' ';
    safe = text_safe(flat);
    (void)buffer_printf(line, "%s", safe);
}

/* Returns the length of the first words of `text` that fit into `room`, at least one. A path counts
 * as a short word, so that it stays whole: a later start with --verbose may no longer name it. */
static size_t measure_beginning(const char *text, size_t room)
{
    size_t length = strcspn(text, " ");

    for (const char *word = text;; word = text + length + 1) {
        const size_t size = strcspn(word, " ");
        const size_t cost = 1 + (memchr(word, '/', size) ? MIN(size, PATH_BYTES) : size);

        if (cost > room)
            return length;
        room -= cost;
        length = (size_t)(word - text) + size;
        if (!text[length])
            return length;
    }
}

/* Returns the first sentence, which says what has happened. Later ones have details, and advice for
 * other commands. A long one loses its outer contexts if that is enough, and otherwise its end. */
static char *shorten_message(const char *message, size_t room)
{
    CLEANUP(free_ptr) char *sentence = text_format("%.*s", (int)strcspn(message, "\n"), message);
    char *stop = strstr(sentence, ". ");

    if (stop)
        *stop = 0;
    for (const char *cause = sentence, *end;; cause = end + 2) {
        if ((cause == sentence || isupper((unsigned char)*cause)) &&
            !cause[measure_beginning(cause, room)])
            return text_copy(cause);
        end = strstr(cause, ": ");
        /* What follows a bracket is no message of its own, but may be a quoted answer. */
        if (!end || cause + strcspn(cause, "({<") < end)
            return text_format("%.*s ...", (int)measure_beginning(sentence, room), sentence);
    }
}

/* `room`: for the message; 0: all of it. */
static void append_reason(struct buffer *line, const char *label, const char *code,
                          const char *message, size_t room)
{
    CLEANUP(free_ptr) char *suffix = text_format(" [%s]", code);
    const size_t least = text_equal(code, "file-changed") ? FILES_BYTES : 0;
    CLEANUP(free_ptr)
    char *text = room ? shorten_message(message, MAX(room, least)) : text_copy(message);

    (void)buffer_printf(line, ". %s: ", label);
    append_flat(line, text);
    if (!text_ends_with(text, suffix))
        (void)buffer_printf(line, "%s", suffix);
}

static void append_hint(struct buffer *line, const char *code)
{
    const struct catalogue_entry *entry = catalogue_find(code);

    if (!entry || !entry->hint)
        (void)buffer_printf(line, ". See `snapshotctl explain %s`", code);
    else if (*entry->hint)
        (void)buffer_printf(line, ". %s", entry->hint);
}

/* What helps depends on the files, so the last sentence of the message has it. */
static void append_advice(struct buffer *line, const char *message)
{
    const char *advice = "";

    for (const char *stop = message; (stop = strstr(stop, ". ")); stop++)
        advice = stop;
    append_flat(line, advice);
}

/* Of two reasons, the user has to act on that of the save. */
static void append_unsaved(struct buffer *line, const struct auto_outcome *outcome,
                           const char *state, size_t room)
{
    static const char *const implied[] = {"snapshot-missing", "auto-backoff", NULL};
    const struct error *first = &outcome->not_restored, *second = &outcome->not_saved;
    const struct error *last = second->code ? second : first;
    const bool pauses = error_is(second, "auto-backoff");
    const bool repeats = pauses && *outcome->earlier->code;
    const char *code = repeats ? outcome->earlier->code : last->code;

    if (second->code && room == 0)
        append_reason(line, "Not restored", first->code, first->message, room);
    else if (second->code && !error_is(first, code) && !error_is_one_of(first, implied))
        (void)buffer_printf(line, ". Not restored [%s]", first->code);
    append_reason(line, second->code ? "Not saved" : "Not restored", code,
                  repeats ? outcome->earlier->message : last->message, room);
    if (outcome->was_restarted)
        (void)buffer_printf(line, ". The program was started again");
    if (repeats)
        (void)buffer_printf(
            line, ". %s, unless you remove %s%s/.auto [auto-backoff]", second->message,
            text_equal(code, "auto-copies-ended") ? "the snapshot and " : "", state);
    else if (outcome->blames_unit)
        (void)buffer_printf(line, ". See \"A hardened unit\" in docs/guides/services.md");
    else if (error_is(second, "file-changed"))
        append_advice(line, room ? second->message : "");
    else
        append_hint(line, code);
}

static void append_cold_start(struct buffer *line, const struct auto_outcome *outcome,
                              const char *state, bool verbose)
{
    CLEANUP(free_ptr) char *time = text_duration(outcome->seconds);
    CLEANUP(free_ptr) char *size = text_bytes(outcome->bytes);
    /* All options of a unit have to be named. */
    const size_t room = verbose ? 0 : outcome->blames_unit ? SIZE_MAX : REASON_BYTES;

    (void)buffer_printf(line, "started cold %s %s", outcome->includes_load ? "in" : "after", time);
    if (outcome->version == 0) {
        append_unsaved(line, outcome, state, room);
        return;
    }
    (void)buffer_printf(line, ", and saved %s@%" PRIu64 " (%s)", outcome->id, outcome->version,
                        size);
    append_reason(line, "Not restored", outcome->not_restored.code, outcome->not_restored.message,
                  room);
    if (outcome->displaced > 0)
        (void)buffer_printf(line, ". Removed %u other snapshot%s to stay within $STASIS_CACHE_SIZE",
                            outcome->displaced, outcome->displaced == 1 ? "" : "s");
}

static void append_restore(struct buffer *line, const struct auto_outcome *outcome)
{
    CLEANUP(free_ptr) char *time = text_duration(outcome->seconds);

    (void)buffer_printf(line, "restored %s@%" PRIu64 " in %s", outcome->id, outcome->version, time);
    if (outcome->age)
        (void)buffer_printf(line, ", %s", outcome->age);
    if (outcome->cold_seconds > 0)
        (void)buffer_printf(line, ". Its cold start took %u s", outcome->cold_seconds);
    if (outcome->services)
        (void)buffer_printf(line, ". %s", outcome->services);
}

/* A note ends with its code in brackets. Most are about a snapshot. */
static void append_note_codes(struct buffer *line, const struct auto_outcome *outcome)
{
    json_auto_t *codes = json_array();

    for (size_t i = 0; i < json_array_size(outcome->notes); i++) {
        const char *note = json_string_value(json_array_get(outcome->notes, i));
        const char *open = strrchr(note, '[');
        CLEANUP(free_ptr)
        char *code = open && text_ends_with(note, "]")
                         ? text_format("%.*s", (int)strlen(open) - 2, open + 1)
                         : NULL;
        const struct catalogue_entry *entry = code ? catalogue_find(code) : NULL;

        if (!entry || text_equal(entry->hint, ""))
            continue;
        /* These are of no use without their text. */
        if (text_equal(code, "store-variables") ||
            (text_equal(code, "source-not-ready") && outcome->version > 0) ||
            (text_equal(code, "randomness-shared") && !outcome->not_restored.code)) {
            (void)buffer_printf(line, ". ");
            append_flat(line, note);
        } else if (outcome->version > 0) {
            (void)json_array_append_once(codes, json_string(code));
        }
    }
    for (size_t i = 0; i < json_array_size(codes); i++) {
        (void)buffer_printf(line, i == 0 ? ". Notes (--verbose): " : ", ");
        append_flat(line, json_string_value(json_array_get(codes, i)));
    }
}

char *auto_outcome_format(const struct auto_outcome *outcome, const char *state, bool verbose)
{
    struct buffer line = BUFFER_INIT(OUTCOME_MAXIMUM);

    (void)buffer_printf(&line, "snapshotctl: ");
    if (outcome->not_restored.code)
        append_cold_start(&line, outcome, state, verbose);
    else
        append_restore(&line, outcome);
    if (!verbose)
        append_note_codes(&line, outcome);
    for (size_t i = 0; verbose && i < json_array_size(outcome->notes); i++) {
        (void)buffer_printf(&line, "\nnote: ");
        append_flat(&line, json_string_value(json_array_get(outcome->notes, i)));
    }
    return line.data ? line.data : text_copy("");
}

char *auto_outcome_format_wait(const char *action, uint16_t port, const struct error *reason)
{
    struct buffer line = BUFFER_INIT(OUTCOME_MAXIMUM);

    (void)buffer_printf(&line, "snapshotctl: waiting for ");
    append_flat(&line, *action ? action : "the program");
    if (port > 0)
        (void)buffer_printf(&line, " on port %u", port);
    append_reason(&line, "Not ready", reason->code, reason->message, REASON_BYTES);
    append_hint(&line, reason->code);
    return line.data ? line.data : text_copy("");
}

void auto_outcome_done(struct auto_outcome *outcome)
{
    error_done(&outcome->not_restored);
    error_done(&outcome->not_saved);
    free(outcome->age);
    free(outcome->services);
    json_decref(outcome->notes);
}
