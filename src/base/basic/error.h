/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Errors. A function that can fail returns 0 or a negative errno and fills an optional `struct
 * error`: a stable code, for which the catalogue (base/basic/catalogue.h) explains the cause and
 * the remedy, and a message to which every caller may add context. On success the function leaves
 * the error unchanged.
 */
#pragma once

#include <stdbool.h>

struct error {
    const char *code; /* static string, e.g. "criu-missing"; NULL when nothing failed */
    int number;       /* errno of the cause, positive; 0 when no system call failed */
    char *message;    /* owned; outermost context first */
};

#define ERROR_INIT ((struct error){0})

/*
 * Records a failure and replaces an error that was recorded before. `code` is a static string.
 * `number` is an errno of either sign, or 0. `error` may be NULL. Returns -|number|, or -EIO when
 * `number` is 0; callers write `return error_set(...)`.
 *
 * The text of an errno from a failed call is appended to the message. A constant such as EINVAL is
 * only the result that the caller has chosen, and the message has to give the reason. The exception
 * is ENOMEM.
 */
#define error_set(error, code, number, ...) \
    error_record(error, code, number,       \
                 __builtin_choose_expr(__builtin_constant_p(number), true, false), __VA_ARGS__)

/* For error_set(). __builtin_choose_expr makes `chosen` independent of the optimizer. */
int error_record(struct error *error, const char *code, int number, bool chosen, const char *format,
                 ...) __attribute__((format(printf, 5, 6)));

/* Prefixes the message with "context: " if an error is recorded. Returns `result` unchanged. */
int error_wrap(struct error *error, int result, const char *format, ...)
    __attribute__((format(printf, 3, 4)));

/* Moves an error from `from` to `to`. If `to` is NULL, the error is discarded. */
void error_move(struct error *to, struct error *from);

/* Whether the recorded error has this code. */
bool error_is(const struct error *error, const char *code);

/* Whether it has one of these codes. The list ends with NULL. */
bool error_is_one_of(const struct error *error, const char *const *codes);

/* Frees the message and makes the error empty again. NULL is allowed. */
void error_done(struct error *error);
