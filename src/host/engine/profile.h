/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Profiles: what Stasis knows about an inference engine, as data (docs/reference/engines.md). A
 * profile has the routes of the engine, the variables that it needs, and where its port, key and
 * model are.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "host/action/action.h"

#define ENGINE_AUTO "auto"
#define ENGINE_NONE "none"

enum { RANKS_MAXIMUM = 1024 };

/* What the user has asked for. Both are borrowed. */
struct engine_choice {
    const char *name;      /* of a profile, ENGINE_AUTO or ENGINE_NONE; NULL: none */
    const json_t *profile; /* the user's own, whose members replace those of the named one, or of
                              the one that it `extends`; or NULL */
    bool finds_workers;    /* without a name, ENGINE_AUTO applies to profiles with `needsJob` */
};

/* The names that a choice accepts. Ends with NULL. */
const char *const *engine_names(void);

/* The "commands" or the "images" that show which container of a pod has the engine: patterns for
 * command_line_find() or fnmatch(). A new reference. */
json_t *engine_patterns(const char *member);

/* Checks a choice without a workload. "engine-unknown", "profile-invalid", "hook-invalid" */
int engine_choice_check(const struct engine_choice *choice, struct error *error);

/* Finds the profile of a choice. `commands`: command lines in which ENGINE_AUTO looks for an
 * engine, as from hook_target_commands(). `*ret_profile` is a new reference, or NULL if no profile
 * applies. Errors: those of engine_choice_check(). */
int profile_find(const struct engine_choice *choice, const json_t *commands, json_t **ret_profile,
                 struct error *error);

const char *profile_name(const json_t *profile);

/* Whether it is that of a built-in engine that keeps no state in files, such as vLLM, or extends
 * one. It may be NULL. */
bool profile_is_of_stateless_engine(const json_t *profile);

/* Whether a copy would look for the very GPUs that its source has found. It may be NULL. */
bool profile_remembers_gpus(const json_t *profile);

/* Whether it is that of a worker that supports checkpoints itself, by the sentinels of
 * docs/reference/workload-contract.md, and has no routes for hooks. It may be NULL. */
bool profile_needs_job(const json_t *profile);

/* The variables with which the engine has to be started: an object of strings, or NULL. Borrowed.
 */
const json_t *profile_variables(const json_t *profile);

/* Returns the string that a workload has for a member such as "model", a new reference, or NULL. */
json_t *profile_setting(const json_t *profile, const struct hook_target *target,
                        const char *member);

/* The same for a member whose flags may be repeated and have several values: a new array. */
json_t *profile_values(const json_t *profile, const struct hook_target *target, const char *member);

/* Returns the arguments that follow the engine's command, with `config` of the target: a new
 * reference, or NULL. */
json_t *profile_arguments(const json_t *profile, const struct hook_target *target);

/* The last value of any of these flags in an engine's `arguments`, or NULL. The caller frees it. */
char *profile_flag_value(const struct hook_target *target, const json_t *arguments,
                         const json_t *flags);

/* The same as a whole number. Returns whether there is one. */
bool profile_flag_number(const struct hook_target *target, const json_t *arguments,
                         const json_t *flags, int *ret_number);

/* Returns {count, header, member} for an engine with several data-parallel ranks: a new reference,
 * or NULL. A request selects a rank by that header or that member of its body, if they exist. */
json_t *profile_ranks(const json_t *profile, const struct hook_target *target);

/* Applies a profile to a workload. `is_fresh`: it has had no traffic. Returns its recipe, a new
 * reference:
 *
 *   engine         the name of the profile
 *   port, socket   optional, as in struct hook_target
 *   apiKey         optional: where the key is, never the key
 *   model          optional: the path or name of the model
 *   ready, warmUp  arrays of actions
 *   pause          an array of {name, prepare, wake, wakeSource}, each with arrays of actions. The
 *                  first one whose routes the engine has is used. `wakeSource` defaults to `wake`.
 *                  A method may have its own `apiKey`. With `mirrored`, each action of `wake`
 *                  undoes one of `prepare`, in reverse order
 *   advice         optional: what adds the routes of `pause`, as a sentence
 *   canary         an array of {request, equal, near, tolerance}. The first one whose route the
 *                  engine has is used, and a snapshot has only that object. `request` is an action.
 *                  `equal` and `near` are JSON pointers into its answer: to values that must be the
 *                  same, and to numbers that may differ by `tolerance`
 *
 * All arrays are optional. */
json_t *profile_recipe(const json_t *profile, const struct hook_target *target, bool is_fresh);

/* Checks a recipe that comes from a snapshot. "profile-invalid", "hook-invalid" */
int recipe_check(const json_t *recipe, struct error *error);
