/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An event loop for one thread: descriptors, timers, signals and child processes, based on
 * epoll(7), signalfd(2) and pidfd_open(2). Its clock can be replaced. Programs that use the loop
 * therefore also run in a simulation, where an hour takes no time and every run is identical.
 *
 * loop_run() and loop_step() call the functions of sources, one at a time. A source may be freed at
 * any time, also by its own function and by that of another source. Its function is not called
 * after that.
 *
 * Functions that add a source return it in `ret`, and the caller frees it with loop_source_free().
 * `ret` may be NULL for a source that lives as long as the loop. The error is "loop-system".
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>
#include <sys/signalfd.h>
#include <sys/types.h>

#include "base/basic/error.h"

struct loop;
struct loop_source;

/* The time source of a loop. */
struct loop_clock {
    uint64_t (*now)(void *context); /* microseconds, never going back */
    int64_t (*date)(void *context); /* microseconds since 1970 */

    /* NULL: the loop sleeps until the next event. Otherwise the loop never sleeps: when no
     * descriptor is ready, it advances the clock to the next timer with this function. */
    void (*jump)(uint64_t to_usec, void *context);
    void *context;
};

/* A clock for simulations, which advances only from timer to timer. The variable has to live as
 * long as the loop. */
struct virtual_clock {
    uint64_t now_usec;
    int64_t date_usec; /* when now_usec was 0 */
};

/* Returns the interface of a virtual clock, for loop_new(). */
struct loop_clock virtual_clock_of(struct virtual_clock *clock);

/* Creates a loop. `clock` NULL: CLOCK_MONOTONIC and CLOCK_REALTIME. "loop-system" */
int loop_new(const struct loop_clock *clock, struct loop **ret, struct error *error);

/* Frees the loop and all its sources. Must not be called from the function of a source. */
void loop_free(struct loop *loop);

/* Runs until loop_stop() is called, and returns its status. Returns 0 when the loop has no sources
 * left. With a virtual clock it also returns 0 when no descriptor is ready and no timer is set. The
 * loop may run again afterwards. */
int loop_run(struct loop *loop);

/* Makes loop_run() return `status` as soon as the current function has returned. */
void loop_stop(struct loop *loop, int status);

/* Handles the events that are due now, without waiting. Returns whether there were any. */
bool loop_step(struct loop *loop);

/* Microseconds of the loop's clock, never going back. */
uint64_t loop_now(const struct loop *loop);

/* Microseconds since 1970. */
int64_t loop_date(const struct loop *loop);

/* `events`: of epoll_ctl(2). */
typedef void loop_fd_function(struct loop_source *source, int fd, uint32_t events, void *context);

/* Calls `function` when one of `events` occurs on a descriptor. The descriptor remains the
 * caller's, who has to free the source before closing it. */
int loop_add_fd(struct loop *loop, int fd, uint32_t events, loop_fd_function *function,
                void *context, struct loop_source **ret, struct error *error);

/* Changes the events to wait for. 0: only EPOLLERR and EPOLLHUP. */
void loop_source_events(struct loop_source *source, uint32_t events);

#define LOOP_NEVER UINT64_MAX

typedef void loop_timer_function(struct loop_source *source, uint64_t now_usec, void *context);

/* Calls `function` once, when loop_now() reaches `at_usec` (0: as soon as the loop runs;
 * LOOP_NEVER: not before loop_timer_set() sets a time). Timers with the same time run in the order
 * in which they were set. The source remains after the call and can be set again. */
void loop_add_timer(struct loop *loop, uint64_t at_usec, loop_timer_function *function,
                    void *context, struct loop_source **ret);

/* Sets a new time for a timer, whether or not it has already run. */
void loop_timer_set(struct loop_source *source, uint64_t at_usec);

/* Returns the time at which the timer will run; LOOP_NEVER if it is not set or has run. */
uint64_t loop_timer_at(const struct loop_source *source);

typedef void loop_signal_function(struct loop_source *source, const struct signalfd_siginfo *info,
                                  void *context);

/* Calls `function` for each signal `number`. Blocks the signal in this process, and leaves it
 * blocked when the source is freed. Children inherit the blocked signal: they have to unblock it
 * before they execute a program (child_start() does). */
int loop_add_signal(struct loop *loop, int number, loop_signal_function *function, void *context,
                    struct loop_source **ret, struct error *error);

/* `status`: of waitpid(2). */
typedef void loop_process_function(struct loop_source *source, pid_t pid, int status,
                                   void *context);

/* Calls `function` once, when a child of this process has ended, and reaps the child. If the source
 * is freed earlier, the caller has to reap it. */
int loop_add_process(struct loop *loop, pid_t pid, loop_process_function *function, void *context,
                     struct loop_source **ret, struct error *error);

/* NULL is accepted. */
void loop_source_free(struct loop_source *source);
