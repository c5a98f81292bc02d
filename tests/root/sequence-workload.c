/* SPDX-License-Identifier: Apache-2.0 */
/* A thread runs in a restartable sequence that reaches up to the end of the address space, and so
 * covers the code that CRIU puts into the process. The abort handler ends the process if it is
 * entered on another stack than its own, which means that it runs in CRIU's place. The main thread
 * answers each SIGUSR1. */
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/rseq.h>

_Static_assert(RSEQ_SIG == 0x53053053, "the signature in front of the abort handler");

/* run_sequence(field of struct rseq, descriptor, flag that it sets) does not return. */
__asm__(".text\n"
        ".globl run_sequence, abort_handler, sequence_start\n"
        "run_sequence: mov %rsp, %r12\nmov %rdi, %r13\nmov %rsi, %r14\nmov %rdx, %r15\n"
        "jmp abort_handler\n"
        "in_place_of_criu: mov $231, %eax\nmov $99, %edi\nsyscall\n" /* exit_group(99) */
        ".long 0x53053053\n"
        "abort_handler: cmp %rsp, %r12\njne in_place_of_criu\nmov %r14, (%r13)\n"
        "sequence_start: movl $1, (%r15)\npause\njmp sequence_start\n");
void run_sequence(void *field, const struct rseq_cs *descriptor, int *inside);
extern const char abort_handler[], sequence_start[];

static int inside;

static void *run(void *unused)
{
    struct rseq *area = (void *)((char *)__builtin_thread_pointer() + __rseq_offset);
    const struct rseq_cs descriptor = {.start_ip = (uintptr_t)sequence_start,
                                       .post_commit_offset =
                                           (UINT64_C(1) << 47) - 8192 - (uintptr_t)sequence_start,
                                       .abort_ip = (uintptr_t)abort_handler};

    run_sequence(&area->rseq_cs, &descriptor, &inside);
    return unused;
}

static void wait_for_sequence(void)
{
    __atomic_store_n(&inside, 0, __ATOMIC_SEQ_CST);
    while (!__atomic_load_n(&inside, __ATOMIC_SEQ_CST))
        (void)sched_yield();
}

int main(void)
{
    sigset_t wanted;
    pthread_t thread;
    int number;

    (void)setvbuf(stdout, NULL, _IOLBF, 0);
    (void)sigemptyset(&wanted);
    (void)sigaddset(&wanted, SIGUSR1);
    if (sigprocmask(SIG_BLOCK, &wanted, NULL) < 0)
        return 1;
    if (__rseq_size == 0) {
        (void)puts("skip: the C library has not registered restartable sequences");
        return 0;
    }
    if (pthread_create(&thread, NULL, run, NULL) != 0)
        return 1;
    wait_for_sequence();
    (void)puts("ready");
    for (int count = 1; sigwait(&wanted, &number) == 0; count++) {
        wait_for_sequence();
        (void)printf("ok %d\n", count);
    }
    return 1;
}
