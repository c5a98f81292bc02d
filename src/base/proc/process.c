/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/process.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/secret.h"
#include "base/basic/text.h"
#include "base/proc/parse.h"

#define STATUS_MAX ((size_t)1 << 20)
#define COMMAND_MAX 4096
#define PIDS_MAX 4194304 /* the kernel's PID_MAX_LIMIT */

int process_error(struct error *error, int number, pid_t pid, const char *what)
{
    CLEANUP(free_ptr)
    char *name = pid ? text_format("process %d", (int)pid) : text_copy("the process");

    number = number < 0 ? -number : number;
    if (number == ESRCH || number == ENOENT)
        return error_set(error, "process-gone", ESRCH, "Can't find %s", name);
    return error_set(error, "process-unreadable", number, "Can't read %s of %s", what, name);
}

int process_open(pid_t pid, int *ret_fd, struct error *error)
{
    char path[32];
    int fd;

    if (pid <= 0)
        return process_error(error, ESRCH, pid, "the directory in /proc");
    (void)snprintf(path, sizeof path, "/proc/%d", (int)pid);
    fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0)
        return process_error(error, errno, pid, "the directory in /proc");
    *ret_fd = fd;
    return 0;
}

/* Parses the fields of "stat" after the name. The first is the state, field 3 of
 * proc_pid_stat(5). */
static int parse_stat_fields(char *cursor, struct process *process)
{
    uint64_t values[20];
    char *field = parse_field(&cursor);

    if (!field || strlen(field) != 1)
        return -EINVAL;
    process->state = *field;
    for (int i = 0; i < 19; i++) {
        field = parse_field(&cursor);
        if (!field)
            return -EINVAL;
        /* Priorities and the process group of a missing terminal can be negative. They are not
         * used. */
        if (parse_number(*field == '-' ? field + 1 : field, 10, &values[i]) < 0)
            return -EINVAL;
    }
    process->ppid = (pid_t)values[0];
    process->pgid = (pid_t)values[1];
    process->sid = (pid_t)values[2];
    process->terminal = (unsigned)values[3];
    process->kernel_thread = values[5] & 0x00200000; /* PF_KTHREAD */
    process->forked = values[5] & 0x40;              /* PF_FORKNOEXEC */
    process->ticks = values[10] + values[11] + values[12] + values[13];
    process->threads = (unsigned)values[16];
    process->start_time = values[18];
    return 0;
}

int process_parse_stat(char *text, struct process *process)
{
    /* The name of the program can contain blanks and parentheses: it ends at the last
     * parenthesis. */
    char *open = strchr(text, '('), *close = strrchr(text, ')');
    size_t length;

    if (!open || !close || close < open || open == text)
        return -EINVAL;
    open[-1] = 0;
    if (parse_pid(text, &process->pid) < 0)
        return -EINVAL;
    length = (size_t)(close - open - 1);
    if (length >= sizeof process->comm)
        length = sizeof process->comm - 1;
    memcpy(process->comm, open + 1, length);
    process->comm[length] = 0;
    return parse_stat_fields(close + 1, process);
}

static pid_t last_pid(const char *value)
{
    const char *last = strrchr(value, '\t');
    pid_t pid = 0;

    (void)parse_pid(last ? last + 1 : value, &pid);
    return pid;
}

static int parse_levels(char *value, struct process *process)
{
    unsigned count = 0;
    char *field;

    while ((field = parse_field(&value))) {
        if (count == PROCESS_PID_LEVELS || parse_pid(field, &process->level_pids[count]) < 0)
            return -EINVAL;
        count++;
    }
    if (count == 0)
        return -EINVAL;
    process->pid_depth = count;
    process->inner_pid = process->level_pids[count - 1];
    return 0;
}

/* Returns the effective id, the second of the four in a "Uid" or "Gid" line. */
static unsigned effective_id(const char *value)
{
    value += strcspn(value, " \t");
    return (unsigned)parse_leading_number(value);
}

static uint64_t parse_kibibytes(const char *value)
{
    uint64_t bytes;

    if (__builtin_mul_overflow(parse_leading_number(value), (uint64_t)1024, &bytes))
        return UINT64_MAX;
    return bytes;
}

static uint64_t parse_signal_mask(const char *value)
{
    uint64_t mask = 0;

    (void)parse_number(value, 16, &mask);
    return mask;
}

