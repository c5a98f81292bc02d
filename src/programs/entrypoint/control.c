/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/entrypoint/control.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"

enum { CONTROL_MAXIMUM = 1 << 16, REASON_MAXIMUM = 2000 };

#define SENTINEL_CRASHED ".crashed"
#define SENTINEL_ABANDONED ".abandoned"

static char *sentinel_path(const struct control *control, const char *name)
{
    return text_format("%s/%s", control->directory ? control->directory : CONTROL_DIRECTORY, name);
}

bool control_remove(const struct control *control, const char *name)
{
    CLEANUP(free_ptr) char *path = sentinel_path(control, name);

    return control->directory && unlink(path) == 0;
}

static void write_sentinel(const struct control *control, const char *name, const char *text)
{
    CLEANUP(free_ptr) char *path = sentinel_path(control, name);
    int r = control->directory ? file_write_atomic(AT_FDCWD, path, text, strlen(text)) : 0;

    if (r < 0)
        log_warning("can't write %s: %s", path, strerror(-r));
}

bool control_has(const struct control *control, const char *name)
{
    CLEANUP(free_ptr) char *path = sentinel_path(control, name);
    struct stat st;

    return lstat(path, &st) == 0;
}

void control_create(const struct control *control, const char *name)
{
    CLEANUP(free_ptr) char *path = sentinel_path(control, name);
    CLEANUP(close_fd) int fd = -1;

    if (!control->directory)
        return;
    fd = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0644);
    if (fd < 0 && errno != EEXIST)
        log_warning("can't create %s: %s", path, strerror(errno));
}

struct control control_find(void)
{
    const char *directory = getenv(VARIABLE_CONTROL);

    if (!directory || !*directory)
        directory = getenv(VARIABLE_CONTROL_OLD);
    return (struct control){.directory = directory && *directory ? directory : NULL};
}

struct control control_open(void)
{
    /* A restore brings the library of its snapshot only where no file of that name exists. */
    static const char *const stale[] = {
        SENTINEL_PROGRESS, SENTINEL_COLD_START, SENTINEL_START_SOURCE, SENTINEL_SOURCE,
        SENTINEL_STARTED,  SENTINEL_UNFIT,      SENTINEL_RELEASED,     SENTINEL_ABANDONED,
        SENTINEL_WAKING,   PART_GPU_LIBRARY};
    struct control control = control_find();
    CLEANUP(free_ptr) char *complete = NULL, *failed = NULL;

    /* Agents report a failure only after this process has shown that it waits. So an existing file
     * is about an earlier container, and counts only if the agent does not try again. */
    failed = sentinel_path(&control, SENTINEL_FAILED);
    control.failed = stale_file_record(failed);
    if (!control.directory)
        return control;
    complete = sentinel_path(&control, SENTINEL_RESTORED);
    control.complete = stale_file_record(complete);
    for (size_t i = 0; i < sizeof stale / sizeof stale[0]; i++)
        (void)control_remove(&control, stale[i]);
    return control;
}

int control_exclude_agents(const struct control *control)
{
    CLEANUP(free_ptr) char *path = sentinel_path(control, SENTINEL_PROGRESS);
    CLEANUP(close_fd) int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);

    /* The kernel releases the agent's lock when its process ends, however it ends. */
    return fd < 0 || flock(fd, LOCK_SH | LOCK_NB) < 0 ? -errno : steal_fd(&fd);
}

bool control_agent_is_working(const struct control *control)
{
    CLEANUP(close_fd) int lock = control_exclude_agents(control);

    return lock == -EWOULDBLOCK;
}

int control_agent_wait_seconds(void)
{
    CLEANUP(free_ptr) char *text = NULL;
    int seconds;

    /* The kubelet makes the file a link, and nobody else can write to this volume. */
    if (file_read(AT_FDCWD, NOTICE_DIRECTORY "/" NOTICE_AGENT_WAIT, CONTROL_MAXIMUM, &text, NULL) <
            0 ||
        text_to_int(text, &seconds) < 0)
        return 0;
    return seconds;
}

bool control_has_leftovers(const struct control *control)
{
    CLEANUP(free_ptr) char *path = sentinel_path(control, SENTINEL_PROGRESS);
    struct stat st;

    return lstat(path, &st) == 0 && S_ISREG(st.st_mode) && st.st_size > 0;
}

