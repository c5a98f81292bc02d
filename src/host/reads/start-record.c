/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/start-record.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/un.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text-list.h"
#include "base/basic/text.h"
#include "data/model/lookup.h"
#include "host/files/path.h"

enum { SERVICES_MAXIMUM = 64, DNS_PORT = 53 };

/*
 * A task is {"directory": {"path": PATH}, "files": {DESCRIPTOR: [PATH, INODE]}, "process": PID}.
 * Tasks share the two objects where they share them in the kernel. close(2) is not traced, so a
 * descriptor may have become a pipe meanwhile. Between the two events of a link, the task also
 * has the path of its "source". One that has loaded a Python module has "python", whose number is
 * the index of the folder that it has looked at last, or -1.
 */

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
    record->ports = json_object();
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
    json_decref(record->ports);
    free(record);
}

/* `shared`: as the flags of clone(2). */
static json_t *copy_traced_task(const json_t *task, uint64_t shared)
{
    json_t *directory = json_object_get(task, "directory"), *files = json_object_get(task, "files");

    return json_build("{so so so*}", "directory",
                      shared & CLONE_FS ? json_incref(directory) : json_copy(directory), "files",
                      shared & CLONE_FILES ? json_incref(files) : json_copy(files), "python",
                      json_copy(json_object_get(task, "python")));
}

/* A new task has the id of its thread as key until its first event. The kernel uses the later key
 * again much sooner, so tasks that have ended don't pile up. */
static json_t *find_traced_task(struct start_record *record, const struct trace_event *event)
{
    const struct task_key key = format_task_key(event->task), id = format_task_key(event->thread);
    json_t *task = json_object_get(record->tasks, id.text);

    if (task) {
        (void)json_object_set(record->tasks, key.text, task);
        (void)json_object_del(record->tasks, id.text);
    }
    task = json_object_get(record->tasks, key.text);
    task = task ? task : record->first;
    if (!json_object_get(task, "process"))
        (void)json_object_set_new(task, "process", json_integer(event->process));
    return task;
}

/* Returns NULL for a process that is not of the start. */
static const json_t *find_traced_process(const struct start_record *record, json_int_t pid)
{
    const char *key;
    json_t *task;

    json_object_foreach(record->tasks, key, task) if (json_integer_value(json_object_get(
                                                          task, "process")) == pid) return task;
    return json_integer_value(json_object_get(record->first, "process")) == pid ? record->first
                                                                                : NULL;
}

/* `position`: as in struct traced_call. */
static uint64_t read_call_argument(const struct trace_event *event, uint8_t position)
{
    return position ? event->arguments[position - 1] : 0;
}

/* These two return NULL if the task has not opened the descriptor by a path. */
static json_t *find_task_file(const json_t *task, int fd)
{
    return json_object_get(json_object_get(task, "files"), format_task_key((uint64_t)fd).text);
}

static const char *find_task_path(const json_t *task, int fd)
{
    return json_string_value(fd == AT_FDCWD
                                 ? json_object_get(json_object_get(task, "directory"), "path")
                                 : json_array_get(find_task_file(task, fd), 0));
}

/* It takes `file`, which may be NULL. */
static void set_task_file(const json_t *task, int64_t fd, json_t *file)
{
    json_t *files = json_object_get(task, "files");

    if (file)
        (void)json_object_set_new(files, format_task_key((uint64_t)fd).text, file);
    else
        (void)json_object_del(files, format_task_key((uint64_t)fd).text);
}

/* A system call, with one of its paths. */
struct path_use {
    const struct trace_event *event;
    json_t *task;
    const struct traced_call *call;
    enum trace_action action;
    uint64_t flags;
    const char *directory; /* NULL: not known */
    const char *path;      /* "": the call is about `directory` itself, which may be a file */
};

static bool does_use_follow_link(const struct path_use *use)
{
    const uint64_t flags = use->flags;

    switch (use->event->is_second ? TRACE_STOPS : use->call->links) {
    case TRACE_STOPS:
        return false;
    case TRACE_AT_FLAGS:
        return !(flags & AT_SYMLINK_NOFOLLOW);
    case TRACE_LINK_FLAGS:
        return flags & AT_SYMLINK_FOLLOW;
    case TRACE_OPEN_FLAGS:
    case TRACE_OPEN_HOW:
        return !(flags & O_NOFOLLOW) && !(flags & O_CREAT && flags & O_EXCL);
    default:
        return true;
    }
}

