/* SPDX-License-Identifier: Apache-2.0 */
/* What becomes of a thread when the CRIU that uses it is killed (src/host/criu/guard.h). */
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/socket.h>
#include <sys/user.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/criu/guard.h"
#include "host/criu/inside/guard/undo-log.h"

enum { ROUNDS = 100, TIMEOUT_SECONDS = 30, KILLS = 20, STOPPED_MSEC = 100 };

/* Shared with the source. */
static struct {
    atomic_uint rounds;
    atomic_bool masked;
} * shared;

static int wait_for_signal(void *context)
{
    (void)context;
    return pause();
}

/* It also shows in which registers and with which signals it goes on. */
static int be_source(void *context)
{
    (void)context;
    while (shared) {
        sigset_t blocked;

        (void)sigprocmask(SIG_SETMASK, NULL, &blocked);
        atomic_store(&shared->masked, sigismember(&blocked, SIGUSR1));
        atomic_fetch_add(&shared->rounds, 1);
    }
    return 0;
}

struct killed {
    int memory;
    pid_t source;
    bool used;        /* it is killed while the thread is in code of its own */
    bool stopped;     /* a signal has stopped the source before */
    int guard_signal; /* its guard gets this signal before; 0: none */
    int connection;   /* it has taken this socket out of the kernel's hands; 0: none */
};

/* For a guard that starts now, all time is over at once: it must not depend on how long a process
 * needs to end. */
static bool time_is_over;

/* Takes the place of the function without "wrap" (meson.build). */
double __wrap_clock_seconds_since(uint64_t start_usec);
double __real_clock_seconds_since(uint64_t start_usec);

double __wrap_clock_seconds_since(uint64_t start_usec)
{
    return time_is_over ? UINT32_MAX : __real_clock_seconds_since(start_usec);
}

static unsigned long read_status(pid_t pid, const char *name, int base)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/status", (int)pid);
    CLEANUP(free_ptr) char *status = NULL;
    const char *line =
        file_read(AT_FDCWD, path, 1 << 16, &status, NULL) == 0 ? strstr(status, name) : NULL;

    assert_non_null(line);
    return strtoul(line + strlen(name), NULL, base);
}

/* Sends a signal to the guard that traces this process. */
static void signal_guard(int number)
{
    (void)kill((pid_t)read_status(getpid(), "\nTracerPid:\t", 10), number);
}

/* Tells the log why the thread stands, as CRIU asks for it. */
static void ask_for_reason(pid_t source)
{
    siginfo_t reason = {0};

    (void)ptrace(PTRACE_GETSIGINFO, source, NULL, &reason);
    undo_log_after_request(PTRACE_GETSIGINFO, source, NULL, &reason);
}

static void take_connection(const struct killed *killed)
{
    const int on = 1;

    undo_log_get()->process = killed->source;
    undo_log_add_connections(1);
    (void)setsockopt(killed->connection, IPPROTO_TCP, TCP_REPAIR, &on, sizeof on);
}

/* Like CRIU, up to the moment when it is killed. */
static int be_killed(void *context)
{
    const struct killed *killed = context;
    struct user_regs_struct registers;
    uint64_t all = ~0ULL;
    int status;

    undo_log_begin(killed->memory);
    if (ptrace(PTRACE_SEIZE, killed->source, NULL, NULL) < 0 ||
        ptrace(PTRACE_INTERRUPT, killed->source, NULL, NULL) < 0 ||
        waitpid(killed->source, &status, __WALL) < 0)
        return 1;
    ask_for_reason(killed->source);
    if (killed->used) {
        undo_log_add_thread(killed->source);
        (void)ptrace(PTRACE_GETREGS, killed->source, NULL, &registers);
        registers.rip = 16; /* nothing is there */
        registers.orig_rax = ~0UL;
        (void)ptrace(PTRACE_SETSIGMASK, killed->source, sizeof all, &all);
        (void)ptrace(PTRACE_SETREGS, killed->source, NULL, &registers);
    }
    if (killed->connection > 0)
        take_connection(killed);
    if (killed->guard_signal)
        signal_guard(killed->guard_signal);
    return raise(SIGKILL);
}

