/* SPDX-License-Identifier: Apache-2.0 */
/* What a trace (trace.h) reports: the system calls that take a path or an address, and those that
 * decide what a relative path means. Its programs (trace.bpf.c) share this header. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum trace_action {
    TRACE_HARMLESS, /* it is not reported */
    TRACE_UNKNOWN,  /* no record can say what depends on it */
    TRACE_LOOK,
    TRACE_OPEN,
    TRACE_EXECUTE,
    TRACE_REPLACE, /* it makes a new file under that name, or truncates it */
    TRACE_MAKE_FOLDER,
    TRACE_LINK,
    TRACE_SYMLINK, /* its first path is the target */
    TRACE_REMOVE,
    TRACE_CHANGE_STATUS, /* which gives a file a new time, but leaves its contents */
    TRACE_CHANGE_DIRECTORY,
    TRACE_CHANGE_ROOT,
    TRACE_CHANGE_MOUNTS,
    TRACE_JOIN_NAMESPACE,
    TRACE_UNSHARE,
    TRACE_LIST,
    TRACE_DUPLICATE,
    TRACE_CONTROL, /* fcntl(2), which can duplicate, too */
    TRACE_BIND,
    TRACE_LISTEN,
    TRACE_CONNECT,
};

enum trace_links {
    TRACE_FOLLOWS,
    TRACE_STOPS,      /* at a link that is the last part of the path */
    TRACE_AT_FLAGS,   /* its flags may have AT_SYMLINK_NOFOLLOW */
    TRACE_LINK_FLAGS, /* or lack AT_SYMLINK_FOLLOW */
    TRACE_OPEN_FLAGS, /* or have O_NOFOLLOW */
    TRACE_OPEN_HOW,   /* the same in memory; the event has them in the place of their address */
};

/* Arguments are counted from 1, and 0 stands for a missing one. Without a path, or with an empty
 * one, the call is about the descriptor `directory`. */
struct traced_call {
    uint8_t action; /* enum trace_action */
    uint8_t links;  /* enum trace_links */
    uint8_t directory, path, flags;
    uint8_t new_directory, new_path; /* of a rename or a link, which replaces that */
};

/* By their numbers, up to Linux 7.2. Later calls are TRACE_UNKNOWN. */
enum { TRACED_CALLS = 472 };

extern const struct traced_call traced_calls[TRACED_CALLS];

/* In place of the number of a system call. */
enum {
    TRACE_NEW_TASK = -1, /* arguments: the new thread, and the flags of clone(2) */
    /* A program has begun. The second event has its first argument, which for a script is the
     * interpreter. */
    TRACE_EXECUTED = -2,
    TRACE_32_BITS = -3, /* a call of a 32-bit program, whose numbers are others */
};

enum { TRACE_ARGUMENTS = 5 };

/* If there is a path, it follows the event and ends with a zero byte. For bind(2) and connect(2),
 * the address follows instead, in a struct sockaddr_storage that is filled up with zeros. */
struct trace_event {
    uint64_t task;      /* stands for a thread as long as that lives */
    uint64_t time_nsec; /* CLOCK_MONOTONIC */
    uint32_t thread;    /* its id on the machine */
    uint32_t process;   /* in the namespace of the first process; 0 in another one */
    int32_t number;
    uint16_t port;  /* the own one of a stream socket for IP, or 0 */
    bool is_second; /* a call with two paths has an event for each */
    bool is_stream : 1;
    bool is_local : 1;  /* both ends of the socket have the same address */
    bool is_unread : 1; /* the path or address is missing, because it was not in memory */
    uint64_t inode;     /* of what was opened, if that is a stored file or folder; else 0 */
    int64_t result;
    uint64_t arguments[TRACE_ARGUMENTS];
};

enum { TRACE_PIDS = 1 << 22 }; /* the kernel's PID_MAX_LIMIT */

/* The memory that the programs share with trace.c. */
struct trace_state {
    /* The first process, by its pid in its own namespace. The device is in the kernel's form. */
    uint64_t namespace_device, namespace_inode;
    uint32_t pid;
    bool has_lost_events;
    struct traced_call calls[TRACED_CALLS];
    uint64_t descendants[TRACE_PIDS / 64]; /* a bit for each pid of the machine */
};
