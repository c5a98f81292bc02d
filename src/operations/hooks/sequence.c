/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/hooks/sequence.h"

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "host/engine/config-file.h"

enum { FILLED_TEXT_MAXIMUM = 16 << 20 };

struct hook_sequence hook_sequence_new(const struct hooks_options *options, pid_t pid,
                                       const json_t *recipe, struct reporter *reporter)
{
    return (struct hook_sequence){
        .target = {.pid = pid,
                   .arguments = options->arguments,
                   .environment = options->environment,
                   .port = (unsigned)json_integer_value(json_object_get(recipe, "port")),
                   .socket = json_string_value(json_object_get(recipe, "socket")),
                   .api_key = json_object_get(recipe, "apiKey")},
        .recipe = recipe,
        .kept = json_object(),
        .reporter = reporter,
    };
}

void hook_sequence_done(struct hook_sequence *sequence)
{
    json_decref(STEAL_PTR(sequence->kept));
}

void hook_sequence_use_key(struct hook_sequence *sequence, const json_t *method)
{
    const json_t *own = json_object_get(method, "apiKey");

    sequence->target.api_key = own ? own : json_object_get(sequence->recipe, "apiKey");
}

/* `token`: one part of a pointer, which is unescaped in place. */
static json_t *child_of_value(json_t *value, char *token)
{
    uint64_t index;
    char *to = token;

    if (json_is_array(value))
        return text_to_uint64(token, &index) == 0 ? json_array_get(value, index) : NULL;
    for (const char *from = token; *from; from++) {
        if (from[0] == '~' && (from[1] == '0' || from[1] == '1'))
            *to++ = *++from == '0' ? '~' : '/';
        else
            *to++ = *from;
    }
    *to = 0;
    return json_object_get(value, token);
}

json_t *hook_answer_at(json_t *answer, const char *pointer)
{
    while (answer && *pointer == '/') {
        size_t length = strcspn(++pointer, "/");
        CLEANUP(free_ptr) char *token = text_format("%.*s", (int)length, pointer);

        answer = child_of_value(answer, token);
        pointer += length;
    }
    return *pointer ? NULL : answer;
}

static void fill_string(json_t *string, const json_t *kept)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(FILLED_TEXT_MAXIMUM);
    const char *rest = json_string_value(string), *start, *end;
    int r = 0;

    while (r == 0 && (start = strstr(rest, "$(")) && (end = strchr(start, ')'))) {
        CLEANUP(free_ptr) char *name = text_format("%.*s", (int)(end - start - 2), start + 2);
        const char *value = json_string_value(json_object_get(kept, name));

        r = buffer_printf(&text, "%.*s%s", (int)(start - rest), rest, value ? value : "$(");
        rest = value ? end + 1 : start + 2;
    }
    if (r == 0 && text.data && buffer_printf(&text, "%s", rest) == 0)
        (void)json_string_set(string, text.data);
}

/* The parser has limited the depth. NOLINTNEXTLINE(misc-no-recursion) */
static void fill_strings(json_t *value, const json_t *kept)
{
    const char *name;
    json_t *member;

    if (json_is_string(value))
        fill_string(value, kept);
    for (size_t i = 0; i < json_array_size(value); i++)
        fill_strings(json_array_get(value, i), kept);
    json_object_foreach(value, name, member) fill_strings(member, kept);
}

json_t *hook_body_fill(const json_t *body, const json_t *kept)
{
    json_t *copy = json_deep_copy(body);

    fill_strings(copy, kept);
    return copy;
}

static json_t *parse_answer(const char *body)
{
    CLEANUP(free_ptr) char *text = text_to_utf8(body);
    json_t *parsed = json_loads(text, JSON_DECODE_ANY, NULL);

    return parsed ? parsed : json_string(text);
}

static int keep_values(struct hook_sequence *sequence, json_t *action, json_t *answer,
                       struct error *error)
{
    CLEANUP(free_ptr) char *what = hook_action_name(action);
    const char *name;
    json_t *pointer;