/* These two step over the next part of a path, if it is that name or a number. */
static bool skip_path_name(const char **path, const char *name)
{
    const char *part = *path + strspn(*path, "/");
    const bool matches = path_is_within(part, name);

    if (matches)
        *path = part + strlen(name);
    return matches;
}

static int skip_path_number(const char **path)
{
    const char *part = *path + strspn(*path, "/");
    const size_t length = strspn(part, "0123456789");

    if (length == 0 || length > 9 || (part[length] && part[length] != '/'))
        return -1;
    *path = part + length;
    return (int)strtol(part, NULL, 10);
}

/*
 * The links in /proc/PID lead elsewhere for this process, so the tasks have to say where. Rewrites
 * a use whose path begins with one, and returns whether it has. A descriptor that is opened again
 * is known only if it still has its inode.
 */
static bool follow_link_of_process(const struct start_record *record, struct path_use *use)
{
    const char *rest = use->path;
    const json_t *owner = use->task;
    int fd = AT_FDCWD, pid;
    bool is_root = false;

    if (*rest != '/')
        return false;
    if (skip_path_name(&rest, "proc")) {
        if ((pid = skip_path_number(&rest)) > 0)
            owner = find_traced_process(record, pid);
        else if (!skip_path_name(&rest, "self") && !skip_path_name(&rest, "thread-self"))
            return false;
        if (skip_path_name(&rest, "task"))
            (void)skip_path_number(&rest);
        is_root = skip_path_name(&rest, "root");
        if (!is_root && !skip_path_name(&rest, "cwd") &&
            (!skip_path_name(&rest, "fd") || (fd = skip_path_number(&rest)) < 0))
            return false;
    } else if (!skip_path_name(&rest, "dev") || !skip_path_name(&rest, "fd") ||
               (fd = skip_path_number(&rest)) < 0) {
        return false;
    }
    if (!*rest && !does_use_follow_link(use))
        return false;
    use->directory = owner && is_root ? "/" : find_task_path(owner, fd);
    use->path = rest + strspn(rest, "/");
    if (!*use->path && fd >= 0 && use->action == TRACE_OPEN &&
        (!use->event->inode || json_integer_value(json_array_get(find_task_file(owner, fd), 1)) !=
                                   (json_int_t)use->event->inode))
        use->directory = NULL;
    return true;
}

/* An output that the caller has opened is no input, even if it is opened for reading, too. */
static bool has_opened_stored_input(const struct path_use *use)
{
    return use->action == TRACE_OPEN && use->event->inode && (use->flags & O_ACCMODE) != O_WRONLY &&
           !(use->flags & (O_TRUNC | O_APPEND));
}

/* Whether the record lacks a file because `directory` is not known. */
static bool is_unknown_path_needed(const struct path_use *use, bool is_of_process)
{
    /* The process may have ended, or lack that descriptor. */
    if (use->event->result < 0)
        return use->event->result == -ENOENT && *use->path && !is_of_process;
    return *use->path || has_opened_stored_input(use) || use->action == TRACE_LIST ||
           use->action == TRACE_CHANGE_DIRECTORY || use->action == TRACE_CHANGE_ROOT ||
           use->action == TRACE_CHANGE_MOUNTS;
}

/* Whether the kernel has followed a link in /proc or /dev that the lookups have stopped at. Files
 * that are mounted there, as by lxcfs or NVIDIA's runtime, are named without such a link. */
static bool has_passed_link_of_kernel(const struct path_use *use, const struct lookup *lookup)
{
    return has_opened_stored_input(use) &&
           (text_equal(lookup->path, "/dev/stdin") || text_starts_with(lookup->path, "/dev/fd/") ||
            (text_equal(lookup->path, "/proc") && !path_is_within(use->path, "/proc") &&
             !text_equal(path_name(use->path), "exe")));
}

/* Python's import looks at the time of a folder, and lists it at once by its absolute path. Any
 * other listing may be a search for files of any kind. */
static void follow_python_import(const struct path_use *use, struct lookup *lookup)
{
    json_t *python = json_object_get(use->task, "python");

    if (use->action == TRACE_OPEN && S_ISDIR(lookup->mode) && !(use->flags & O_PATH))
        lookup->is_searched |=
            !python || json_integer_value(python) != lookup->index || *use->path != '/';
    if (python)
        (void)json_integer_set(python, use->action == TRACE_LOOK ? (json_int_t)lookup->index : -1);
    else if (use->action == TRACE_OPEN &&
             (text_ends_with(use->path, ".pyc") || text_ends_with(use->path, ".py")))
        (void)json_object_set_new(use->task, "python", json_integer(-1));
}

