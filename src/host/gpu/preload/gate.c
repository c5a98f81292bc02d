/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/gate.h"

#include <errno.h>
#include <linux/futex.h>
#include <pthread.h>
#include <stddef.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum {
    PAUSE_NSEC = 50 * 1000,
    THREADS_AT_ONCE = 64,
    /* Offsets in a stack frame of enter.S, below its address. */
    FRAME_MARK = 16,
    FRAME_RETURN = FRAME_MARK + 8 * 10 + 8, /* behind the copied arguments */
};

_Static_assert(offsetof(struct gate_thread, calls) == 0, "enter.S");
_Static_assert(offsetof(struct gate_thread, frame) == 8, "enter.S");

__thread struct gate_thread *gate_thread __attribute__((tls_model("initial-exec")));
uint32_t gate_closed;
void *gate_functions[GATE_STUBS];

static uint32_t admitted; /* number of calls that may still pass the closed gate */
static uint32_t changes;  /* waiting threads look again when it changes */

static struct gate_thread *threads; /* one for each thread, also for those that have ended */
static pthread_mutex_t gate_mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_key_t thread_end;
static pthread_once_t thread_end_once = PTHREAD_ONCE_INIT;

static void thread_ended(void *thread)
{
    __atomic_store_n(&((struct gate_thread *)thread)->used, 0, __ATOMIC_RELEASE);
    gate_thread = NULL;
}

static void make_thread_end(void)
{
    (void)pthread_key_create(&thread_end, thread_ended);
}

/* Call it with the mutex held. */
static struct gate_thread *find_unused(void)
{
    struct gate_thread *some;

    for (struct gate_thread *each = threads; each; each = each->next) {
        if (!__atomic_load_n(&each->used, __ATOMIC_ACQUIRE))
            return each;
    }
    some = mmap(NULL, THREADS_AT_ONCE * sizeof *some, PROT_READ | PROT_WRITE,
                MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
    if (some == MAP_FAILED)
        return NULL;
    for (size_t i = 0; i < THREADS_AT_ONCE; i++) {
        some[i].next = threads;
        __atomic_store_n(&threads, &some[i], __ATOMIC_RELEASE);
    }
    return some;
}

static struct gate_thread *register_thread(void)
{
    static struct gate_thread shared; /* without memory all threads share this one */
    struct gate_thread *found;

    (void)pthread_once(&thread_end_once, make_thread_end);
    (void)pthread_mutex_lock(&gate_mutex);
    found = find_unused();
    if (found) {
        found->calls = 0;
        __atomic_store_n(&found->used, 1, __ATOMIC_RELEASE);
    }
    (void)pthread_mutex_unlock(&gate_mutex);
    if (!found)
        return &shared;
    (void)pthread_setspecific(thread_end, found);
    gate_thread = found;
    return found;
}

/* Whether the memory at `address` has a value. */
static bool has_word(uintptr_t address, uintptr_t value)
{
    const struct timespec at_once = {.tv_sec = 0};

    /* The stack of another thread may be unmapped at any time, so the kernel compares: futex(2)
     * returns at once if the value differs or the memory is not there. It compares the lower half
     * of an address, which is enough. */
    return syscall(SYS_futex, address, FUTEX_WAIT_PRIVATE, (uint32_t)value, &at_once, NULL, 0) ==
               0 ||
           (errno != EAGAIN && errno != EFAULT);
}

/* Whether the program has left the driver by longjmp(3). */
static bool frame_is_left(const struct gate_thread *thread)
{
    /* Such a call was not counted out. But enter.S has put a value into its frame, which stays
     * there as long as the call lasts, and is soon overwritten afterwards. */
    return !has_word(__atomic_load_n(&thread->frame, __ATOMIC_ACQUIRE) - FRAME_MARK,
                     (uintptr_t)thread);
}

/* Whether a call may pass although the gate is closed. */
static bool take_admission(void)
{
    uint32_t left = __atomic_load_n(&admitted, __ATOMIC_SEQ_CST);

    while (left > 0) {
        if (__atomic_compare_exchange_n(&admitted, &left, left - 1, false, __ATOMIC_SEQ_CST,
                                        __ATOMIC_SEQ_CST))
            return true;
    }
    return false;
}

static void wake_waiting(void)
{
    /* The counter changes first. A thread that has looked at the gate before, and is about to
     * sleep, is then refused by the kernel and looks again. */
    (void)__atomic_fetch_add(&changes, 1, __ATOMIC_SEQ_CST);
    (void)syscall(SYS_futex, &changes, FUTEX_WAKE_PRIVATE, INT32_MAX, NULL, NULL, 0);
}

/* Handles the cases that enter.S does not: the first call of a thread, calls from callbacks, frames
 * that were left by longjmp(3), and a closed gate. Returns with the call counted in. */
struct gate_thread *gate_enter_slowly(uintptr_t frame)
{
    struct gate_thread *thread = gate_thread;
    int before = errno;

