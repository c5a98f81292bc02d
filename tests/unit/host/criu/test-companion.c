/* SPDX-License-Identifier: Apache-2.0 */
/* A thread that CRIU adds to a process (src/host/criu/inside/quirks/companion.h). */
#include <fcntl.h>
#include <poll.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "host/criu/guard.h"
#include "host/criu/inside/guard/undo-log.h"
#include "host/criu/inside/quirks/companion.h"

enum { ROUNDS = 100, ANSWER_MSEC = 60000 };

/* What the companion reads and writes, 8 bytes each. */
enum { RESULT, TEXT, ANSWER, FIELDS };

static atomic_uint *rounds; /* shared with the source */

struct companion_case {
    pid_t source;
    int log;
    int messages, answers; /* where the companion writes, and waits for a byte */
};

static int be_source(void *context)
{
    (void)context;
    while (rounds)
        atomic_fetch_add(rounds, 1);
    return 0;
}

/* As CRIU does, which puts its first instructions in the place of the program's. */
static void begin_process(pid_t source)
{
    const void *address = (const void *)(uintptr_t)be_source;
    uint64_t original;

    memcpy(&original, address, sizeof original);
    undo_log_before_request(PTRACE_POKEDATA, source, address);
    undo_log_after_request(PTRACE_POKEDATA, source, address, (const void *)(uintptr_t)original);
}

/* Like CRIU. The companion writes a byte, waits for an answer, and writes another one. */
static int run_companion(void *context)
{
    const struct companion_case *test = context;
    const struct pollfd answer = {.fd = test->answers, .events = POLLIN};
    const uint64_t messages = (uint64_t)test->messages;
    int proc = open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC), status;
    struct tracee tracee;
    unsigned long code, room;

    undo_log_begin(test->log);
    if (ptrace(PTRACE_SEIZE, test->source, NULL, PTRACE_O_TRACESYSGOOD) < 0 ||
        ptrace(PTRACE_INTERRUPT, test->source, NULL, NULL) < 0 ||
        waitpid(test->source, &status, __WALL) < 0)
        return 1;
    begin_process(test->source);
    if (tracee_borrow(&tracee, proc, test->source) < 0 || !(code = companion_map(&tracee)))
        return 2;
    room = code + COMPANION_ROOM;
#define AT(word) (room + (word) * sizeof(uint64_t))
    const struct companion_call calls[] = {
        {SYS_write, {messages, AT(TEXT), 1}, 0, 1, AT(RESULT)},
        {SYS_poll, {AT(ANSWER), 1, ANSWER_MSEC}, 0, 1, AT(RESULT)},
        {SYS_write, {messages, AT(TEXT), 1}, 0, 1, AT(RESULT)},
    };
#undef AT
    if (tracee_write(&tracee, room + ANSWER * sizeof(uint64_t), &answer, sizeof answer) < 0 ||
        companion_run(&tracee, proc, code, calls, sizeof calls / sizeof calls[0]) < 0)
        return 3;
    companion_unmap(&tracee, code);
    return tracee_return(&tracee) < 0 ? 4 : 0;
}

/* `killed`: CRIU ends while the companion waits. */
static void run_beside_guard(bool killed)
{
    struct criu_guard guard = CRIU_GUARD_INIT;
    struct companion_case test;
    int messages[2], answers[2], status;
    unsigned before;
    pid_t criu;
    char byte;

    rounds = mmap(NULL, sizeof *rounds, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert_true(rounds != MAP_FAILED);
    assert_int_equal(pipe2(messages, O_CLOEXEC), 0);
    assert_int_equal(pipe2(answers, O_CLOEXEC), 0);
    test.source = child_start(CHILD_DIES_WITH_PARENT, be_source, NULL);
    assert_true(test.source > 0);
    assert_int_equal(criu_guard_prepare(&guard), 0);
    assert_int_equal(criu_guard_start(&guard), 0);
    test.log = guard.memory;
    test.messages = messages[1];
    test.answers = answers[0];
    criu = child_start(CHILD_DIES_WITH_PARENT, run_companion, &test);
    close_fd(&messages[1]);
    assert_int_equal(read(messages[0], &byte, 1), 1);
    if (killed)
        assert_int_equal(kill(criu, SIGKILL), 0);
    assert_int_equal(write(answers[1], "", 1), 1);
    assert_int_equal(child_wait(criu, CHILD_WAIT_FOREVER, &status), 0);
    assert_int_equal(status, killed ? SIGKILL : 0);
    criu_guard_finish(&guard);
    /* The companion has ended by itself, and the process goes on. */
    assert_int_equal(read(messages[0], &byte, 1), 1);
    before = atomic_load(rounds);
    while (atomic_load(rounds) - before < ROUNDS)
        assert_int_equal(child_wait(test.source, 1, NULL), -ETIMEDOUT);
    child_kill(&test.source);
    close_fd(&messages[0]);
    close_fd(&answers[0]);
    close_fd(&answers[1]);
    (void)munmap(rounds, sizeof *rounds);
}

static void test_companion_ends(void **state)
{
    (void)state;
    run_beside_guard(false);
}

static void test_companion_outlives_criu(void **state)
{
    (void)state;
    run_beside_guard(true);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_companion_ends),
        cmocka_unit_test(test_companion_outlives_criu),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