/* Runtimes size their heaps by these. Version 1 has the limit of parent groups in memory.stat. */
static bool is_of_memory_limit(const struct path_use *use, const struct lookup *lookup)
{
    static const char *const names[] = {"memory.max", "memory.high", "memory.limit_in_bytes",
                                        "memory.stat", NULL};

    return use->action == TRACE_OPEN && text_equal(lookup->path, "/sys") &&
           text_is_one_of(path_name(use->path), names);
}

static void note_successful_use(struct lookups *lookups, const struct path_use *use,
                                struct lookup *lookup)
{
    const char *source = json_string_value(json_object_get(use->task, "source"));

    follow_python_import(use, lookup);
    switch (use->action) {
    case TRACE_OPEN:
        lookups_note_open(lookups, lookup, use->flags);
        if ((use->flags & O_TMPFILE) != O_TMPFILE)
            set_task_file(use->task, use->event->result,
                          json_build("[oI]", json_string_nocheck(lookup->path),
                                     (json_int_t)use->event->inode));
        break;
    case TRACE_EXECUTE:
        lookups_note_open(lookups, lookup, O_RDONLY);
        break;
    case TRACE_LINK:
        if (!use->event->is_second)
            (void)json_object_set_new(use->task, "source", json_string_nocheck(lookup->path));
        else if (source)
            lookups_note_hard_link(lookups, lookups_find(lookups, source), lookup);
        else
            lookups_note_change(lookups, lookup, LOOKUP_REPLACED);
        break;
    case TRACE_SYMLINK:
        lookups_note_symbolic_link(lookups, lookup, source);
        break;
    case TRACE_MAKE_FOLDER:
        lookups_note_change(lookups, lookup, LOOKUP_REPLACED | LOOKUP_EXCLUSIVE);
        break;
    case TRACE_REPLACE:
    case TRACE_BIND:
    case TRACE_REMOVE:
        lookups_note_change(lookups, lookup,
                            use->action == TRACE_REMOVE && !use->event->is_second
                                ? LOOKUP_REMOVED
                                : LOOKUP_REPLACED);
        break;
    case TRACE_LIST:
        lookups_note_listing(lookups, lookup);
        break;
    case TRACE_CHANGE_STATUS:
        lookups_note_status(lookups, lookup);
        if (*use->path)
            lookups_note_look(lookups, lookup, 0);
        break;
    case TRACE_CHANGE_ROOT:
        (void)error_set(&lookups->problem, "reads-unknown", 0,
                        "The start has changed its root directory to %s", lookup->path);
        break;
    case TRACE_CHANGE_MOUNTS:
        (void)error_set(&lookups->problem, "reads-unknown", 0,
                        "The start has changed what is mounted on %s", lookup->path);
        break;
    case TRACE_CHANGE_DIRECTORY:
        (void)json_object_set_new(json_object_get(use->task, "directory"), "path",
                                  json_string_nocheck(lookup->path));
        lookups_note_look(lookups, lookup, 0);
        break;
    default:
        lookups_note_look(lookups, lookup, 0);
    }
}

static void note_failed_use(struct lookups *lookups, const struct path_use *use,
                            struct lookup *lookup)
{
    const int64_t result = use->event->result;
    /* These calls also fail so if another file is missing than this one. */
    const bool is_ambiguous = use->action == TRACE_REPLACE || use->action == TRACE_MAKE_FOLDER ||
                              use->action == TRACE_BIND || use->action == TRACE_EXECUTE ||
                              use->action == TRACE_CHANGE_MOUNTS || use->call->new_path;

    if (use->action == TRACE_MAKE_FOLDER && result == -EEXIST)
        lookups_note_wanted_folder(lookups, lookup);
    else
        lookups_note_look(lookups, lookup, is_ambiguous && result == -ENOENT ? -EINVAL : result);
}

