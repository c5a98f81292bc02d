/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

#include <errno.h>
#include <fcntl.h>
#include <pthread.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/proc/thread-id.h"
#include "host/gpu/driver/thread-mask.h"

static void levels(void **state)
{
    struct pid_levels found;
    pid_t tid;
    int fd;

    (void)state;
    assert_int_equal(pid_levels_of(getpid(), 0, &found), 0);
    assert_int_equal(found.ids[0], getpid());
    assert_int_equal(pid_levels_of(getpid(), gettid(), &found), 0);
    assert_int_equal(found.ids[0], gettid());
    assert_int_equal(pid_levels_of(0x7ffffff, 0, &found), -ESRCH);
    fd = pidfd_of(getpid());
    assert_true(fd >= 0);
    assert_int_equal(pid_levels_of_pidfd(fd, &found), 0);
    assert_int_equal(found.ids[0], getpid());
    assert_int_equal(pidfd_ended(fd), 0);
    (void)close(fd);
    assert_int_equal(thread_id_to_outer(getpid(), gettid(), &tid), 0);
    assert_int_equal(tid, gettid());
    assert_int_equal(thread_id_to_outer(getpid(), 0x7ffffff, &tid), -ESRCH);
    assert_true(pidfd_of(0x7ffffff) < 0);
}

static void *report_thread(void *ready)
{
    (void)!write(*(int *)ready, "", 1);
    for (;;)
        (void)pause();
    return NULL;
}

/* The first process of a pid namespace. Its second thread has the id there that the process has
 * outside. */
static void start_confusing_thread(int ready, pid_t outside)
{
    char text[16];
    int length = snprintf(text, sizeof text, "%d", (int)outside - 1);
    int last = open("/proc/sys/kernel/ns_last_pid", O_WRONLY | O_CLOEXEC);
    pthread_t thread;

    if (write(last, text, (size_t)length) == length &&
        pthread_create(&thread, NULL, report_thread, &ready) == 0)
        (void)pthread_join(thread, NULL);
    _exit(1);
}

static void same_id_in_two_namespaces(void **state)
{
    int ready[2], begin[2];
    pid_t first, tid;
    char byte;

    (void)state;
    if (geteuid() != 0) {
        print_message("needs root\n");
        skip();
    }
    assert_int_equal(pipe(ready), 0);
    assert_int_equal(pipe(begin), 0);
    first = (pid_t)syscall(SYS_clone, CLONE_NEWPID | SIGCHLD, 0, 0, 0, 0);
    if (first == 0) {
        pid_t outside = 0;

        (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
        (void)!read(begin[0], &outside, sizeof outside);
        start_confusing_thread(ready[1], outside);
    }
    (void)close(ready[1]);
    assert_int_equal(write(begin[1], &first, sizeof first), sizeof first);
    assert_int_equal(read(ready[0], &byte, 1), 1);
    assert_int_equal(thread_id_to_outer(first, first, &tid), 0);
    assert_true(tid != first);
    assert_int_equal(thread_id_to_outer(first, 1, &tid), 0);
    assert_int_equal(tid, first);
    assert_int_equal(thread_id_to_outer(first, first + 1, &tid), -ESRCH);
    (void)kill(first, SIGKILL);
    assert_int_equal(waitpid(first, NULL, 0), first);
    (void)close(ready[0]);
}

static void ended(void **state)
{
    struct pid_levels found;
    pid_t pid = fork();
    int fd;

    (void)state;
    if (pid == 0)
        _exit(0);
    fd = pidfd_of(pid);
    assert_int_equal(waitpid(pid, NULL, 0), pid);
    assert_int_equal(pidfd_ended(fd), 1);
    assert_int_equal(pid_levels_of_pidfd(fd, &found), -ESRCH);
    (void)close(fd);
}

static uint64_t mask_of(pid_t pid)
{
    uint64_t mask = 0;
    int status;

    assert_int_equal(ptrace(PTRACE_SEIZE, pid, NULL, NULL), 0);
    assert_int_equal(ptrace(PTRACE_INTERRUPT, pid, NULL, NULL), 0);
    assert_int_equal(waitpid(pid, &status, __WALL), pid);
    assert_int_equal(ptrace(PTRACE_GETSIGMASK, pid, (void *)sizeof mask, &mask), 0);
    assert_int_equal(ptrace(PTRACE_DETACH, pid, NULL, NULL), 0);
    return mask;
}

/* A child that has blocked these signals, and traces `tracee` unless that is 0. Then it ends by
 * itself, a moment after it has said so. */
static pid_t child_with(uint64_t mask, pid_t tracee)
{
    int ready[2];
    char byte;
    pid_t pid;

    assert_int_equal(pipe(ready), 0);
    pid = fork();
    if (pid == 0) {
        /* The C library would leave out the signals that it keeps for itself. */
        (void)syscall(SYS_rt_sigprocmask, SIG_SETMASK, &mask, NULL, sizeof mask);
        (void)prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY);
        if (tracee && ptrace(PTRACE_SEIZE, tracee, NULL, NULL) < 0)
            _exit(1);
        (void)!write(ready[1], "", 1);
        while (!tracee)
            (void)pause();
        (void)usleep(20000);
        _exit(0);
    }
    (void)close(ready[1]);
    assert_int_equal(read(ready[0], &byte, 1), 1);
    (void)close(ready[0]);
    return pid;
}

static void masks(void **state)
{
    const uint64_t wanted = UINT64_C(1) << (SIGUSR1 - 1);
    pid_t pid = child_with(THREAD_MASK_TRAP_ONLY, 0);
    const pid_t tracer = child_with(0, pid);

    (void)state;
    assert_int_equal(thread_mask_repair(pid, pid, wanted), 0);
    assert_true(mask_of(pid) == wanted);
    (void)waitpid(tracer, NULL, 0);
    (void)kill(pid, SIGKILL);
    (void)waitpid(pid, NULL, 0);
    /* Another mask is nobody's leftover. */
    pid = child_with(0, 0);
    assert_int_equal(thread_mask_repair(pid, pid, wanted), 0);
    assert_true(mask_of(pid) == 0);
    (void)kill(pid, SIGKILL);
    (void)waitpid(pid, NULL, 0);
    assert_int_equal(thread_mask_repair(0x7ffffff, 0x7ffffff, wanted), -ENOENT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(levels),
        cmocka_unit_test(same_id_in_two_namespaces),
        cmocka_unit_test(ended),
        cmocka_unit_test(masks),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
