/* SPDX-License-Identifier: Apache-2.0 */
/* What a trace (trace.h) reports: the system calls that take a path, those that decide what a
 * relative path means, and fchown(2). */
#pragma once

#include <stddef.h>
#include <stdint.h>

enum trace_action {
    TRACE_LOOK,
    TRACE_OPEN,
    TRACE_REPLACE, /* it makes a new file under that name, or truncates it */
    TRACE_MAKE_FOLDER,
    TRACE_REMOVE,
    TRACE_CHANGE_DIRECTORY,
    TRACE_CHANGE_ROOT,
    TRACE_LIST,
    TRACE_CHANGE_OWNER, /* of an open file, which gives it a new time */
    TRACE_DUPLICATE,
    TRACE_CONTROL, /* fcntl(2), which can duplicate, too */
};

enum trace_links {
    TRACE_FOLLOWS,
    TRACE_STOPS,      /* at a link that is the last part of the path */
    TRACE_AT_FLAGS,   /* its flags may have AT_SYMLINK_NOFOLLOW */
    TRACE_OPEN_FLAGS, /* or O_NOFOLLOW */
};

/* Arguments are counted from 1, and 0 means that there is none. */
struct traced_call {
    long number;
    enum trace_action action;
    enum trace_links links;
    uint8_t directory, path, flags;
    uint8_t new_directory, new_path; /* of a rename, which replaces that */
};

extern const struct traced_call traced_calls[];
extern const size_t traced_call_count;

/* In place of the number of a system call. */
enum {
    TRACE_NEW_TASK = -1, /* arguments: the new task, and the flags of clone(2) */
    TRACE_EXECUTED = -2, /* one event for the file, and one for its interpreter */
};

enum { TRACE_ARGUMENTS = 5 };

struct trace_event {
    uint64_t task;      /* stands for a thread as long as that lives */
    uint64_t time_nsec; /* CLOCK_MONOTONIC */
    int32_t number;
    uint32_t is_second; /* a call with two paths has an event for each */
    int64_t result;
    uint64_t arguments[TRACE_ARGUMENTS];
    char path[]; /* ends with a zero byte; absent if there is none, or it could not be read */
};
