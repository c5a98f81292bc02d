/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One action of a hook: an HTTP request to the workload's own address, a command in the workload,
 * or a file. Actions come from profiles and from snapshots, so they are not trusted: none can do
 * more than the workload could itself. docs/reference/engines.md describes their members.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"

/* Learns of an action before each attempt. `last`: why the one before has failed, or empty.
 * `status`: of its answer if that was one of HTTP, or 0. */
typedef void hook_attempt_observer(void *context, const char *name, const struct error *last,
                                   int status);

/* The running workload that an action is for. Everything is borrowed. */
struct hook_target {
    pid_t pid; /* root of its process tree; in a container, of the restored tree if it has one */
    /* Arrays of strings, as the workload was started; NULL: those that its processes show now.
     * Programs that set their title overwrite these. */
    const json_t *arguments, *environment;
    const json_t *config;   /* further arguments, from a file that its engine reads; or NULL */
    unsigned port;          /* for requests that name none; 0: its only listening TCP port */
    const char *socket;     /* a unix socket, which those requests use instead; or NULL */
    const json_t *api_key;  /* where the key for its API is (hook_key_check); or NULL */
    struct reporter *waits; /* learns why an action is repeated for long; or NULL */
    hook_attempt_observer *on_attempt; /* or NULL */
    void *context;                     /* for that */
};

struct hook_answer {
    int status; /* of HTTP, or the exit status of a command */
    char *body; /* or the output of a command; at most 1 MiB; never NULL */
};

void hook_answer_done(struct hook_answer *answer);

/* Checks the members of an action, and names the wrong one. "hook-invalid" */
int hook_action_check(const json_t *action, struct error *error);

/* Checks a description of where a key is. Its members are optional. `flags` and `variables` name
 * settings whose value is the key, `fileFlags` and `fileVariables` those whose value is a file with
 * the key, and `files` such files. With a `separator`, the value is a list. "hook-invalid" */
int hook_key_check(const json_t *api_key, struct error *error);

/* Such as "POST /sleep", for messages. It has no header, body or argument. The caller frees it. */
char *hook_action_name(const json_t *action);

/* Runs an action, and repeats it until its deadline if it asks for that. An interruption ends it.
 * `ret_answer` may be NULL. Errors:
 *   "hook-missing"  the workload has no such route: 404, 405, 501, or as in `missing` and
 *                   `missingTexts`
 *   "hook-denied"   it wants a key, or another one
 *   "hook-address"  no socket of the workload listens at the port
 *   "hook-unsafe"   a command can't be limited to the rights of the workload
 *   "hook-failed"   with -ENOTRECOVERABLE, its status is one of `fatal`; with -EREMOTEIO, it is
 *                   another error of the server (5xx)
 *   "hook-timeout", "hook-invalid", "process-gone", "interrupted" */
int hook_action_run(const struct hook_target *target, const json_t *action,
                    struct hook_answer *ret_answer, struct error *error);

/* The value of the first of these flags ("--port 80", "--port=80") in the first of the target's
 * commands that has one, or in its `config`, or else of the first of these variables that is not
 * empty. Both are arrays of strings, or NULL. Returns NULL if the target has none of them. The
 * caller frees the text. */
char *hook_target_setting(const struct hook_target *target, const json_t *flags,
                          const json_t *variables);

/* The value of a variable in the last process that has it, or NULL: a script may have changed it
 * before it started the server. The caller frees the text. */
char *hook_target_last_variable(const struct hook_target *target, const char *name);

/* The arguments of the target, and then those of the other processes of its tree: an array of
 * arrays of strings. A new reference. */
json_t *hook_target_commands(const struct hook_target *target);

/* Reads a regular file of up to 1 MiB that an argument of the target names. It is opened with the
 * root, the directory and the rights of the process that has this argument. The caller frees the
 * text. Errors: "hook-denied", "hook-timeout", "hook-unsafe", "process-gone", "interrupted". */
int hook_target_read_file(const struct hook_target *target, const char *path, char **ret_text,
                          struct error *error);
