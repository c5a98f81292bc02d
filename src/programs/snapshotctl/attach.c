/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/attach.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/inotify.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "base/proc/thread-id.h"
#include "host/workload/stop.h"
#include "programs/snapshotctl/auto/group-probe.h"
#include "programs/snapshotctl/signals.h"

/* timeout(1) sends SIGTERM to its command and again to the group, so two at the same time are one
 * request. Ctrl-C is also a key of programs such as a Python shell, so only three in quick
 * succession are a request to end the program by force. */
enum { TERM_GAP_USEC = 1000000, KEY_SPAN_USEC = 2000000 };

enum { LOOK_MSEC = 100 }; /* interval at which the log is read if inotify(7) can't watch it */

/* The requests of the user to end the workload, for end_is_forced(). 0: none so far. */
struct end_requests {
    uint64_t first_term;  /* first SIGTERM */
    uint64_t last_int[2]; /* the last two SIGINT, the later one first */
};

/* What it takes to pass SIGHUP on as a terminal and a shell would. */
struct hangup {
    struct group_probe probe;
    pid_t command; /* after signal_is_hangup_of_leader() */
    int process;   /* its pidfd, or negative */
};

static int output_error; /* errno of a failed write to standard output; 0: none */

/* Waits until standard output takes a piece. False: a signal arrived on `signals` before. */
static bool await_reader(int signals)
{
    struct pollfd waits[] = {{.fd = STDOUT_FILENO, .events = POLLOUT},
                             {.fd = signals, .events = POLLIN}};

    return poll(waits, 2, -1) > 0 && waits[0].revents;
}

/* Returns whether the log may have more. `signals`: a signalfd(2), or -1. */
static bool print_output_piece(int log, int signals)
{
    char piece[PIPE_BUF]; /* a writable pipe takes as much without blocking */
    ssize_t n = read(log, piece, sizeof piece), written;
    struct stat st;

    /* `>/dev/stderr` in a script truncates the log. */
    if (n == 0 && fstat(log, &st) == 0 && st.st_size < lseek(log, 0, SEEK_CUR))
        return lseek(log, 0, SEEK_SET) == 0;
    if (n <= 0)
        return false;
    written = await_reader(signals) ? write(STDOUT_FILENO, piece, (size_t)n) : 0;
    /* EAGAIN: another process may have made the pipe non-blocking. */
    if (written < 0 && errno != EAGAIN && errno != EINTR) {
        output_error = errno == EPIPE ? 0 : errno;
        return false;
    }
    if (written < n)
        (void)lseek(log, (written > 0 ? written : 0) - n, SEEK_CUR);
    return true;
}

static int check_output_written(struct error *error)
{
    return output_error ? error_set(error, "system", output_error, "Can't write to standard output")
                        : 0;
}

/* Prints what the workload has written since the last call. */
static void print_new_output(int log)
{
    while (print_output_piece(log, -1)) {
    }
}

/* Returns a signalfd(2), so that signals can be awaited together with output. */
static int catch_signals(void)
{
    const sigset_t caught = signals_passed();

    /* A signal that is not blocked takes its usual action instead of reaching the descriptor. */
    (void)sigprocmask(SIG_BLOCK, &caught, NULL);
    /* One may have arrived when the program ran already, but this function was not called yet. */
    if (interrupt_recorded())
        (void)raise(interrupt_recorded());
    return signalfd(-1, &caught, SFD_CLOEXEC);
}

static void pass_terminal_size(struct supervisor *supervisor)
{
    struct winsize size;

    if (ioctl(STDIN_FILENO, TIOCGWINSZ, &size) == 0)
        (void)supervisor_resize(supervisor, &size);
}

/* Records a signal. Returns true when the user has asked so often that the workload must be
 * killed: it ignores such signals, or does not end for another reason. */
static bool end_is_forced(struct end_requests *requests, int number)
{
    uint64_t now = clock_now_usec();
    bool forced = false;

    if (number == SIGTERM) {
        forced = requests->first_term && now - requests->first_term >= TERM_GAP_USEC;
        requests->first_term = requests->first_term ? requests->first_term : now;
    } else if (number == SIGINT) {
        forced = requests->last_int[1] && now - requests->last_int[1] <= KEY_SPAN_USEC;
        requests->last_int[1] = requests->last_int[0];
        requests->last_int[0] = now;
    }
    return forced;
}

