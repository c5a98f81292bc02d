/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The hooks around a checkpoint (docs/reference/engines.md). Its source is warmed up, asked the
 * canary and prepared. From then on it is woken in every case, also if this process is killed.
 */
#pragma once

#include <sys/types.h>

#include "base/basic/cleanup.h"
#include "host/workload/phases.h"
#include "operations/hooks/options.h"

struct source_hooks;

/* Whether the options name an engine or a profile. */
bool hooks_are_chosen(const struct hooks_options *options);

/* Finds the profile of the workload with this first process, as profile_find() does. The target
 * has the engine's configuration file, and borrows from the options and the profile. */
int hooks_find_profile(const struct hooks_options *options, pid_t pid,
                       struct hook_target *ret_target, json_t **ret_profile, struct error *error);

/* Applies only the rules of that profile, for a checkpoint without hooks. "engine-unsupported" */
int hooks_check_engine(const struct hooks_options *options, pid_t pid, struct error *error);

/* Tries the first action of `ready` in a recipe (profile_recipe()) once. True without one. */
bool source_hooks_try_ready(const struct hooks_options *options, pid_t pid, const json_t *recipe);

/* `pid` is as in struct hook_target. `lock` is an open file that keeps other checkpoints away.
 * Everything is borrowed. */
struct source_hooks *source_hooks_new(const struct hooks_options *options, pid_t pid, int lock,
                                      struct phases *phases);

/* The steps before a checkpoint, in this order. Errors: those of profile_find() and of
 * hook_action_run(), "engine-unsupported", "engine-crashed", "hook-secret" and "canary-failed". */
int source_hooks_await_ready(struct source_hooks *hooks, struct error *error);
int source_hooks_warm_up(struct source_hooks *hooks, struct error *error);
int source_hooks_ask_canary(struct source_hooks *hooks, struct error *error);
int source_hooks_prepare(struct source_hooks *hooks, struct error *error);

/* Whether source_hooks_prepare() has a method with which the source may free memory. */
bool source_hooks_may_pause(const struct source_hooks *hooks);

/* The member `hooks` of the manifest. NULL: no profile applies, or `hooks` is NULL. Borrowed. */
json_t *source_hooks_record(const struct source_hooks *hooks);

/* Lets a source that continues wake up while the snapshot is completed. `hooks` may be NULL. */
void source_hooks_begin_wake(struct source_hooks *hooks);

/* Whether that was called: then the source is not prepared any more. */
bool source_hooks_wake_has_begun(const struct source_hooks *hooks);

/* Waits until the source is awake. Errors: "source-asleep", "engine-crashed", "canary-differs";
 * "process-gone" if it has ended. */
int source_hooks_wake(struct source_hooks *hooks, struct error *error);

/* Without source_hooks_wake(), the source must have ended. `hooks` may be NULL. */
void source_hooks_free(struct source_hooks *hooks);

/* Wakes a source that a killed checkpoint may have left prepared, with the first method of its
 * profile whose routes it has. `pid` is as in struct hook_target. Calls no `on_stage`. Errors:
 * "source-asleep", and those of profile_find(). */
int source_hooks_recover(const struct hooks_options *options, pid_t pid, struct reporter *reporter,
                         struct error *error);