static void note_path_use(struct start_record *record, struct path_use *use)
{
    struct lookups *lookups = &record->lookups;
    const int64_t result = use->event->result;
    const bool is_of_process = follow_link_of_process(record, use);
    const bool is_known = *use->path == '/' || use->directory;
    struct lookup *lookup = NULL;

    if (use->action == TRACE_LINK && !use->event->is_second)
        (void)json_object_del(use->task, "source");
    if (!*use->path && (result < 0 || use->action == TRACE_LOOK))
        return; /* it is about an open file */
    if (is_known && use->action == TRACE_OPEN && result >= 0 && text_ends_with(use->path, ".pyc"))
        lookups_note_bytecode(lookups, use->directory, use->path);
    if (is_known)
        lookup = lookups_resolve(lookups, use->directory, use->path, does_use_follow_link(use));
    if (use->action == TRACE_OPEN && result >= 0)
        set_task_file(use->task, result, NULL);
    lookups->has_read_memory_limit |= lookup && is_of_memory_limit(use, lookup);
    if (is_known ? lookup && has_passed_link_of_kernel(use, lookup)
                 : is_unknown_path_needed(use, is_of_process))
        (void)error_set(
            &lookups->problem, "reads-unknown", 0,
            "The start has used a file or folder whose path is not known (system call %d)",
            use->event->number);
    else if (lookup && result >= 0)
        note_successful_use(lookups, use, lookup);
    else if (lookup)
        note_failed_use(lookups, use, lookup);
}

/* The first argument may be any text, so it counts only if it names a program. */
static void note_execution(struct start_record *record, struct path_use *use)
{
    struct lookup *program;

    if (!use->event->is_second) {
        record->has_executed = true;
        (void)json_object_del(use->task, "python");
        note_path_use(record, use);
        return;
    }
    program = lookups_resolve(&record->lookups, use->directory, use->path, true);
    if (program && S_ISREG(program->mode) && program->mode & (S_IXUSR | S_IXGRP | S_IXOTH))
        lookups_note_open(&record->lookups, program, O_RDONLY);
}

/* A start may ask its own server before that listens. The value of a service is its port if it is
 * on this machine, and else 0. */
static void note_own_port(struct start_record *record, uint16_t port)
{
    const char *key;
    json_t *value;
    void *next;

    (void)json_object_set_new(record->ports, format_task_key(port).text, json_true());
    json_object_foreach_safe(record->services, next, key,
                             value) if (json_integer_value(value) == port)(void)
        json_object_del(record->services, key);
}

static void note_connection(struct start_record *record, const struct trace_event *event,
                            const void *address)
{
    struct sockaddr_in6 six;
    struct sockaddr_in four;
    char host[INET6_ADDRSTRLEN];
    CLEANUP(free_ptr) char *name = NULL;
    bool is_local = event->is_local;
    uint16_t port;

    memcpy(&six, address, sizeof six);
    memcpy(&four, address, sizeof four);
    port = ntohs(four.sin_port);
    if (six.sin6_family == AF_INET6 && IN6_IS_ADDR_V4MAPPED(&six.sin6_addr))
        four = (struct sockaddr_in){AF_INET, .sin_addr = {six.sin6_addr.s6_addr32[3]}};
    if (four.sin_family == AF_INET) {
        is_local |= !four.sin_addr.s_addr || ntohl(four.sin_addr.s_addr) >> 24 == IN_LOOPBACKNET;
        name = text_format("%s:%u", inet_ntop(AF_INET, &four.sin_addr, host, sizeof host), port);
    } else if (six.sin6_family == AF_INET6) {
        is_local |= IN6_IS_ADDR_UNSPECIFIED(&six.sin6_addr) || IN6_IS_ADDR_LOOPBACK(&six.sin6_addr);
        name = text_format("[%s]:%u", inet_ntop(AF_INET6, &six.sin6_addr, host, sizeof host), port);
    }
    if (name && port != DNS_PORT && json_object_size(record->services) < SERVICES_MAXIMUM &&
        !(is_local && json_object_get(record->ports, format_task_key(port).text)))
        (void)json_object_set_new(record->services, name, json_integer(is_local ? port : 0));
}

static void note_socket_call(struct start_record *record, struct path_use *use)
{
    const struct trace_event *event = use->event;
    const struct sockaddr_un *address = (const void *)use->path;

    if (use->action == TRACE_CONNECT) {
        /* A start that was refused may have done without the service. After a signal, too, the
         * kernel goes on connecting. Its own numbers for that are 512 and above. */
        if (event->is_stream &&
            (event->result == 0 || event->result == -EINPROGRESS ||
             event->result == -ECONNREFUSED || event->result == -EINTR || event->result <= -512))
            note_connection(record, event, address);
    } else if (event->port && event->result == 0) {
        note_own_port(record, event->port);
    } else if (use->action == TRACE_BIND && address->sun_family == AF_UNIX && *address->sun_path) {
        use->path += offsetof(struct sockaddr_un, sun_path); /* it may be longer than the member */
        note_path_use(record, use);
    }
}

