/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/companion.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/page.h"
#include "host/criu/inside/core/threads.h"
#include "host/criu/inside/guard/undo-log.h"

enum {
    FLAGS = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM |
            CLONE_PTRACE | CLONE_PARENT_SETTID | CLONE_CHILD_CLEARTID,
    THREAD_ID = 2 * PAGE - sizeof(uint64_t), /* offset of a word that is not 0 while it runs */
};

/* The code of the companion. The stopped thread executes the first instruction, the clone(2) that
 * creates the companion, and is stopped again behind it. The companion goes on from there. Behind
 * the code follows the list of calls, which ends with a call whose number is 0 (read(2), which is
 * of no use here). */
__asm__(".pushsection .rodata\n"
        ".balign 8\n"
        "companion_code:\n"
        "    syscall\n"
        "    lea companion_end(%rip), %r12\n"
        "next_call:\n"
        "    cmpq $0, 0(%r12)\n"
        "    je no_more_calls\n"
        "    mov 40(%r12), %r13\n" /* times */
        "again:\n"
        "    mov 0(%r12), %rax\n"
        "    mov 8(%r12), %rdi\n"
        "    mov 16(%r12), %rsi\n"
        "    mov 24(%r12), %rdx\n"
        "    mov 32(%r12), %rbx\n" /* first */
        "    test %rbx, %rbx\n"
        "    jz arguments_set\n"
        "    mov (%rbx), %rdi\n"
        "arguments_set:\n"
        "    xor %r10d, %r10d\n"
        "    xor %r8d, %r8d\n"
        "    xor %r9d, %r9d\n"
        "    syscall\n"
        "    test %rax, %rax\n"
        "    js made\n"
        "    dec %r13\n"
        "    jnz again\n"
        "made:\n"
        "    mov 48(%r12), %rbx\n" /* result */
        "    mov %rax, (%rbx)\n"
        "    add $56, %r12\n"
        "    jmp next_call\n"
        "no_more_calls:\n"
        "    xor %edi, %edi\n"
        "    mov $60, %eax\n" /* exit */
        "    syscall\n"
        "    hlt\n"
        ".balign 8\n"
        "companion_end:\n"
        ".popsection\n");

extern const uint8_t companion_code[], companion_end[];

_Static_assert(sizeof(struct companion_call) == 56, "the code above counts on it");

/* Finds the companion when the process is in another pid namespace: clone(2) has returned an id of
 * that namespace. `inner`: the returned id. */
static pid_t find_last_thread(int proc, pid_t thread, uint32_t inner)
{
    struct thread_ids ids;
    struct dirent *entry;
    pid_t last = 0;
    char path[32];
    DIR *tasks;
    int fd;

    (void)snprintf(path, sizeof path, "%d/task", (int)thread);
    fd = openat(proc, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    tasks = fd < 0 ? NULL : fdopendir(fd);
    /* The newest thread is the last one here. */
    while (tasks && (entry = readdir(tasks))) {
        if (entry->d_name[0] != '.')
            last = (pid_t)strtol(entry->d_name, NULL, 10);
    }
    if (tasks)
        (void)closedir(tasks);
    return last && thread_ids_read(proc, last, &ids) == 0 && ids.thread == inner ? last : 0;
}

static bool shares_process_ids(int proc, pid_t thread)
{
    struct stat own, other;
    char path[32];

    (void)snprintf(path, sizeof path, "%d/ns/pid", (int)thread);
    return fstatat(proc, "self/ns/pid", &own, 0) == 0 && fstatat(proc, path, &other, 0) == 0 &&
           own.st_ino == other.st_ino && own.st_dev == other.st_dev;
}

static int wait_for_companion(pid_t companion, int *ret_status)
{
    while (syscall(SYS_wait4, companion, ret_status, __WALL, NULL) < 0) {
        if (errno != EINTR)
            return -errno;
    }
    return 0;
}

/* Lets the companion run, and waits for its end. */
static int await_companion_end(pid_t companion)
{
    int status, r = wait_for_companion(companion, &status);

    /* A traced thread that clones with CLONE_PTRACE starts a thread that is traced, too, and
     * stopped at its first instruction. */
    while (r == 0 && WIFSTOPPED(status)) {
        if (syscall(SYS_ptrace, PTRACE_CONT, companion, 0, 0) < 0)
            return -errno;
        r = wait_for_companion(companion, &status);
    }
    return r < 0 || (WIFEXITED(status) && WEXITSTATUS(status) == 0) ? r : -ECANCELED;
}

static int start_companion(struct tracee *tracee, int proc, unsigned long code)
{
    unsigned long entry = tracee->entry;
    pid_t companion = 0;
    long inner;
    int r;

    /* The tracee makes its system calls from `entry`. Here it has to be the start of the
     * companion's code, because the new thread continues at the next instruction. */
    tracee->entry = code;
    /* If CRIU is killed, its guard sees there when the companion has ended. */
    undo_log_set_companion(code + THREAD_ID);
    inner =
        tracee_call(tracee, SYS_clone, FLAGS, 0, (long)code + THREAD_ID, (long)code + THREAD_ID);
    tracee->entry = entry;
    if (inner >= 0)
        companion = shares_process_ids(proc, tracee->thread)
                        ? (pid_t)inner
                        : find_last_thread(proc, tracee->thread, (uint32_t)inner);
    r = inner < 0 ? (int)inner : companion ? await_companion_end(companion) : -ESRCH;
    undo_log_set_companion(0);
    return r;
}

unsigned long companion_map(struct tracee *tracee)
{
    /* PR_SET_MDWE denies a process memory that is writable and executable. */
    unsigned long code = tracee_map(tracee, 2 * PAGE, PROT_READ | PROT_EXEC);

    if (!code ||
        tracee_call(tracee, SYS_mprotect, (long)code + PAGE, PAGE, PROT_READ | PROT_WRITE, 0) == 0)
        return code;
    companion_unmap(tracee, code);
    return 0;
}

void companion_unmap(struct tracee *tracee, unsigned long code)
{
    tracee_unmap(tracee, code, 2 * PAGE);
}

int companion_run(struct tracee *tracee, int proc, unsigned long code,
                  const struct companion_call *calls, size_t count)
{
    const size_t length = (size_t)(companion_end - companion_code);
    int r;

    if (count > COMPANION_CALLS_MAXIMUM)
        return -E2BIG;
    r = tracee_write(tracee, code, companion_code, length);
    if (r == 0)
        r = tracee_write(tracee, code + length, calls, count * sizeof *calls);
    return r < 0 ? r : start_companion(tracee, proc, code);
}