/* false: it has ended. */
static bool goes_on(pid_t source)
{
    unsigned before = atomic_load(&shared->rounds);
    uint64_t begun = clock_now_usec();

    while (atomic_load(&shared->rounds) < before + ROUNDS) {
        if (child_wait(source, 0, NULL) != -ETIMEDOUT)
            return false;
        assert_true(clock_seconds_since(begun) < TIMEOUT_SECONDS);
    }
    assert_false(atomic_load(&shared->masked));
    return true;
}

/* Returns when the guard has done its work. */
static void kill_guarded(child_function *function, struct killed *killed)
{
    struct criu_guard guard = CRIU_GUARD_INIT;
    int status;
    pid_t pid;

    assert_int_equal(criu_guard_prepare(&guard), 0);
    time_is_over = true;
    assert_int_equal(criu_guard_start(&guard), 0);
    time_is_over = false;
    killed->memory = guard.memory;
    pid = child_start(CHILD_DIES_WITH_PARENT, function, killed);
    assert_int_equal(child_wait(pid, CHILD_WAIT_FOREVER, &status), 0);
    assert_true(WIFSIGNALED(status));
    criu_guard_finish(&guard);
}

/* Whether the source survives. */
static bool survives(struct killed killed)
{
    bool survived;

    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert_true(shared != MAP_FAILED);
    killed.source = child_start(CHILD_DIES_WITH_PARENT, be_source, NULL);
    assert_true(killed.source > 0);
    if (killed.stopped) {
        siginfo_t stop;

        /* The signal has to take effect first: the guard ends its own stop by SIGCONT, which also
         * removes a SIGSTOP that still waits. */
        assert_int_equal(kill(killed.source, SIGSTOP), 0);
        assert_int_equal(waitid(P_PID, (id_t)killed.source, &stop, WSTOPPED | WNOWAIT), 0);
    }
    kill_guarded(be_killed, &killed);
    if (killed.stopped) {
        unsigned before = atomic_load(&shared->rounds);

        clock_sleep_msec(STOPPED_MSEC);
        assert_int_equal(atomic_load(&shared->rounds), before);
        assert_int_equal(kill(killed.source, SIGCONT), 0);
    }
    survived = goes_on(killed.source);
    child_kill(&killed.source);
    (void)munmap(shared, sizeof *shared);
    return survived;
}

static bool kill_beside(bool used, bool stopped, int guard_signal)
{
    return survives(
        (struct killed){.used = used, .stopped = stopped, .guard_signal = guard_signal});
}

static void test_thread_in_use(void **state)
{
    (void)state;
    for (int i = 0; i < KILLS; i++)
        assert_true(kill_beside(true, false, 0));
}

static void test_thread_stands(void **state)
{
    (void)state;
    assert_true(kill_beside(false, false, 0));
}

static void test_stopped_process(void **state)
{
    (void)state;
    assert_true(kill_beside(false, true, 0));
    assert_true(kill_beside(true, true, 0));
}

/* The second guard takes its place. */
static void test_guard_killed_too(void **state)
{
    (void)state;
    for (int i = 0; i < KILLS / 4; i++)
        assert_true(kill_beside(true, false, SIGKILL));
    assert_true(kill_beside(false, false, SIGKILL));
    assert_true(kill_beside(false, true, SIGKILL));
    assert_true(kill_beside(true, true, SIGKILL));
}

static void test_guard_is_never_stopped(void **state)
{
    (void)state;
    assert_true(kill_beside(true, false, SIGSTOP));
}

static int be_killed_in_vain(void *context)
{
    const struct killed *killed = context;

    undo_log_begin(killed->memory);
    undo_log_get()->thread = killed->source;
    return raise(SIGKILL);
}