static int parse_status_line(char *line, struct process *process)
{
    const char *value;

    if ((value = parse_value(line, "NSpid")))
        return parse_levels((char *)(uintptr_t)value, process);
    if ((value = parse_value(line, "NSpgid")))
        process->inner_pgid = last_pid(value);
    else if ((value = parse_value(line, "NSsid")))
        process->inner_sid = last_pid(value);
    else if ((value = parse_value(line, "TracerPid")))
        (void)parse_pid(value, &process->tracer);
    else if ((value = parse_value(line, "Uid")))
        process->uid = effective_id(value);
    else if ((value = parse_value(line, "Gid")))
        process->gid = effective_id(value);
    else if ((value = parse_value(line, "CapEff")))
        (void)parse_number(value, 16, &process->capabilities);
    else if ((value = parse_value(line, "SigPnd")) || (value = parse_value(line, "ShdPnd")))
        process->pending |= parse_signal_mask(value);
    else if ((value = parse_value(line, "SigCgt")) || (value = parse_value(line, "SigIgn")))
        process->handled |= parse_signal_mask(value);
    else if ((value = parse_value(line, "Seccomp")))
        process->seccomp = (int)parse_leading_number(value);
    else if ((value = parse_value(line, "VmRSS")))
        process->rss_bytes = parse_kibibytes(value);
    else if ((value = parse_value(line, "RssAnon")))
        process->rss_anonymous_bytes = parse_kibibytes(value);
    else if ((value = parse_value(line, "RssShmem")))
        process->rss_shared_bytes = parse_kibibytes(value);
    else if ((value = parse_value(line, "VmSwap")))
        process->swap_bytes = parse_kibibytes(value);
    else if ((value = parse_value(line, "HugetlbPages")))
        process->hugetlb_bytes = parse_kibibytes(value);
    return 0;
}

int process_parse_status(char *text, struct process *process)
{
    char *line;

    process->pid_depth = 0;
    process->pending = 0;
    while ((line = parse_line(&text))) {
        int r = parse_status_line(line, process);

        if (r < 0)
            return r;
    }
    if (process->pid_depth == 0) { /* the kernel was built without pid namespaces */
        process->pid_depth = 1;
        process->level_pids[0] = process->inner_pid = process->pid;
        process->inner_pgid = process->pgid;
        process->inner_sid = process->sid;
    }
    return 0;
}

/* Joins arguments that are separated by zero bytes, and hides secrets in them. */
static char *join_arguments(const char *data, size_t length)
{
    CLEANUP(free_ptr) char *arguments = allocate(length + 1);
    struct buffer line = BUFFER_INIT(2 * COMMAND_MAX);
    const char *before = NULL;

    memcpy(arguments, data, length);
    for (const char *next = arguments; next <= arguments + length; next += strlen(next) + 1) {
        if (before)
            (void)buffer_append(&line, " ", 1);
        (void)secret_hide(&line, before, next);
        before = secret_next_before(before, next);
    }
    return line.data ? line.data : text_copy("");
}

/* They could move the cursor of a terminal, or hide text. */
static void blank_control_characters(char *text)
{
    for (char *c = text; *c; c++) {
        if ((unsigned char)*c < 0x20 || *c == 0x7f)
            *c = ' ';
    }
}

void process_parse_command(char *data, size_t length, struct process *process)
{
    while (length > 0 && data[length - 1] == 0)
        length--;
    free(process->command);
    if (length == 0) {
        process->command = text_format("[%s]", process->comm);
        return;
    }
    process->command = join_arguments(data, length);
    blank_control_characters(process->command);
}

char *process_name(const struct process *process)
{
    char *name = text_copy(process->comm);

    blank_control_characters(name);
    return name;
}

/* "cmdline" can be megabytes long. Its beginning is enough to recognize the process. */
static void read_command(int directory, struct process *process)
{
    CLEANUP(close_fd) int fd = openat(directory, "cmdline", O_RDONLY | O_CLOEXEC);
    char data[COMMAND_MAX];
    size_t length = 0;

    while (fd >= 0 && length < sizeof data) {
        ssize_t n = read(fd, data + length, sizeof data - length);

        if (n <= 0)
            break;
        length += (size_t)n;
    }
    process_parse_command(data, length, process);
}

