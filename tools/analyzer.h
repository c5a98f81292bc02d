/* SPDX-License-Identifier: Apache-2.0 */
/*
 * tools/tidy includes this before every file that clang-tidy analyses, except base/basic/error.c.
 *
 * The analyzer sees one source file at a time. So it assumes that errno may be 0 after a failure,
 * and that error_set() may return 0. It would then follow paths on which a function has failed and
 * its caller goes on, and report every result that is not set there. The macros below rule these
 * paths out.
 *
 * The analyzer of clang 14 can't negate a value of which it only knows a range. So errno is one of
 * two constants here: ENOENT, which the source often compares with, or EIO.
 */
#pragma once

#include <errno.h>

#include "../src/base/basic/error.h"

int errno_is_enoent(void);

static inline int *errno_after_failure(void)
{
    static int value;

    value = errno_is_enoent() ? ENOENT : EIO;
    return &value;
}

#undef errno
#define errno (*errno_after_failure())
#define error_record(...) ((void)(error_record)(__VA_ARGS__), -EIO)
#define error_wrap(error, result, ...) ((void)(error_wrap)(error, result, __VA_ARGS__), (result))