static void note_traced_call(struct start_record *record, struct path_use *use, int fd)
{
    struct error *problem = &record->lookups.problem;
    const int flags = (int)use->flags;

    switch (use->action) {
    case TRACE_UNKNOWN:
        (void)error_set(problem, "reads-unknown", 0,
                        "The start has made the system call %d, which Stasis can't follow",
                        use->event->number);
        break;
    case TRACE_JOIN_NAMESPACE:
        if (!flags || flags & CLONE_NEWNS)
            (void)error_set(problem, "reads-unknown", 0, "The start has entered another namespace");
        break;
    case TRACE_UNSHARE:
        (void)json_object_update_new(
            use->task, copy_traced_task(use->task, flags & (CLONE_NEWNS | CLONE_NEWUSER)
                                                       ? ~(use->flags | CLONE_FS)
                                                       : ~use->flags));
        break;
    case TRACE_CONTROL:
    case TRACE_DUPLICATE:
        if (use->action == TRACE_DUPLICATE || flags == F_DUPFD || flags == F_DUPFD_CLOEXEC)
            set_task_file(use->task, use->event->result,
                          json_incref(find_task_file(use->task, fd)));
        break;
    case TRACE_BIND:
    case TRACE_LISTEN:
    case TRACE_CONNECT:
        note_socket_call(record, use);
        break;
    case TRACE_SYMLINK:
        if (use->event->is_second)
            note_path_use(record, use);
        else
            (void)json_object_set_new(use->task, "source", json_string_nocheck(use->path));
        break;
    default:
        note_path_use(record, use);
    }
}

static const struct traced_call *find_traced_call(int32_t number)
{
    static const struct traced_call execution = {TRACE_EXECUTE}, unknown = {TRACE_UNKNOWN};

    if (number >= 0 && number < TRACED_CALLS)
        return &traced_calls[number];
    return number == TRACE_EXECUTED ? &execution : &unknown;
}

static bool handle_trace_event(const struct trace_event *event, const char *path, void *context)
{
    struct start_record *record = context;
    struct error *problem = &record->lookups.problem;
    const struct traced_call *call = find_traced_call(event->number);
    const uint8_t position = event->is_second ? call->new_directory : call->directory;
    const int fd = position ? (int)read_call_argument(event, position) : AT_FDCWD;
    json_t *task = find_traced_task(record, event);
    struct path_use use = {.event = event,
                           .task = task,
                           .call = call,
                           .action = call->action,
                           .flags = read_call_argument(event, call->flags),
                           .directory = find_task_path(task, fd),
                           .path = path};

    lookups_begin_call(&record->lookups, event->task, event->time_nsec);
    if (event->is_unread) {
        if (event->result >= 0 || event->result == -ENOENT || event->result == -EINPROGRESS)
            (void)error_set(problem, "reads-unknown", 0,
                            "The kernel has moved a path out of memory before Stasis could read "
                            "it, so the next start tries again");
    } else if (event->number == TRACE_NEW_TASK) {
        (void)json_object_set_new(record->tasks, format_task_key(event->arguments[0]).text,
                                  copy_traced_task(task, event->arguments[1]));
    } else if (event->number == TRACE_32_BITS) {
        (void)error_set(problem, "reads-unknown", 0,
                        "The start has run a 32-bit program, which Stasis can't follow");
    } else if (event->number == TRACE_EXECUTED) {
        note_execution(record, &use);
    } else {
        note_traced_call(record, &use, fd);
    }
    return !problem->code;
}

void start_record_update(struct start_record *record)
{
    CLEANUP(error_done) struct error loss = ERROR_INIT;

    if (!record->trace)
        return;
    if (trace_read(record->trace, handle_trace_event, record, &loss) < 0 &&
        !record->lookups.problem.code)
        (void)error_set(&record->lookups.problem, "reads-unknown", 0, "%s", loss.message);
    if (record->lookups.problem.code)
        trace_free(STEAL_PTR(record->trace));
}
