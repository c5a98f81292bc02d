/* SPDX-License-Identifier: Apache-2.0 */
/* Runs the actions of a recipe one after the other, with their members `optional`, `advice` and
 * `keep`. Private to src/operations/hooks. */
#pragma once

#include "base/basic/reporter.h"
#include "operations/hooks/options.h"

enum { KEPT_VALUES_MAXIMUM = 16, KEPT_TEXT_MAXIMUM = 1024 };

struct hook_sequence {
    struct hook_target target;
    const json_t *recipe;
    json_t *kept; /* texts from earlier answers, by their names; owned */
    struct reporter *reporter;
};

/* `recipe` may be NULL. The result borrows from all arguments. */
struct hook_sequence hook_sequence_new(const struct hooks_options *options, pid_t pid,
                                       const json_t *recipe, struct reporter *reporter);
void hook_sequence_done(struct hook_sequence *sequence);

/* Selects the key for the next actions: that of a method of `pause` if it has one of its own, else
 * that of the recipe. `method` may be NULL. */
void hook_sequence_use_key(struct hook_sequence *sequence, const json_t *method);

/* Runs an action, also if it is optional. `*ret_answer` is a new reference: its JSON, or else its
 * text as a string. `ret_answer` may be NULL. Errors: those of hook_action_run(). */
int hook_sequence_ask(struct hook_sequence *sequence, const json_t *action, json_t **ret_answer,
                      struct error *error);

/* Whether the operation itself has to end, whatever the workload has done. */
bool hook_error_is_interruption(const struct error *error);

/* Turns the failure of an optional action into a note, and empties `failure`. Returns `result` for
 * any other. */
int hook_sequence_excuse(const struct hook_sequence *sequence, const json_t *action, int result,
                         struct error *failure);

/* Runs the actions from index `first` on, until one fails that is not optional. */
int hook_sequence_run(struct hook_sequence *sequence, const json_t *actions, size_t first,
                      struct error *error);

/* Returns the value at a JSON pointer (RFC 6901), or NULL. Borrowed. */
json_t *hook_answer_at(json_t *answer, const char *pointer);

/* Returns a copy of `body`, in whose strings each $(NAME) is replaced if `kept` has that name. */
json_t *hook_body_fill(const json_t *body, const json_t *kept);

/* Whether the failure of this action is only worth a note. */
bool hook_failure_is_excused(const json_t *action, const struct error *failure);

/* Notes that no method of `pause` applies. `reason`: the failure of the first one, or NULL. */
void hook_sequence_note_unprepared(const struct hook_sequence *sequence, const char *reason);

/* As config_file_read(), but a file that can't be read is a note: the engine may have had another
 * one, or may not need it any more. `profile` and `reporter` may be NULL. */
json_t *hook_config_read(const json_t *profile, const struct hook_target *target,
                         struct reporter *reporter);
