/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/ending.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/parse.h"

enum {
    EXITING = 4, /* PF_EXITING of the kernel */
    KILL_TIMEOUT_MSEC = 10000,

    /* Fields of "stat", counted from the closing parenthesis of the name. */
    FIELD_FLAGS = 8,
    FIELD_EXIT_CODE = 51,
};

/* Reads a numeric field of "stat". The name of the program may contain blanks and parentheses, so
 * fields are counted from the last closing parenthesis. */
static int read_stat_field(int directory, const char *id, int number, uint64_t *ret_value)
{
    CLEANUP(free_ptr) char *path = text_format("%s/stat", id);
    CLEANUP(free_ptr) char *text = NULL;
    char *rest, *field = NULL;
    int r = file_read(directory, path, 4096, &text, NULL);

    if (r < 0)
        return r;
    rest = strrchr(text, ')');
    if (rest)
        rest[strcspn(rest, "\n")] = 0;
    for (int i = 0; rest && i < number; i++)
        field = parse_field(&rest);
    return field ? parse_number(field, 10, ret_value) : -EINVAL;
}

static bool is_exiting(int tasks, const char *tid)
{
    uint64_t flags = 0;

    return read_stat_field(tasks, tid, FIELD_FLAGS, &flags) < 0 || flags & EXITING;
}

bool thread_is_exiting(int directory, pid_t tid)
{
    CLEANUP(free_ptr) char *path = text_format("task/%d", (int)tid);

    return is_exiting(directory, path);
}

int process_await_end(pid_t pid, int timeout_msec, int *ret_status)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d", (int)pid);
    CLEANUP(close_fd) int process = (int)syscall(SYS_pidfd_open, pid, 0);
    uint64_t status = 0;
    int r;

    if (process < 0)
        return -errno;
    r = fd_wait(process, POLLIN, timeout_msec);
    if (r < 0)
        return r == -ETIMEDOUT ? 0 : r;
    if (read_stat_field(AT_FDCWD, path, FIELD_EXIT_CODE, &status) < 0)
        return -ESRCH;
    *ret_status = (int)status;
    return 1;
}

char *process_end_text(int status)
{
    if (WIFEXITED(status))
        return text_format("with status %d", WEXITSTATUS(status));
    return text_format("by signal %d (%s)", WTERMSIG(status), strsignal(WTERMSIG(status)));
}

static bool has_kill_pending(int tasks, const char *tid)
{
    static const char *const names[] = {"SigPnd:", "ShdPnd:"};
    CLEANUP(free_ptr) char *path = text_format("%s/status", tid);
    CLEANUP(free_ptr) char *text = NULL;

    if (file_read(tasks, path, 65536, &text, NULL) < 0)
        return true;
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        const char *value = strstr(text, names[i]);

        if (value && strtoull(value + strlen(names[i]), NULL, 16) >> (SIGKILL - 1) & 1)
            return true;
    }
    return false;
}

const char *termination_signal_name(uint64_t pending)
{
    static const struct {
        int number;
        const char *name;
    } signals[] = {{SIGTERM, "SIGTERM"}, {SIGINT, "SIGINT"}, {SIGQUIT, "SIGQUIT"}};

    for (size_t i = 0; i < sizeof signals / sizeof signals[0]; i++) {
        if (pending >> (signals[i].number - 1) & 1)
            return signals[i].name;
    }
    return NULL;
}

bool process_is_ending(pid_t pid)
{
    CLEANUP(close_fd) int proc = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);

    return process_is_ending_at(proc, pid);
}

bool process_is_ending_at(int proc, pid_t pid)
{
    CLEANUP(free_ptr) char *path = text_format("%d/task", (int)pid);
    int fd = openat(proc, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_directory) DIR *tasks = fd < 0 ? NULL : fdopendir(fd);
    const struct dirent *entry;

    while (tasks && (entry = readdir(tasks))) {
        if (entry->d_name[0] != '.' && !is_exiting(dirfd(tasks), entry->d_name) &&
            !has_kill_pending(dirfd(tasks), entry->d_name))
            return false;
    }
    return true;
}

static bool is_in_mount_namespace(int proc, const char *pid, uint64_t mount_namespace)
{
    CLEANUP(free_ptr) char *path = text_format("%s/ns/mnt", pid);
    struct stat st;

    return fstatat(proc, path, &st, 0) == 0 && (uint64_t)st.st_ino == mount_namespace;
}

/* Sends SIGKILL to each process and returns their number. `ret_process` is a pidfd of one of them,
 * or -1. */
static unsigned kill_processes(int proc, uint64_t mount_namespace, pid_t except, int *ret_process)
{
    int again = openat(proc, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_directory) DIR *directory = again < 0 ? NULL : fdopendir(again);
    const struct dirent *entry;
    unsigned killed = 0;
    int pid;

    *ret_process = -1;
    while (directory && (entry = readdir(directory))) {
        CLEANUP(close_fd) int process = -1;

        if (text_to_int(entry->d_name, &pid) < 0 || pid == getpid() || pid == except)
            continue;
        /* The pidfd is opened before the namespace is checked. If the process ends in between and
         * the kernel reuses its id, the signal fails instead of killing an unrelated process. */
        process = (int)syscall(SYS_pidfd_open, pid, 0);
        if (process < 0 || !is_in_mount_namespace(proc, entry->d_name, mount_namespace) ||
            syscall(SYS_pidfd_send_signal, process, SIGKILL, NULL, 0) < 0)
            continue;
        killed++;
        close_fd(ret_process);
        *ret_process = steal_fd(&process);
    }
    return killed;
}

unsigned mount_namespace_kill(int proc, uint64_t mount_namespace, pid_t except)
{
    uint64_t deadline = clock_now_usec() + (uint64_t)KILL_TIMEOUT_MSEC * 1000, now;
    unsigned total = 0;

    /* A process can fork after its directory entry was read and before it is killed. So this
     * repeats until the namespace has no processes left. */
    for (bool first = true; (now = clock_now_usec()) < deadline; first = false) {
        CLEANUP(close_fd) int process = -1;
        unsigned killed = kill_processes(proc, mount_namespace, except, &process);

        if (killed == 0)
            break;
        if (first)
            total = killed;
        (void)fd_wait(process, POLLIN, (int)((deadline - now) / 1000));
    }
    return total;
}

uint64_t oom_kill_count(void)
{
    static const char key[] = "\noom_kill ";
    CLEANUP(free_ptr) char *text = NULL;
    const char *line =
        file_read(AT_FDCWD, "/proc/vmstat", 1 << 20, &text, NULL) < 0 ? NULL : strstr(text, key);

    return line ? parse_leading_number(line + strlen(key)) : 0;
}
