/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/watchdog.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "base/proc/process.h"

enum {
    GRACE_SECONDS = 5, /* for which a signal may be pending */
    PROBE_SIGNAL = SIGURG,
    STATUS_MAXIMUM = 1 << 20,
};

struct watchdog {
    pid_t pid;   /* of the watched process */
    int process; /* its pidfd */
    unsigned timeout_seconds;
    struct reporter *reporter;
};

static void ignore_probe(int number)
{
    (void)number;
}

/* Returns how often the process has gone to sleep. */
static uint64_t count_sleeps(pid_t pid)
{
    static const char field[] = "\nvoluntary_ctxt_switches:";
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/status", (int)pid), *text = NULL;
    const char *found =
        file_read(AT_FDCWD, path, STATUS_MAXIMUM, &text, NULL) == 0 ? strstr(text, field) : NULL;

    return found ? strtoull(found + strlen(field), NULL, 10) : 0;
}

static bool has_signal_to_handle(const struct process *process)
{
    static const int numbers[] = {SIGHUP, SIGINT, SIGTERM, PROBE_SIGNAL};

    for (size_t i = 0; i < sizeof numbers / sizeof numbers[0]; i++) {
        if (process->pending >> (numbers[i] - 1) & 1)
            return true;
    }
    return false;
}

/* A wait for a disk, or for a FUSE daemon that has read the request, outlasts even SIGKILL. The
 * other parts notice the end of the process at its sockets, so these are shut down in its place. */
static void shut_down_sockets(const struct watchdog *watchdog)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/fd", (int)watchdog->pid);
    CLEANUP(close_fd) int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    if (directory < 0 || name_list_read(directory, &list) < 0)
        return;
    for (size_t i = 0; i < list.count; i++) {
        CLEANUP(close_fd) int copy = -1;
        char target[sizeof "socket:" - 1];
        int fd, type = 0;

        /* No file is copied, because closing it could wait for its server. */
        if (text_to_int(list.names[i], &fd) < 0 || fd <= STDERR_FILENO ||
            readlinkat(directory, list.names[i], target, sizeof target) != sizeof target ||
            memcmp(target, "socket:", sizeof target) != 0)
            continue;
        copy = (int)syscall(SYS_pidfd_getfd, watchdog->process, fd, 0);
        if (getsockopt(copy, SOL_SOCKET, SO_TYPE, &type, &(socklen_t){sizeof type}) == 0 &&
            type == SOCK_SEQPACKET)
            (void)shutdown(copy, SHUT_RDWR);
    }
}

static void end_stuck_process(const struct watchdog *watchdog, unsigned seconds)
{
    CLEANUP(free_ptr)
    char *note = text_format("A file system has not answered for %u s. The command is killed, and "
                             "what it has begun is undone [file-server-hung]",
                             seconds);

    (void)syscall(SYS_pidfd_send_signal, watchdog->process, SIGKILL, NULL, 0);
    if (poll(&(struct pollfd){.fd = watchdog->process, .events = POLLIN}, 1, 0) == 0)
        shut_down_sockets(watchdog);
    /* This comes last, because the messages may go to the same file system. */
    reporter_note(watchdog->reporter, note);
}

/*
 * A process that is stuck does not wake up, and a signal for it stays pending. Other long waits,
 * such as for the driver, end for a signal and begin again. So a signal without effect tells them
 * apart. It is only sent after the time limit: a FUSE daemon would cancel a request for it.
 */
static int watch_process(int socket, void *context)
{
    const struct watchdog *watchdog = context;
    struct pollfd end = {.fd = watchdog->process, .events = POLLIN};
    unsigned asleep_seconds = 0, pending_seconds = 0;
    uint64_t sleeps = 0;

    (void)socket;
    fd_close_others(STDERR_FILENO + 1, &watchdog->process, 1);
    while (poll(&end, 1, 1000) <= 0) {
        CLEANUP(process_done) struct process process = PROCESS_INIT;
        uint64_t before = sleeps;
        bool asleep;

        sleeps = count_sleeps(watchdog->pid);
        asleep = sleeps == before && process_read(watchdog->pid, &process, NULL) == 0 &&
                 (process.state == 'S' || process.state == 'D');
        asleep_seconds = asleep ? asleep_seconds + 1 : 0;
        pending_seconds =
            process.state == 'D' && has_signal_to_handle(&process) ? pending_seconds + 1 : 0;
        if (pending_seconds >= GRACE_SECONDS) {
            end_stuck_process(watchdog, asleep_seconds);
            break;
        }
        if (asleep_seconds == watchdog->timeout_seconds && asleep)
            (void)syscall(SYS_pidfd_send_signal, watchdog->process, PROBE_SIGNAL, NULL, 0);
    }
    return 0;
}

int watchdog_start(unsigned timeout_seconds, struct reporter *reporter, struct leaf *ret_watchdog,
                   struct error *error)
{
    const struct sigaction action = {.sa_handler = ignore_probe, .sa_flags = SA_RESTART};
    CLEANUP(close_fd) int process = (int)syscall(SYS_pidfd_open, getpid(), 0);
    struct watchdog watchdog = {.pid = getpid(),
                                .process = process,
                                .timeout_seconds = timeout_seconds,
                                .reporter = reporter};

    if (process < 0 || sigaction(PROBE_SIGNAL, &action, NULL) < 0)
        return error_set(error, "system", errno, "Can't start a watchdog");
    return leaf_start(watch_process, &watchdog, LEAF_OUTLIVES_PARENT, ret_watchdog, error);
}
