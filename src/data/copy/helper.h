/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Runs a function in a leaf process (base/basic/leaf.h), where it may use threads. Progress and
 * errors are passed to the caller as if the function ran in its process. Other results have to be
 * written to shared memory (helper_memory()) or to files. The leaf is killed when the calling
 * process ends.
 */
#pragma once

#include <stdatomic.h>
#include <stddef.h>

#include "base/basic/error.h"
#include "data/copy/progress.h"

struct helper;

typedef int (*helper_work)(void *context, const struct progress *progress, struct error *error);

enum helper_progress {
    HELPER_IS_SILENT,
    HELPER_REPORTS, /* sends its progress, for helper_poll() */
};

/* Starts the leaf process. */
int helper_start(helper_work work, void *context, enum helper_progress progress,
                 struct helper **ret_helper, struct error *error);

/* Lets helper_await() and helper_finish() give up when the work reports no progress for `seconds`
 * (0: never). They kill the process then, and fail with "helper-hung". `name` begins the message,
 * and must be a constant. */
void helper_require_progress(struct helper *helper, const char *name, unsigned seconds);

/* Time in which `counter` grows does not count then: the work waits for something else. */
void helper_excuse_waits(struct helper *helper, const atomic_uint_least64_t *counter);

/* Processes the messages that have arrived, without blocking. Returns 1 when the work has ended and
 * helper_finish() should be called, else 0. */
int helper_poll(struct helper *helper, const struct progress *progress);

/* Waits until `fd` is readable or the work has ended. Errors: "interrupted", "helper-hung". */
int helper_await(struct helper *helper, int fd, const struct progress *progress,
                 struct error *error);

/* Waits for the end of the work, and returns its result and its error. The process may still
 * release its memory, which takes a while with a GPU; helper_free() waits for that. "interrupted":
 * a signal was recorded (base/basic/interrupt.h), and the process was killed. "helper-died": it
 * ended without a result. */
int helper_finish(struct helper *helper, const struct progress *progress, struct error *error);

/* Frees the helper. Waits for its process if the work has ended, or else kills it. `helper` may be
 * NULL. */
void helper_free(struct helper *helper);

/* Runs a function from start to end. */
int helper_run(helper_work work, void *context, const struct progress *progress,
               struct error *error);

/* The same for a function that waits for a disk, as fsync(2) does. After an interruption this
 * returns even if the disk hangs (leaf_abandon()). The function has no descriptor but `directory`;
 * with -1, this is helper_run(). */
int helper_run_on_disk(helper_work work, void *context, int directory,
                       const struct progress *progress, struct error *error);

/* Allocates zeroed memory that is shared with processes started later. NULL: memory is
 * exhausted. */
void *helper_memory(size_t size);
void helper_memory_free(void *memory, size_t size);
