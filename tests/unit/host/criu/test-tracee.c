/* SPDX-License-Identifier: Apache-2.0 */
/* System calls in a stopped thread (src/host/criu/inside/core/tracee.h). */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdatomic.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "host/criu/inside/core/tracee.h"

#include <cpuid.h>

/* State component 2 has the upper halves of the registers ymm0 to ymm15. */
enum { UPPER_HALVES = 2, HEADER = 512, CODE = 4096 };

/* Shared with the child. */
static struct {
    atomic_uint rounds;
    atomic_bool broken;
    atomic_uint upper; /* what it sees in the upper half of ymm7 */
} * shared;

static void expect_no_signal(int number)
{
    (void)number;
    atomic_store(&shared->broken, true);
}

/* Spins with numbers in registers. */
static _Noreturn void be_traced(void)
{
    (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
    (void)signal(SIGTRAP, SIG_IGN);
    (void)signal(SIGUSR1, expect_no_signal);
    for (uint64_t i = 0;; i++) {
        uint64_t twice = 2 * i;

        __asm__ volatile("" : "+r"(twice), "+r"(i));
        if (twice != 2 * i)
            atomic_store(&shared->broken, true);
        if (__builtin_cpu_supports("avx")) {
            unsigned upper;

            __asm__ volatile("vextractf128 $1, %%ymm7, %%xmm6\n\tvmovd %%xmm6, %0"
                             : "=r"(upper)
                             :
                             : "xmm6");
            atomic_store(&shared->upper, upper);
        }
        atomic_fetch_add(&shared->rounds, 1);
    }
}

static pid_t start(void)
{
    pid_t pid;

    shared = mmap(NULL, sizeof *shared, PROT_READ | PROT_WRITE, MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    assert_true(shared != MAP_FAILED);
    pid = fork();
    if (pid == 0)
        be_traced();
    assert_true(pid > 0);
    while (atomic_load(&shared->rounds) == 0)
        (void)usleep(100);
    return pid;
}

static void stop(pid_t pid)
{
    int status;

    assert_int_equal(ptrace(PTRACE_SEIZE, pid, 0, PTRACE_O_TRACESYSGOOD), 0);
    assert_int_equal(ptrace(PTRACE_INTERRUPT, pid, 0, 0), 0);
    assert_int_equal(waitpid(pid, &status, __WALL), pid);
    assert_true(WIFSTOPPED(status));
}

static void let_go_and_end(pid_t pid)
{
    unsigned before = atomic_load(&shared->rounds);

    assert_int_equal(ptrace(PTRACE_DETACH, pid, 0, 0), 0);
    while (atomic_load(&shared->rounds) < before + 100)
        (void)usleep(100);
    assert_false(atomic_load(&shared->broken));
    assert_int_equal(kill(pid, SIGKILL), 0);
    assert_int_equal(waitpid(pid, NULL, 0), pid);
}

static struct tracee borrow(pid_t pid)
{
    struct tracee tracee;
    int proc = open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC);

    assert_int_equal(tracee_borrow(&tracee, proc, pid), 0);
    (void)close(proc);
    return tracee;
}

static void test_calls(void **state)
{
    pid_t pid = start();
    struct tracee tracee;

    (void)state;
    stop(pid);
    tracee = borrow(pid);
    assert_int_equal(tracee_call(&tracee, SYS_getpid, 0, 0, 0, 0), pid);
    assert_int_equal(tracee_call(&tracee, SYS_close, -1, 0, 0, 0), -EBADF);
    assert_int_equal(tracee_return(&tracee), 0);
    let_go_and_end(pid);
}

/* A signal that comes meanwhile is there afterwards, and one that stops the process, too. */
static void test_signals_wait(void **state)
{
    pid_t pid = start();
    struct tracee tracee;
    int status;

    (void)state;
    stop(pid);
    tracee = borrow(pid);
    assert_int_equal(kill(pid, SIGUSR1), 0);
    assert_int_equal(kill(pid, SIGSTOP), 0);
    assert_int_equal(tracee_call(&tracee, SYS_getppid, 0, 0, 0, 0), getpid());
    assert_false(atomic_load(&shared->broken));
    assert_int_equal(tracee_return(&tracee), 0);
    assert_int_equal(ptrace(PTRACE_DETACH, pid, 0, 0), 0);
    assert_int_equal(waitpid(pid, &status, WUNTRACED), pid);
    assert_true(WIFSTOPPED(status) && WSTOPSIG(status) == SIGSTOP);
    assert_int_equal(kill(pid, SIGCONT), 0);
    while (!atomic_load(&shared->broken)) /* the handler of SIGUSR1 */
        (void)usleep(100);
    assert_int_equal(kill(pid, SIGKILL), 0);
    assert_int_equal(waitpid(pid, NULL, 0), pid);
}

static void test_memory(void **state)
{
    const uint64_t numbers[2] = {0x1122334455667788, 42};
    uint64_t seen[2] = {0};
    pid_t pid = start();
    struct tracee tracee;
    unsigned long room;

    (void)state;
    stop(pid);
    tracee = borrow(pid);
    room = tracee_map(&tracee, 100, PROT_READ);
    assert_true(room);
    assert_int_equal(tracee_write(&tracee, room, numbers, sizeof numbers), 0);
    assert_int_equal(tracee_read(&tracee, room, seen, sizeof seen), 0);
    assert_memory_equal(seen, numbers, sizeof numbers);
    tracee_unmap(&tracee, room, 100);
    assert_int_equal(tracee_read(&tracee, room, seen, sizeof seen), -EFAULT);
    assert_int_equal(tracee_return(&tracee), 0);
    let_go_and_end(pid);
}

static void test_state(void **state)
{
    const uint64_t component = 1 << UPPER_HALVES, halves[16][2] = {[7] = {0x1234, 1}};
    pid_t pid;
    struct tracee tracee;
    unsigned long room;
    unsigned size, offset = 0, more, last;

    (void)state;
    if (!__builtin_cpu_supports("avx") ||
        !__get_cpuid_count(0xd, UPPER_HALVES, &size, &offset, &more, &last))
        skip();
    pid = start();
    stop(pid);
    tracee = borrow(pid);
    room = tracee_map(&tracee, CODE + TRACEE_CODE_SIZE, PROT_READ | PROT_EXEC);
    assert_true(room);
    assert_int_equal(tracee_write(&tracee, room + HEADER, &component, sizeof component), 0);
    assert_int_equal(tracee_write(&tracee, room + offset, halves, sizeof halves), 0);
    assert_int_equal(tracee_load_state(&tracee, room, room + CODE, component), 0);
    tracee_unmap(&tracee, room, CODE + TRACEE_CODE_SIZE);
    assert_int_equal(tracee_return(&tracee), 0);
    let_go_and_end(pid);
    assert_int_equal(atomic_load(&shared->upper), 0x1234);
}

/* An area that makes no sense: the thread is not lost, and the failure is told. */
static void test_bad_state(void **state)
{
    const uint64_t unknown = 1ULL << 62;
    pid_t pid = start();
    struct tracee tracee;
    unsigned long room;

    (void)state;
    stop(pid);
    tracee = borrow(pid);
    room = tracee_map(&tracee, CODE + TRACEE_CODE_SIZE, PROT_READ | PROT_EXEC);
    assert_int_equal(tracee_write(&tracee, room + HEADER, &unknown, sizeof unknown), 0);
    assert_int_equal(tracee_load_state(&tracee, room, room + CODE, 1 << UPPER_HALVES), -EFAULT);
    tracee_unmap(&tracee, room, CODE + TRACEE_CODE_SIZE);
    assert_int_equal(tracee_return(&tracee), 0);
    let_go_and_end(pid);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_calls),     cmocka_unit_test(test_signals_wait),
        cmocka_unit_test(test_memory),    cmocka_unit_test(test_state),
        cmocka_unit_test(test_bad_state),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