static void hangup_done(struct hangup *hangup)
{
    group_probe_stop(&hangup->probe);
    close_fd(&hangup->process);
}

static void pass_hangup(const char *state, const struct workload *workload, bool is_of_leader,
                        struct hangup *hangup)
{
    CLEANUP(workload_done) struct workload current = WORKLOAD_INIT;
    const bool to_group = group_probe_take_signal(&hangup->probe, SIGHUP);

    /* The workload has not inherited that, so it would end with the terminal. */
    if (interrupt_ignores_hangup() && (to_group || is_of_leader))
        return;
    /* If the command has a terminal of its own, the kernel signals its group at its end. */
    if (is_of_leader && !text_equal(workload->stdio, "pty") && hangup->process < 0 &&
        workload_load_living(state, workload->name, &current, NULL) == 0 && current.main > 0) {
        hangup->command = current.main;
        hangup->process = pidfd_of(current.main);
    }
    signal_pass(state, workload->name, SIGHUP, to_group);
}

static void handle_signal(int signals, const char *state, const struct workload *workload,
                          struct supervisor *supervisor, struct end_requests *requests,
                          struct hangup *hangup)
{
    struct signalfd_siginfo information;

    if (read(signals, &information, sizeof information) != sizeof information)
        return;
    if (information.ssi_signo == SIGWINCH && text_equal(workload->stdio, "pty"))
        pass_terminal_size(supervisor);
    else if (information.ssi_signo == SIGHUP)
        pass_hangup(state, workload, signal_is_hangup_of_leader(&information), hangup);
    else if (end_is_forced(requests, (int)information.ssi_signo))
        (void)workload_stop(state, workload->name, 0, NULL);
    else /* The kernel sends the signal of a key such as Ctrl-C to all processes of a job. */
        signal_pass(state, workload->name, (int)information.ssi_signo,
                    information.ssi_code == SI_KERNEL);
}

/* The workload has written to the same files through descriptors of its own. If the offset stayed
 * at the old position, the next program of a shell script would overwrite that output. */
static void move_output_to_end(void)
{
    for (int fd = STDOUT_FILENO; fd <= STDERR_FILENO; fd++)
        (void)lseek(fd, 0, SEEK_END);
}

static struct termios original_terminal;
static bool terminal_is_raw;

static void restore_terminal(void)
{
    if (terminal_is_raw)
        (void)tcsetattr(STDIN_FILENO, TCSANOW, &original_terminal);
}

/* tcsetattr() may be called in a signal handler (signal-safety(7)). */
static void end_by_signal(int number)
{
    restore_terminal();
    /* The parent has to see an end by this signal, not an exit status. */
    (void)signal(number, SIG_DFL);
    (void)raise(number);
}

/* interrupt_catch() keeps the program running when its output has no reader any more. From here on
 * it only copies output, so that it should end then. The workload continues. */
static void end_without_reader(void)
{
    struct sigaction action;

    /* If the parent has chosen to ignore SIGPIPE, that choice stays. */
    if (sigaction(SIGPIPE, NULL, &action) == 0 && action.sa_handler != SIG_IGN)
        (void)signal(SIGPIPE, end_by_signal);
}

/* The terminal of the workload handles line editing and echo. Both would happen twice otherwise. */
static void make_terminal_raw(void)
{
    struct termios raw;

    if (tcgetattr(STDIN_FILENO, &original_terminal) < 0)
        return;
    raw = original_terminal;
    cfmakeraw(&raw);
    if (tcsetattr(STDIN_FILENO, TCSANOW, &raw) == 0) {
        terminal_is_raw = true;
        (void)atexit(restore_terminal);
    }
}

/* False at the end of the input. */
static bool pass_input(struct supervisor *supervisor)
{
    char piece[2048];
    ssize_t n = read(STDIN_FILENO, piece, sizeof piece);

    return n > 0 && supervisor_input(supervisor, piece, (size_t)n) == 0;
}

/* Returns the timeout for poll(2): -1 if `changes` reports each change of the log. The machine has
 * a limited number of instances and watches. */
static int watch_log(int changes, int log)
{
    CLEANUP(free_ptr) char *path = fd_path(log);

    return path && inotify_add_watch(changes, path, IN_MODIFY) >= 0 ? -1 : LOOK_MSEC;
}

