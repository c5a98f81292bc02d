/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/guard.h"

#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <linux/membarrier.h>
#include <signal.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/mount.h"
#include "host/criu/inside/guard/undo-log.h"
#include "host/criu/repair.h"

enum { START_SECONDS = 60 };

/* Waits until a futex in the log is not 0. Returns its value, or 0 if that takes too long. */
static uint32_t await_change(const uint32_t *futex)
{
    const struct timespec timeout = {.tv_sec = START_SECONDS};
    uint32_t value;

    while ((value = __atomic_load_n(futex, __ATOMIC_SEQ_CST)) == 0) {
        if (syscall(SYS_futex, futex, FUTEX_WAIT, 0, &timeout, NULL, 0) < 0 && errno == ETIMEDOUT)
            return 0;
    }
    return value;
}

static void change_futex(uint32_t *futex, uint32_t value)
{
    __atomic_store_n(futex, value, __ATOMIC_SEQ_CST);
    (void)syscall(SYS_futex, futex, FUTEX_WAKE, INT_MAX, NULL, NULL, 0);
}

/* Continues a traced process after each of its stops until it ends. It also stops when it receives
 * a signal, and when a signal stops it: in the latter case it has to stay stopped. The signal
 * `dropped` has no effect on it; 0: each has. At its end it waits until `handle_end` continues
 * it. */
static void watch_process(struct undo_log *undo_log, pid_t process, int dropped,
                          void (*handle_end)(struct undo_log *undo_log, pid_t process))
{
    int status;

    while (waitpid(process, &status, __WALL) == process || errno == EINTR) {
        int event = status >> 16, number = WSTOPSIG(status);

        if (!WIFSTOPPED(status))
            return;
        if (event == PTRACE_EVENT_EXIT)
            handle_end(undo_log, process);
        else if (event == PTRACE_EVENT_STOP && number != SIGTRAP)
            (void)ptrace(PTRACE_LISTEN, process, NULL, NULL);
        else
            (void)ptrace(PTRACE_CONT, process, NULL, event || number == dropped ? 0 : (long)number);
    }
}

static void guard_criu(struct undo_log *undo_log)
{
    pid_t criu = (pid_t)await_change(&undo_log->criu);
    bool traces = criu > 0 && ptrace(PTRACE_SEIZE, criu, NULL, PTRACE_O_TRACEEXIT) == 0;

    change_futex(&undo_log->guarded, traces ? GUARD_TRACES : GUARD_FAILED);
    if (!traces)
        return;
    (void)kill(criu, SIGCONT); /* replace_first_guard() may have stopped it */
    watch_process(undo_log, criu, 0, repair_processes);
}

/* A guard outlives a SIGTERM to all processes. For the first one, each signal would also be a stop
 * that wakes the second. */
static void block_signals(void)
{
    sigset_t all;

    (void)sigfillset(&all);
    (void)sigprocmask(SIG_SETMASK, &all, NULL);
}

static int keep_first_guard(void *context)
{
    struct undo_log *undo_log = context;

    block_signals();
    /* CRIU must not begin before the second guard traces this one. */
    (void)await_change(&undo_log->watched);
    guard_criu(undo_log);
    return 0;
}

/*
 * Called when the first guard ends. If it was killed, the processes are still safe: as long as it
 * is in this stop, it traces CRIU, and CRIU the processes, even if CRIU was killed as well.
 *
 * If CRIU is alive, a SIGSTOP keeps it from changing more. A CRIU that was killed must not get
 * another SIGKILL here: it would leave the stop in which it waits for its guard.
 */
static void replace_first_guard(struct undo_log *undo_log, pid_t first)
{
    unsigned long end = 0;

    (void)ptrace(PTRACE_GETEVENTMSG, first, NULL, &end);
    if (WIFSIGNALED((int)end) && undo_log->guarded == GUARD_TRACES) {
        (void)kill((pid_t)undo_log->criu, SIGSTOP);
        /* Returns when every processor has left the code that it was in. */
        (void)syscall(SYS_membarrier, MEMBARRIER_CMD_GLOBAL, 0, 0);
    }
    if (WIFSIGNALED((int)end) && undo_log->guarded != GUARD_DONE && repair_is_needed(undo_log))
        repair_processes(undo_log, first);
    else
        (void)ptrace(PTRACE_CONT, first, NULL, NULL);
}

/* Programs of a container may see the guard in their pid namespace, and could follow
 * /proc/<pid>/cwd and root to the host. So both become an empty file system. */
static int enter_empty_root(void)
{
    CLEANUP(close_fd) int empty = mount_make_tmpfs("none", "4k", "000", 0);

    return empty < 0 || fchdir(empty) < 0 || chroot(".") < 0 ? -EPERM : 0;
}

static int keep_guards(void *context)
{
    struct undo_log *undo_log = context;
    pid_t first;

    block_signals();
    (void)setsid();
    if (enter_empty_root() < 0) {
        change_futex(&undo_log->guarded, GUARD_FAILED); /* CRIU waits for a guard */
        return 1;
    }
    (void)close_range(0, ~0U, 0);
    first = child_start(0, keep_first_guard, undo_log);
    if (first > 0) {
        (void)ptrace(PTRACE_SEIZE, first, NULL, PTRACE_O_TRACEEXIT);
        change_futex(&undo_log->watched, 1);
        /* A user who continues stopped processes of Stasis can't see that this one is stopped,
         * because it is traced. */
        watch_process(undo_log, first, SIGSTOP, replace_first_guard);
    }
    /* There is no first guard any more, and CRIU needs one. */
    if (undo_log->guarded == GUARD_AWAITED || undo_log->guarded == GUARD_TRACES)
        guard_criu(undo_log);
    return 0;
}

int criu_guard_prepare(struct criu_guard *guard)
{
    CLEANUP(close_fd) int memory = memfd_create("undo-log", MFD_CLOEXEC);
    void *undo_log;

    if (memory < 0 || ftruncate(memory, sizeof *guard->undo_log) < 0)
        return -errno;
    /* CRIU maps the same memory by its descriptor. */
    undo_log = mmap(NULL, sizeof *guard->undo_log, PROT_READ | PROT_WRITE, MAP_SHARED, memory, 0);
    if (undo_log == MAP_FAILED)
        return -errno;
    guard->undo_log = undo_log;
    guard->memory = steal_fd(&memory);
    return 0;
}

int criu_guard_start(struct criu_guard *guard)
{
    guard->pid = child_start(0, keep_guards, guard->undo_log);
    return guard->pid < 0 ? guard->pid : 0;
}

void criu_guard_done(struct criu_guard *guard)
{
    if (guard->undo_log)
        (void)munmap(guard->undo_log, sizeof *guard->undo_log);
    close_fd(&guard->memory);
    *guard = CRIU_GUARD_INIT;
}

void criu_guard_finish(struct criu_guard *guard)
{
    /* CRIU has ended before it wrote its id. An invalid one ends the guard's wait for it. */
    if (guard->pid > 0 && __atomic_load_n(&guard->undo_log->criu, __ATOMIC_SEQ_CST) == 0)
        change_futex(&guard->undo_log->criu, UINT32_MAX);
    if (guard->pid > 0) {
        child_await_end(guard->pid);
        (void)child_wait(guard->pid, CHILD_WAIT_FOREVER, NULL);
    }
    *guard = CRIU_GUARD_INIT;
}
