/* SPDX-License-Identifier: Apache-2.0 */
/* The control directory ($SNAPSHOT_CONTROL_DIR), in which an agent reports the result of a restore.
 * Other containers of the pod can write there as well. So only regular files are read: a FIFO, for
 * example, would block this process forever. */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

#include "programs/entrypoint/stale.h"

struct control {
    const char *directory; /* NULL: not set */
    /* "restore-complete" and "restore-failed" from before the start of this container */
    struct stale complete, failed;
};

/* For a probe. */
struct control control_find(void);

/* For the first process. Also removes what an earlier container has left about its own state. */
struct control control_open(void);

/* Whether a sentinel exists. */
bool control_has(const struct control *control, const char *name);

/* Creates an empty sentinel, unless it exists. */
void control_create(const struct control *control, const char *name);

/* Returns whether the sentinel existed. */
bool control_remove(const struct control *control, const char *name);

/* Returns a descriptor. Until it is closed, no agent begins to work for this container.
 * -EWOULDBLOCK: one works for it now. Other errors: none ever has. */
int control_exclude_agents(const struct control *control);

/* Whether an agent works for this container now. */
bool control_agent_is_working(const struct control *control);

/* How long to wait for an agent that is on its way, by the operator's notice. 0: no notice. */
int control_agent_wait_seconds(void);

/* Whether a restore has changed files of this container, and was neither completed nor undone. */
bool control_has_leftovers(const struct control *control);

/* Leaves the reason of a cold start for an agent that comes later. */
void control_record_cold_start(const struct control *control, const char *reason);

/* Accepts an agent's request to start the command as a source. Returns its variables, as lines
 * NAME=VALUE, or NULL without a request. The caller frees the text. */
char *control_accept_source(const struct control *control);

/* Records that the program is unfit while no agent works. Returns for how many seconds. */
double control_record_abandoned(const struct control *control);
void control_forget_abandoned(const struct control *control);

/* Lets all later containers of the pod start cold at once. */
void control_give_up(const struct control *control, const char *reason);

/* Records whether the restored program has crashed soon after its restore. Returns whether it did
 * so in the previous container, too. */
bool control_record_crash(const struct control *control, bool crashed);

/* Returns the reason in the file "restore-failed" as one line, or NULL if there is no new one. The
 * default directory is /snapshot-control. The caller frees the text. */
char *control_failure(const struct control *control);

/* Returns the N of the line "pid=N" in the file "restore-complete", or 0. */
pid_t control_restored(const struct control *control);
pid_t control_parse_pid(const char *text);