void control_record_cold_start(const struct control *control, const char *reason)
{
    write_sentinel(control, SENTINEL_COLD_START, reason);
}

char *control_accept_source(const struct control *control)
{
    CLEANUP(free_ptr) char *request = sentinel_path(control, SENTINEL_START_SOURCE);
    CLEANUP(free_ptr) char *accepted = sentinel_path(control, SENTINEL_SOURCE);
    CLEANUP(free_ptr) char *text = NULL;

    /* Where this user can't rename the file, the probe could not answer the agent either. */
    if (!control->directory ||
        file_read_regular(AT_FDCWD, request, CONTROL_MAXIMUM, &text, NULL) < 0 ||
        rename(request, accepted) < 0)
        return NULL;
    return STEAL_PTR(text);
}

double control_record_abandoned(const struct control *control)
{
    CLEANUP(free_ptr) char *path = sentinel_path(control, SENTINEL_ABANDONED);
    struct stat st;

    control_create(control, SENTINEL_ABANDONED);
    return lstat(path, &st) == 0 ? difftime(time(NULL), st.st_mtime) : 0;
}

void control_forget_abandoned(const struct control *control)
{
    (void)control_remove(control, SENTINEL_ABANDONED);
}

void control_give_up(const struct control *control, const char *reason)
{
    CLEANUP(free_ptr) char *text = text_format("%s\n" SENTINEL_FAILED_FINAL, reason);

    write_sentinel(control, SENTINEL_FAILED, text);
}

bool control_record_crash(const struct control *control, bool crashed)
{
    bool before = control_remove(control, SENTINEL_CRASHED);

    if (crashed)
        write_sentinel(control, SENTINEL_CRASHED, "");
    return crashed && before;
}

/* Removes the last line if it says that the failure is final. */
static bool cut_final(char *text)
{
    size_t end = strlen(text), length = strlen(SENTINEL_FAILED_FINAL);
    bool final = end >= length && strcmp(text + end - length, SENTINEL_FAILED_FINAL) == 0 &&
                 (end == length || text[end - length - 1] == '\n');

    if (final)
        text[end - length] = '\0';
    return final;
}

/* Turns a text from another container into one log line without control characters. */
static void make_single_line(char *text)
{
    if (strlen(text) > REASON_MAXIMUM)
        text[REASON_MAXIMUM] = 0;
    for (char *c = text; *c; c++) {
        if ((unsigned char)*c < ' ' || *c == 0x7f)
            *c = ' ';
    }
}

char *control_failure(const struct control *control)
{
    CLEANUP(free_ptr) char *path = sentinel_path(control, SENTINEL_FAILED);
    CLEANUP(free_ptr) char *text = NULL;
    bool replaced = stale_file_was_replaced(&control->failed, path), final;
    struct stat st;

    if (lstat(path, &st) < 0 || !S_ISREG(st.st_mode)) /* agents create only regular files */
        return NULL;
    if (file_read_regular(AT_FDCWD, path, CONTROL_MAXIMUM, &text, NULL) < 0)
        text = text_copy("");
    final = cut_final(text);
    if (!replaced && !final)
        return NULL;
    if (!*text)
        return text_copy("no reason was given");
    make_single_line(text);
    return STEAL_PTR(text);
}

pid_t control_parse_pid(const char *text)
{
    CLEANUP(free_ptr) char *copy = text_copy(text);
    char *rest = NULL;
    int found = 0, pid;

    for (char *line = strtok_r(copy, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest)) {
        if (!text_starts_with(line, "pid="))
            continue;
        if (found > 0 || text_to_int(line + 4, &pid) < 0 || pid <= 1)
            return 0; /* repeated or invalid: do not trust it */
        found = pid;
    }
    return found;
}

pid_t control_restored(const struct control *control)
{
    CLEANUP(free_ptr) char *path = NULL, *text = NULL;

    if (!control->directory)
        return 0;
    path = sentinel_path(control, SENTINEL_RESTORED);
    if (!stale_file_was_replaced(&control->complete, path) ||
        file_read_regular(AT_FDCWD, path, CONTROL_MAXIMUM, &text, NULL) < 0)
        return 0;
    return control_parse_pid(text);
}