    if (!thread)
        thread = register_thread();
    /* Stacks grow downwards. If the frame of the earlier call is not above this one, that call was
     * left without a return. */
    if (thread->calls > 0 && (thread->frame <= frame || frame_is_left(thread) ||
                              !has_word(thread->frame - FRAME_RETURN, (uintptr_t)gate_return)))
        __atomic_store_n(&thread->calls, 0, __ATOMIC_RELEASE);
    /* A call from a callback: it must pass, because the driver waits for the callback. */
    if (thread->calls > 0) {
        thread->calls++;
        errno = before;
        return thread;
    }
    __atomic_store_n(&thread->frame, frame, __ATOMIC_RELEASE);
    *(uintptr_t *)(frame - FRAME_MARK) = (uintptr_t)thread;
    for (;;) {
        uint32_t seen = __atomic_load_n(&changes, __ATOMIC_SEQ_CST);

        /* Counted in before the look at the gate. The service closes the gate before it looks at
         * the counts, so at least one of the two sees the other. */
        __atomic_store_n(&thread->calls, 1, __ATOMIC_SEQ_CST);
        if (!__atomic_load_n(&gate_closed, __ATOMIC_SEQ_CST) || take_admission())
            break;
        __atomic_store_n(&thread->calls, 0, __ATOMIC_RELEASE);
        (void)syscall(SYS_futex, &changes, FUTEX_WAIT_PRIVATE, seen, NULL, NULL, 0);
    }
    errno = before;
    return thread;
}

void *gate_wrap(void *function)
{
    void *found = function;

    (void)pthread_mutex_lock(&gate_mutex);
    for (size_t i = 0; i < GATE_STUBS; i++) {
        if (!gate_functions[i])
            gate_functions[i] = function;
        if (gate_functions[i] == function) {
            found = (void *)(uintptr_t)gate_stubs[i];
            break;
        }
    }
    (void)pthread_mutex_unlock(&gate_mutex);
    return found;
}

static bool has_calls_inside(void)
{
    for (struct gate_thread *each = __atomic_load_n(&threads, __ATOMIC_ACQUIRE); each;
         each = each->next) {
        if (__atomic_load_n(&each->used, __ATOMIC_ACQUIRE) &&
            __atomic_load_n(&each->calls, __ATOMIC_SEQ_CST) > 0 && !frame_is_left(each))
            return true;
    }
    return false;
}

static uint64_t now_nsec(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (uint64_t)now.tv_sec * 1000000000 + (uint64_t)now.tv_nsec;
}

int gate_admit(unsigned calls, unsigned timeout_msec)
{
    const struct timespec pause = {.tv_nsec = PAUSE_NSEC};
    uint64_t deadline = now_nsec() + (uint64_t)timeout_msec * 1000000;

    __atomic_store_n(&admitted, calls, __ATOMIC_SEQ_CST);
    __atomic_store_n(&gate_closed, 1, __ATOMIC_SEQ_CST);
    if (calls > 0)
        wake_waiting();
    while (has_calls_inside() || __atomic_load_n(&admitted, __ATOMIC_SEQ_CST) > 0) {
        if (now_nsec() > deadline)
            return has_calls_inside() ? -ETIMEDOUT : 0;
        (void)nanosleep(&pause, NULL);
    }
    return 0;
}

int gate_close(unsigned timeout_msec)
{
    int r = gate_admit(0, timeout_msec);

    if (r < 0)
        gate_open();
    return r;
}

bool gate_is_quiet(void)
{
    return __atomic_load_n(&gate_closed, __ATOMIC_SEQ_CST) &&
           __atomic_load_n(&admitted, __ATOMIC_SEQ_CST) == 0 && !has_calls_inside();
}

void gate_open(void)
{
    __atomic_store_n(&admitted, 0, __ATOMIC_SEQ_CST);
    __atomic_store_n(&gate_closed, 0, __ATOMIC_SEQ_CST);
    wake_waiting();
}

void gate_forget_threads(void)
{
    gate_mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    /* After fork(2) the child has only the thread that called it. */
    for (struct gate_thread *each = threads; each; each = each->next) {
        if (each != gate_thread) {
            each->calls = 0;
            each->used = 0;
        }
    }
    gate_closed = admitted = 0;
}
