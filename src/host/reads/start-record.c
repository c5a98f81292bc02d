/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/start-record.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/syscall.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/model/lookup.h"

/* A task is {"directory": {"path": PATH}, "files": {DESCRIPTOR: PATH}}. Tasks share these two
 * objects where they share them in the kernel. */

struct task_key {
    char text[24];
};

static struct task_key format_task_key(uint64_t number)
{
    struct task_key key;

    (void)snprintf(key.text, sizeof key.text, "%" PRIx64, number);
    return key;
}

struct start_record *start_record_new(int process, int root, const struct mount_choice *choice,
                                      const char *entered)
{
    CLEANUP(close_fd) int directory = openat(process, "cwd", O_PATH | O_CLOEXEC);
    struct start_record *record = allocate(sizeof *record);
    struct lookup *start;

    record->lookups = lookups_new(root, choice);
    record->directory = directory < 0 ? NULL : model_real_path(root, directory);
    if (!record->directory) {
        (void)error_set(&record->lookups.problem, "reads-unknown", 0,
                        "The working directory has no path");
        return record;
    }
    record->tasks = json_object();
    record->services = json_object();
    record->first = json_build("{s{so} s{}}", "directory", "path",
                               json_string_nocheck(record->directory), "files");
    start = entered ? lookups_resolve(&record->lookups, "/", entered, true) : NULL;
    if (start && start->is_watched && !text_equal(start->path, record->directory))
        (void)error_set(&record->lookups.problem, "reads-unknown", 0,
                        "%s leads to another folder than when the container was created", entered);
    else
        (void)trace_start(process, &record->trace, &record->lookups.problem);
    return record;
}

void start_record_free(struct start_record *record)
{
    if (!record)
        return;
    trace_free(record->trace);
    lookups_done(&record->lookups);
    free(record->directory);
    json_decref(record->tasks);
    json_decref(record->first);
    json_decref(record->services);
    free(record);
}

static void add_traced_task(struct start_record *record, const json_t *parent,
                            const struct trace_event *event)
{
    json_t *directory = json_object_get(parent, "directory");
    json_t *files = json_object_get(parent, "files");
    const uint64_t flags = event->arguments[1];

    (void)json_object_set_new(
        record->tasks, format_task_key(event->arguments[0]).text,
        json_build("{so so}", "directory",
                   flags & CLONE_FS ? json_incref(directory) : json_copy(directory), "files",
                   flags & CLONE_FILES ? json_incref(files) : json_copy(files)));
}

/* `position`: as in struct traced_call. */
static uint64_t read_call_argument(const struct trace_event *event, uint8_t position)
{
    return position ? event->arguments[position - 1] : 0;
}

/* Returns the path of a descriptor, or NULL if the task has not opened it by one. */
static const char *find_task_path(const json_t *task, int fd)
{
    return json_string_value(
        fd == AT_FDCWD
            ? json_object_get(json_object_get(task, "directory"), "path")
            : json_object_get(json_object_get(task, "files"), format_task_key((uint64_t)fd).text));
}

/* `path` may be NULL. */
static void set_task_path(const json_t *task, int64_t fd, const char *path)
{
    json_t *files = json_object_get(task, "files");

    if (path)
        (void)json_object_set_new(files, format_task_key((uint64_t)fd).text,
                                  json_string_nocheck(path));
    else
        (void)json_object_del(files, format_task_key((uint64_t)fd).text);
}

static bool does_call_follow_link(const struct traced_call *call, uint64_t flags)
{
    if (call->links == TRACE_OPEN_FLAGS)
        return !(flags & O_NOFOLLOW) && !(flags & O_CREAT && flags & O_EXCL);
    return call->links == TRACE_FOLLOWS ||
           (call->links == TRACE_AT_FLAGS && !(flags & AT_SYMLINK_NOFOLLOW));
}