    json_object_foreach(json_object_get(action, "keep"), name, pointer)
    {
        json_t *value = hook_answer_at(answer, json_string_value(pointer));

        if (!json_is_string(value) || json_string_length(value) > KEPT_TEXT_MAXIMUM)
            return error_set(error, "hook-failed", 0,
                             "The answer to %s has no text of up to %d bytes at %.100s", what,
                             KEPT_TEXT_MAXIMUM, json_string_value(pointer));
        if (!json_object_get(sequence->kept, name) &&
            json_object_size(sequence->kept) == KEPT_VALUES_MAXIMUM)
            return error_set(error, "hook-invalid", 0, "The hooks keep more than %d values",
                             KEPT_VALUES_MAXIMUM);
        (void)json_object_set(sequence->kept, name, value);
    }
    return 0;
}

int hook_sequence_ask(struct hook_sequence *sequence, const json_t *action, json_t **ret_answer,
                      struct error *error)
{
    CLEANUP(hook_answer_done) struct hook_answer answer = {0};
    json_auto_t *filled = json_deep_copy(action), *parsed = NULL;
    json_t *http = json_object_get(filled, "http"), *body = json_object_get(http, "body");
    int r;

    if (body)
        (void)json_object_set_new(http, "body", hook_body_fill(body, sequence->kept));
    r = hook_action_run(&sequence->target, filled, &answer, error);
    if (r < 0)
        return r;
    parsed = parse_answer(answer.body);
    r = keep_values(sequence, filled, parsed, error);
    if (r == 0 && ret_answer)
        *ret_answer = STEAL_PTR(parsed);
    return r;
}

bool hook_error_is_interruption(const struct error *error)
{
    return error_is(error, "interrupted") || error_is(error, "restore-timeout");
}

bool hook_failure_is_excused(const json_t *action, const struct error *failure)
{
    return json_is_true(json_object_get(action, "optional")) &&
           !hook_error_is_interruption(failure) && !error_is(failure, "process-gone");
}

int hook_sequence_excuse(const struct hook_sequence *sequence, const json_t *action, int result,
                         struct error *failure)
{
    /* Advice is for a request that does not suit the workload, and not for a broken workload. */
    const char *advice = result == -EREMOTEIO ? "" : json_member_text(action, "advice");

    if (result == 0 || !hook_failure_is_excused(action, failure))
        return result;
    reporter_notef(sequence->reporter, "%s%s%s [%s]", failure->message, *advice ? ". " : "", advice,
                   failure->code);
    error_done(failure);
    return 0;
}

void hook_sequence_note_unprepared(const struct hook_sequence *sequence, const char *reason)
{
    const char *advice = json_member_text(sequence->recipe, "advice");

    reporter_notef(sequence->reporter,
                   "The engine has no route that prepares it%s%s%s, so it is saved with all its "
                   "memory%s%s [prepare-missing]",
                   reason ? " (" : "", reason ? reason : "", reason ? ")" : "", *advice ? ". " : "",
                   advice);
}

json_t *hook_config_read(const json_t *profile, const struct hook_target *target,
                         struct reporter *reporter)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    json_t *config = NULL;

    if (config_file_read(profile, target, &config, &failure) < 0 &&
        !hook_error_is_interruption(&failure) && !error_is(&failure, "process-gone"))
        reporter_notef(reporter,
                       "Only the engine's flags count, not its configuration file: %s "
                       "[engine-config]",
                       failure.message);
    return config;
}

int hook_sequence_run(struct hook_sequence *sequence, const json_t *actions, size_t first,
                      struct error *error)
{
    struct error failure = ERROR_INIT;
    int r = 0;

    for (size_t i = first; r == 0 && i < json_array_size(actions); i++) {
        const json_t *action = json_array_get(actions, i);

        r = hook_sequence_ask(sequence, action, NULL, &failure);
        r = hook_sequence_excuse(sequence, action, r, &failure);
    }
    if (r < 0)
        error_move(error, &failure);
    return r;
}