int process_read_at(int directory, struct process *ret, struct error *error)
{
    CLEANUP(free_ptr) char *stat = NULL;
    CLEANUP(free_ptr) char *status = NULL;
    struct process process = PROCESS_INIT;
    int r = file_read(directory, "stat", STATUS_MAX, &stat, NULL);

    if (r == 0)
        r = file_read(directory, "status", STATUS_MAX, &status, NULL);
    if (r == 0)
        r = process_parse_stat(stat, &process);
    if (r == 0)
        r = process_parse_status(status, &process);
    /* "status" also shows no session if the process ended while the kernel wrote it. */
    if (r == 0 && process.inner_sid == 0 && faccessat(directory, "stat", F_OK, 0) < 0)
        r = -ESRCH;
    if (r < 0)
        return process_error(error, r, process.pid, "the status");
    read_command(directory, &process);
    *ret = process;
    return 0;
}

int process_read(pid_t pid, struct process *ret, struct error *error)
{
    CLEANUP(close_fd) int directory = -1;
    int r = process_open(pid, &directory, error);

    if (r < 0)
        return r;
    r = process_read_at(directory, ret, error);
    /* Replaces the message: process_read_at() may have failed before it knew the pid. */
    if (r == -ESRCH)
        return process_error(error, ESRCH, pid, "the status");
    return r;
}

void process_done(struct process *process)
{
    free(process->command);
    *process = PROCESS_INIT;
}

bool process_same(const struct process *a, const struct process *b)
{
    return a->pid == b->pid && a->start_time == b->start_time;
}

bool process_alive(const struct process *process)
{
    CLEANUP(process_done) struct process now = PROCESS_INIT;

    return process_read(process->pid, &now, NULL) == 0 && process_same(process, &now) &&
           now.state != 'Z' && now.state != 'X';
}

bool process_alive_since(pid_t pid, uint64_t start)
{
    const struct process process = {.pid = pid, .start_time = start};

    return process_alive(&process);
}

static int compare_pids(const void *a, const void *b)
{
    pid_t left = *(const pid_t *)a, right = *(const pid_t *)b;

    return (left > right) - (left < right);
}

/* Lists the entries of a directory whose names are numbers. Closes `fd`. */
static int list_numbers(int fd, pid_t **ret_numbers, size_t *ret_count)
{
    CLEANUP(free_ptr) pid_t *numbers = NULL;
    CLEANUP(close_directory) DIR *stream = fdopendir(fd);
    size_t count = 0;
    struct dirent *entry;

    if (!stream) {
        int r = -errno;

        (void)close(fd);
        return r;
    }
    while (errno = 0, (entry = readdir(stream))) {
        pid_t number;

        if (parse_pid(entry->d_name, &number) < 0)
            continue;
        if (count == PIDS_MAX || ARRAY_GROW(numbers, count) < 0)
            return -ENOMEM;
        numbers[count++] = number;
    }
    if (errno)
        return -errno;
    if (count)
        qsort(numbers, count, sizeof *numbers, compare_pids);
    *ret_numbers = numbers ? STEAL_PTR(numbers) : allocate(sizeof *numbers);
    *ret_count = count;
    return 0;
}

uint64_t process_start_time(pid_t pid)
{
    CLEANUP(process_done) struct process process = PROCESS_INIT;

    if (process_read(pid, &process, NULL) < 0 || process.state == 'Z' || process.state == 'X')
        return 0;
    return process.start_time;
}

const char *process_find_variable(const char *environment, size_t length, const char *name)
{
    size_t name_length = strlen(name);

    for (const char *entry = environment; entry < environment + length;
         entry += strlen(entry) + 1) {
        if (text_starts_with(entry, name) && entry[name_length] == '=')
            return entry + name_length + 1;
    }
    return NULL;
}

int process_threads(int directory, pid_t **ret_threads, size_t *ret_count, struct error *error)
{
    int fd = openat(directory, "task", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int r = fd < 0 ? -errno : list_numbers(fd, ret_threads, ret_count);

    if (r < 0)
        return process_error(error, r, 0, "the threads");
    return 0;
}

int process_list(pid_t **ret_pids, size_t *ret_count, struct error *error)
{
    int fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int r = fd < 0 ? -errno : list_numbers(fd, ret_pids, ret_count);

    if (r < 0)
        return error_set(error, "process-unreadable", r, "Can't list the processes in /proc");
    return 0;
}

int64_t process_start_date(uint64_t start_time)
{
    const int64_t second = 1000000000;
    struct timespec date, uptime;

    (void)clock_gettime(CLOCK_REALTIME, &date);
    (void)clock_gettime(CLOCK_BOOTTIME, &uptime);
    return (date.tv_sec - uptime.tv_sec) * second + date.tv_nsec - uptime.tv_nsec +
           (int64_t)start_time * (second / sysconf(_SC_CLK_TCK));
}