static void serve_terminal(const char *state, const struct workload *workload,
                           struct supervisor *supervisor, int log)
{
    CLEANUP(close_fd) int signals = catch_signals();
    CLEANUP(hangup_done) struct hangup hangup = {.probe = group_probe_start(), .process = -1};
    /* poll(2) always reports a regular file as readable, so it can't wait for the log itself. */
    CLEANUP(close_fd) int changes = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
    const int timeout = watch_log(changes, log);
    bool input = text_equal(workload->stdio, "pty");
    struct end_requests requests = {0};
    char events[4096];

    if (input && isatty(STDIN_FILENO)) {
        make_terminal_raw();
        pass_terminal_size(supervisor);
    }
    /* One piece at a time, or a program that writes faster than the terminal would get no signals.
     */
    for (bool more = true;;) {
        struct pollfd waits[] = {{.fd = supervisor->process, .events = POLLIN},
                                 {.fd = changes, .events = POLLIN},
                                 {.fd = signals, .events = POLLIN},
                                 {.fd = input ? STDIN_FILENO : -1, .events = POLLIN},
                                 {.fd = hangup.process, .events = POLLIN}};

        (void)poll(waits, sizeof waits / sizeof waits[0], more ? 0 : timeout);
        /* The events only wake this loop. They are discarded before the log is read, so that a
         * write in between wakes it again. */
        (void)!read(changes, events, sizeof events);
        more = print_output_piece(log, signals);
        if (waits[2].revents)
            handle_signal(signals, state, workload, supervisor, &requests, &hangup);
        if (waits[3].revents)
            input = pass_input(supervisor);
        if (waits[4].revents) {
            close_fd(&hangup.process);
            signal_hang_up_group(state, workload->name, hangup.command);
        }
        if (waits[0].revents)
            break;
    }
    /* The rest of the output may be long. Another request to end skips it. */
    while (print_output_piece(log, signals)) {
        struct signalfd_siginfo information;

        if (fd_wait(signals, POLLIN, 0) >= 0 &&
            read(signals, &information, sizeof information) == sizeof information &&
            (information.ssi_signo == SIGINT || information.ssi_signo == SIGTERM))
            break;
    }
}

static int read_workload_result(const char *state, const struct workload *workload,
                                struct error *error)
{
    struct workload last = WORKLOAD_INIT;
    int status = 0, r;

    /* A checkpoint ends its source with SIGKILL, which must not look like a failure. */
    if (workload_load(state, workload->name, &last, NULL) == 0 && last.saved) {
        /* In a terminal, the workload has usually left a prompt in the last line. */
        bool prompt = text_equal(workload->stdio, "pty") && isatty(STDERR_FILENO);

        (void)fprintf(stderr,
                      "%s%s was saved as %s and has ended; `snapshotctl restore %s` continues it\n",
                      prompt ? "\n" : "", workload->name, last.saved, last.saved);
        workload_done(&last);
        return 0;
    }
    workload_done(&last);
    r = workload_exit_status(state, workload->name, &status, error);
    if (r == 0 && status == 0)
        r = check_output_written(error);
    return r < 0 ? r : status;
}

int attach(const char *state, const struct workload *workload, struct supervisor *supervisor,
           const char *log, long from, struct error *error)
{
    CLEANUP(close_fd) int fd = open(log, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return error_set(error, "system", errno, "Can't open %s", log);
    (void)lseek(fd, from, SEEK_SET);
    end_without_reader();
    serve_terminal(state, workload, supervisor, fd);
    restore_terminal(); /* for the lines that this program prints */
    if (text_equal(workload->stdio, "inherit"))
        move_output_to_end();
    /* The supervisor records the exit status before it ends. */
    (void)waitpid(supervisor->pid, NULL, 0);
    return read_workload_result(state, workload, error);
}

int follow_log(const char *state, const char *name, const char *log, bool follow,
               struct error *error)
{
    CLEANUP(close_fd) int fd = open(log, O_RDONLY | O_CLOEXEC);

    if (fd < 0)
        return error_set(error, errno == ENOENT ? "workload-missing" : "system", errno,
                         "Can't open the log of %s", name);
    do {
        /* Checked before the log is read. In the other order, the last output could be missed. */
        bool alive = follow && workload_alive(state, name);

        print_new_output(fd);
        if (!alive)
            break;
        (void)poll(NULL, 0, LOOK_MSEC);
    } while (true);
    return check_output_written(error);
}
