/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/interrupt.h"

#include <errno.h>
#include <signal.h>
#include <stdbool.h>
#include <stdint.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/basic/clock.h"

static volatile sig_atomic_t recorded_signal;
static int signal_event = -1;

static struct {
    interrupt_limit *function; /* NULL: no limit */
    void *context;
    uint64_t start, end;
} limit;

/* Forked children inherit these, so both name their process. */
static struct {
    pid_t process;
    unsigned seconds;
    uint64_t start;
} restore_limit;

static struct {
    pid_t process;
    void (*function)(void *context);
    void *context;
} tick;

enum { LAST_OUTPUT_SECONDS = 3 };

static volatile sig_atomic_t work_is_done;

/* The handler interrupts other code at any point, so it has to preserve errno. */
static void record_signal(int number)
{
    const uint64_t one = 1;
    int saved = errno;

    recorded_signal = number;
    (void)!write(signal_event, &one, sizeof one);
    if (work_is_done)
        (void)alarm(LAST_OUTPUT_SECONDS);
    errno = saved;
}

static void ignore_write_signal(int number)
{
    (void)number;
}

/* The program that reads our messages, such as head(1), may end before we do. SIGPIPE would then
 * end the program in the middle of its work, as SIGXFSZ would at `ulimit -f`. With a handler, only
 * the write fails. Programs that are started from here don't inherit a handler, as they would
 * SIG_IGN. */
static void survive_failed_writes(int number)
{
    struct sigaction action;

    if (sigaction(number, NULL, &action) == 0 && action.sa_handler == SIG_DFL) {
        action = (struct sigaction){.sa_handler = ignore_write_signal, .sa_flags = SA_RESTART};
        (void)sigaction(number, &action, NULL);
    }
}

bool interrupt_ignores_hangup(void)
{
    struct sigaction action;

    return sigaction(SIGHUP, NULL, &action) == 0 && action.sa_handler == SIG_IGN;
}

void interrupt_catch(void)
{
    static const int numbers[] = {SIGINT, SIGTERM, SIGHUP};
    /* SA_RESETHAND removes the handler when it runs: a second signal of the same kind has its
     * default effect and ends the program, even when it hangs. */
    struct sigaction action = {.sa_handler = record_signal,
                               .sa_flags = SA_RESTART | (int)SA_RESETHAND};

    if (signal_event < 0)
        signal_event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        if (numbers[i] != SIGHUP || !interrupt_ignores_hangup())
            (void)sigaction(numbers[i], &action, NULL);
    }
    survive_failed_writes(SIGPIPE);
    survive_failed_writes(SIGXFSZ);
}

void interrupt_finish(void)
{
    work_is_done = 1;
    if (recorded_signal)
        (void)alarm(LAST_OUTPUT_SECONDS);
}

void interrupt_set_limit(interrupt_limit *function, void *context)
{
    limit.function = function;
    limit.context = context;
    limit.start = clock_now_usec();
    limit.end = function ? function(context) : 0;
}

void interrupt_set_timeout(unsigned seconds)
{
    restore_limit.process = getpid();
    restore_limit.seconds = seconds;
    restore_limit.start = clock_now_usec();
}

void interrupt_set_tick(void (*function)(void *context), void *context)
{
    tick.process = getpid();
    tick.function = function;
    tick.context = context;
}

int interrupt_recorded(void)
{
    return (int)recorded_signal;
}

void interrupt_forget(void)
{
    recorded_signal = 0;
}

static bool limit_has_passed(void)
{
    if (!limit.function || clock_now_usec() < limit.end)
        return false;
    /* Progress may have extended the limit. Computing it can take a walk through the snapshot, so
     * that is only done when the previous one has passed. */
    limit.end = limit.function(limit.context);
    return clock_now_usec() >= limit.end;
}

int interrupt_check(struct error *error)
{
    if (tick.function && tick.process == gettid())
        tick.function(tick.context);
    if (restore_limit.seconds &&
        clock_seconds_since(restore_limit.start) >= restore_limit.seconds &&
        restore_limit.process == getpid())
        return error_set(error, "restore-timeout", ETIMEDOUT,
                         "The restore did not finish within %u s", restore_limit.seconds);
    if (!recorded_signal && limit_has_passed())
        return error_set(error, "frozen-too-long", 0, "The workload was frozen for %.0f s",
                         clock_seconds_since(limit.start));
    if (!recorded_signal)
        return 0;
    return error_set(error, "interrupted", EINTR, "Stopped by signal %d (%s)", (int)recorded_signal,
                     strsignal(recorded_signal));
}

int interrupt_fd(void)
{
    return signal_event;
}
