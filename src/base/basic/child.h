/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Child processes: starts them with a function or a program, waits for them, and reaps them. These
 * functions also work in static programs and after the process has entered other namespaces.
 */
#pragma once

#include <stddef.h>
#include <sys/types.h>

enum child_flag {
    /* The child gets SIGKILL when the thread that started it ends (prctl(2), PR_SET_PDEATHSIG). */
    CHILD_DIES_WITH_PARENT = 1 << 0,
    /* The child gets a session of its own (setsid(2)): signals of a terminal do not reach it. */
    CHILD_OWN_SESSION = 1 << 1,
};

enum { CHILD_WAIT_FOREVER = -1 };

/* Runs in the child. Its result becomes the exit status: 0, a positive number up to 255, or a
 * negative errno, which child_result() returns to the parent. */
typedef int child_function(void *context);

/*
 * Starts a child that runs `function(context)` and exits with its result. The child neither runs
 * atexit(3) handlers nor flushes stdio buffers. Returns its process id, or a negative errno.
 *
 * The child inherits all descriptors of this process. It blocks no signal. As after execve(2),
 * signals that this process handles have their default effect, and ignored signals stay ignored.
 */
pid_t child_start(unsigned flags, child_function *function, void *context);

/* A program for a child to execute. */
struct child_program {
    char *const *arguments; /* NULL-terminated; the first is the path, or a name to find in PATH */
    int output;             /* becomes standard output; -1: standard output stays unchanged */
    const int *inherited;   /* close-on-exec descriptors that the program inherits all the same */
    size_t inherited_count;
};

/* Executes the program in the calling process, which has to be a child. Returns only on failure,
 * with a negative errno. */
int child_execute(const struct child_program *program);

/* Waits up to `timeout_msec` (or CHILD_WAIT_FOREVER) for a child to end, and reaps it. On success
 * `ret_status` (may be NULL) is the status of waitpid(2). -ETIMEDOUT: the child still runs.
 * -ECHILD: `pid` is not a child of this process. */
int child_wait(pid_t pid, int timeout_msec, int *ret_status);

/* Waits for a child to end, without reaping it. Continues the child (SIGCONT) if it was stopped. */
void child_await_end(pid_t pid);

/* Converts a status of waitpid(2) to the result of the child's function: 0, or the negated exit
 * status (an errno if the function returned one). -ECHILD: a signal ended the child. */
int child_result(int status);

/* Starts a child, waits for it, and returns its result as child_result() does. For work that must
 * not change this process, such as entering a namespace. */
int child_run(unsigned flags, child_function *function, void *context);

/* Kills a child (SIGKILL), reaps it and sets `*pid` to -1. Does nothing unless `*pid` is positive.
 * For CLEANUP. */
void child_kill(pid_t *pid);