/* The guard can't repair a thread that somebody else traces. So it must not let it run on. */
static void test_thread_of_another_tracer(void **state)
{
    struct killed killed = {.source = child_start(CHILD_DIES_WITH_PARENT, wait_for_signal, NULL)};
    int status;

    (void)state;
    assert_int_equal(ptrace(PTRACE_SEIZE, killed.source, NULL, NULL), 0);
    kill_guarded(be_killed_in_vain, &killed);
    assert_int_equal(waitpid(killed.source, &status, __WALL), killed.source);
    assert_int_equal(WSTOPSIG(status), SIGSTOP);
    assert_int_equal(read_status(killed.source, "\nSigPnd:\t", 16) >> (SIGCONT - 1) & 1, 0);
    child_kill(&killed.source);
}

/* A connection in the repair mode refuses all data. */
static void test_connection(void **state)
{
    const int signals[] = {0, SIGKILL};
    CLEANUP(close_fd) int listener = socket(AF_INET, SOCK_STREAM, 0);
    CLEANUP(close_fd) int client = socket(AF_INET, SOCK_STREAM, 0);
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof address;
    int repair = 0;

    (void)state;
    assert_int_equal(bind(listener, (struct sockaddr *)&address, length), 0);
    assert_int_equal(listen(listener, 1), 0);
    assert_int_equal(getsockname(listener, (struct sockaddr *)&address, &length), 0);
    assert_int_equal(connect(client, (struct sockaddr *)&address, length), 0);
    if (setsockopt(client, IPPROTO_TCP, TCP_REPAIR, &repair, sizeof repair) < 0)
        skip(); /* needs CAP_NET_ADMIN */
    for (size_t i = 0; i < sizeof signals / sizeof signals[0]; i++) {
        assert_true(survives((struct killed){.connection = client, .guard_signal = signals[i]}));
        length = sizeof repair;
        assert_int_equal(getsockopt(client, IPPROTO_TCP, TCP_REPAIR, &repair, &length), 0);
        assert_int_equal(repair, 0);
    }
}

static int begin_without_rights(void *context)
{
    struct criu_guard *guard = context;

    if (setresuid(UINT16_MAX, UINT16_MAX, UINT16_MAX) < 0 || criu_guard_start(guard) < 0)
        return EIO;
    undo_log_begin(guard->memory);
    return guard->undo_log->guarded == GUARD_FAILED ? 0 : ETIMEDOUT;
}

/* CRIU does not wait for a guard that can't work. */
static void test_guard_fails(void **state)
{
    struct criu_guard guard = CRIU_GUARD_INIT;

    (void)state;
    assert_int_equal(criu_guard_prepare(&guard), 0);
    assert_int_equal(child_run(CHILD_DIES_WITH_PARENT, begin_without_rights, &guard), 0);
    criu_guard_done(&guard);
}

/* CRIU has not even begun: nobody waits for it. */
static void test_never_begun(void **state)
{
    struct criu_guard guard = CRIU_GUARD_INIT;

    (void)state;
    assert_int_equal(criu_guard_prepare(&guard), 0);
    assert_int_equal(criu_guard_start(&guard), 0);
    criu_guard_finish(&guard);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_thread_in_use),
        cmocka_unit_test(test_thread_stands),
        cmocka_unit_test(test_stopped_process),
        cmocka_unit_test(test_guard_killed_too),
        cmocka_unit_test(test_never_begun),
        cmocka_unit_test(test_guard_is_never_stopped),
        cmocka_unit_test(test_guard_fails),
        cmocka_unit_test(test_connection),
        cmocka_unit_test(test_thread_of_another_tracer),
    };

    if (geteuid() != 0) {
        print_message("needs root\n");
        return 77;
    }
    return cmocka_run_group_tests(tests, NULL, NULL);
}