static void note_successful_call(struct lookups *lookups, const json_t *task,
                                 const struct traced_call *call, const struct trace_event *event,
                                 struct lookup *lookup)
{
    switch (event->is_second ? TRACE_REPLACE : call->action) {
    case TRACE_OPEN:
        lookups_note_open(lookups, lookup, read_call_argument(event, call->flags));
        set_task_path(task, event->result, lookup->path);
        break;
    case TRACE_REPLACE:
    case TRACE_MAKE_FOLDER:
        lookups_note_change(lookups, lookup, LOOKUP_REPLACED);
        break;
    case TRACE_REMOVE:
        lookups_note_change(lookups, lookup, LOOKUP_REMOVED);
        break;
    case TRACE_LIST:
        lookups_note_listing(lookups, lookup);
        break;
    case TRACE_CHANGE_ROOT:
        (void)error_set(&lookups->problem, "reads-unknown", 0,
                        "The start has changed its root directory to %s", lookup->path);
        break;
    case TRACE_CHANGE_DIRECTORY:
        (void)json_object_set_new(json_object_get(task, "directory"), "path",
                                  json_string_nocheck(lookup->path));
        lookups_note_look(lookups, lookup, 0);
        break;
    default:
        lookups_note_look(lookups, lookup, 0);
    }
}

/* `path`: NULL if the event has none. */
static void note_traced_call(struct lookups *lookups, const json_t *task,
                             const struct traced_call *call, const struct trace_event *event,
                             const char *path)
{
    const uint8_t position = event->is_second ? call->new_directory : call->directory;
    const char *directory =
        find_task_path(task, position ? (int)read_call_argument(event, position) : AT_FDCWD);
    const uint64_t flags = read_call_argument(event, call->flags);
    /* These calls also fail so if another file is missing than this one. */
    const bool is_ambiguous = call->action == TRACE_REPLACE || call->action == TRACE_MAKE_FOLDER ||
                              call->new_path || call->number == SYS_execve;
    struct lookup *lookup;

    if (call->action == TRACE_DUPLICATE || call->action == TRACE_CONTROL) {
        if (call->action == TRACE_DUPLICATE || (int)flags == F_DUPFD ||
            (int)flags == F_DUPFD_CLOEXEC)
            set_task_path(task, event->result, directory);
        return;
    }
    if (call->action == TRACE_CHANGE_OWNER) {
        lookup = directory ? lookups_find(lookups, directory) : NULL;
        if (lookup)
            lookups_note_status(lookups, lookup);
        return;
    }
    if (!call->path)
        path = ".";
    else if (!path && !read_call_argument(event, call->path))
        return; /* it is about an open file */
    if (!path || (*path != '/' && !directory)) {
        if (event->result >= 0 || event->result == -ENOENT)
            (void)error_set(
                &lookups->problem, "reads-unknown", 0,
                "The start has used a file or folder whose path is not known (system call %d)",
                event->number);
        return;
    }
    if (call->action == TRACE_OPEN && event->result >= 0 && text_ends_with(path, ".pyc"))
        lookups_note_bytecode(lookups, directory, path);
    lookup = lookups_resolve(lookups, directory, path, does_call_follow_link(call, flags));
    if (lookup && event->result >= 0)
        note_successful_call(lookups, task, call, event, lookup);
    else if (lookup && call->action == TRACE_MAKE_FOLDER && event->result == -EEXIST)
        lookups_note_wanted_folder(lookups, lookup);
    else if (lookup)
        lookups_note_look(lookups, lookup,
                          is_ambiguous && event->result == -ENOENT ? -EINVAL : event->result);
}

static bool handle_trace_event(const struct trace_event *event, bool has_path, void *context)
{
    struct start_record *record = context;
    struct lookups *lookups = &record->lookups;
    const json_t *known = json_object_get(record->tasks, format_task_key(event->task).text);
    const json_t *task = known ? known : record->first;
    struct lookup *program = NULL;

    lookups_begin_call(lookups, event->task, event->time_nsec);
    if (event->number == TRACE_NEW_TASK)
        add_traced_task(record, task, event);
    if (event->number == TRACE_EXECUTED && has_path)
        program = lookups_resolve(lookups, find_task_path(task, AT_FDCWD), event->path, true);
    record->has_executed |= program != NULL;
    if (program)
        lookups_note_open(lookups, program, O_RDONLY);
    for (size_t i = 0; i < traced_call_count; i++)
        if (traced_calls[i].number == event->number)
            note_traced_call(lookups, task, &traced_calls[i], event, has_path ? event->path : NULL);
    return !lookups->problem.code;
}

void start_record_update(struct start_record *record)
{
    if (!record->trace)
        return;
    if (!trace_read(record->trace, handle_trace_event, record) && !record->lookups.problem.code)
        (void)error_set(&record->lookups.problem, "reads-unknown", 0,
                        "The start has used files faster than Stasis could record them");
    if (record->lookups.problem.code)
        trace_free(STEAL_PTR(record->trace));
}
