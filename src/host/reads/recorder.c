/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/recorder.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <malloc.h>
#include <poll.h>
#include <stdlib.h>
#include <sys/fanotify.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/sendfile.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/ipc-document.h"
#include "base/basic/ipc.h"
#include "base/basic/json-build.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "base/proc/namespaces.h"
#include "base/proc/process.h"
#include "host/compare/read-list.h"
#include "host/reads/record.h"
#include "host/reads/rules.h"
#include "host/reads/start-record.h"
#include "host/records/workloads.h"

/* A pause after each batch of events saves the workload the cost of waking this process. */
enum { PAUSE_MSEC = 10, ATTACH_TIMEOUT_MSEC = 5000, ANSWER_TIMEOUT_MSEC = 50000 };

/* A start is saved as soon as it is ready, and its clients would wait for the fingerprints that are
 * missing then. So some are taken after each pause, few enough to keep up with the events. */
enum { HASHING_USEC = 3000 };

enum { STOP_TIMEOUT_MSEC = 1000 };
enum { QUIET_MSEC = 5000 };   /* without events: the workload has imported its modules */
enum { EVENTS_OF_READ = 64 }; /* each has a descriptor */

struct recorder {
    struct read_record record;
    struct start_record *start; /* as long as there is one, `record` gets no events */
    struct mount_table mounts;
    struct mount_choice choice;
    int root;           /* "/" of the workload */
    uint64_t namespace; /* of its mounts */
    int events;         /* fanotify(7); -1 once the record is incomplete */
    int listener, session;
    int start_listener, start_session; /* for recorder_keep_tracing() */
    int earlier; /* from recorder_attach(), in memory, until a checkpoint needs it; or -1 */
};

static void recorder_done(struct recorder *recorder)
{
    start_record_free(recorder->start);
    read_record_done(&recorder->record);
    mount_table_done(&recorder->mounts);
}

/* Other programs reach the marked mounts through /proc/PID/root: this one, and a checkpoint. A
 * process that has ended can't be asked, and is taken for one of the workload, such as `cat`. */
static bool is_workload_process(const struct recorder *recorder, pid_t pid)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/%d/ns/mnt", (int)pid);
    const uint64_t namespace = namespace_inode(AT_FDCWD, link);

    return namespace ? namespace == recorder->namespace : recorder->session < 0;
}

/* Returns false if events were lost. */
static bool handle_read_events(struct recorder *recorder,
                               const struct fanotify_event_metadata *events, size_t count)
{
    const pid_t own = getpid();
    bool is_complete = true, counts = false;
    pid_t pid = own;

    for (size_t i = 0; i < count; i++) {
        CLEANUP(close_fd) int fd = events[i].fd;

        is_complete &= !(events[i].mask & FAN_Q_OVERFLOW);
        if (fd < 0 || events[i].pid == own)
            continue;
        if (events[i].pid != pid) {
            pid = events[i].pid;
            counts = is_workload_process(recorder, pid);
            if (counts)
                read_names_add_process(&recorder->record.names, pid);
        }
        if (counts && events[i].mask & FAN_CLOSE_WRITE)
            read_record_add(&recorder->record, fd, pid, true);
        if (counts && events[i].mask & FAN_CLOSE_NOWRITE)
            read_record_add(&recorder->record, fd, pid, false);
    }
    return is_complete;
}

/* Handles the events that have occurred until now. After a loss, the workload's own files can't be
 * distinguished from others, so the record is given up. */
static void update_record(struct recorder *recorder)
{
    struct fanotify_event_metadata events[EVENTS_OF_READ];
    int bytes = 0;

    if (recorder->start)
        start_record_update(recorder->start);
    if (recorder->events < 0 || ioctl(recorder->events, FIONREAD, &bytes) < 0)
        return;
    for (ssize_t left = bytes; left > 0 && recorder->events >= 0;) {
        /* This fails and drops the event if its file can't be opened any more. */
        const ssize_t length = read(recorder->events, events, sizeof events);

        left -= length > 0 ? length : (ssize_t)sizeof *events;
        if (length > 0 && (!handle_read_events(recorder, events, (size_t)length / sizeof *events) ||
                           recorder->record.is_full))
            close_fd(&recorder->events);
    }
}

/* The arguments and variables of the workload's processes name its caches. */
static json_t *describe_start(struct recorder *recorder)
{
    CLEANUP(close_fd) int proc = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    (void)name_list_read(proc, &list);
    for (size_t i = 0; i < list.count; i++) {
        int pid;

        if (text_to_int(list.names[i], &pid) == 0 && is_workload_process(recorder, pid))
            read_names_add_process(&recorder->record.names, pid);
    }
    return start_record_describe(recorder->start, &recorder->record.names);
}

/* From here on, a checkpoint finds the same record as that of a copy. */
static void end_start_record(struct recorder *recorder)
{
    json_auto_t *start = NULL, *kept = json_array();
    const json_t *files;

    read_marks_add(recorder->events, recorder->root, &recorder->choice);
    start = describe_start(recorder);
    files = json_object_get(start, "files");
    for (size_t i = 0; i < json_array_size(files); i++) {
        json_t *entry = json_array_get(files, i);
        CLEANUP(free_ptr) char *real = read_file_real_path(entry);
        const unsigned facts = (unsigned)json_integer_value(json_object_get(entry, "facts"));

        (void)json_object_del(entry, "facts");
        if (facts & FACT_READ && !(facts & FACT_OWN) &&
            path_rule_choose(real, facts).demand == DEMAND_AS_FOUND)
            (void)json_array_append(kept, entry);
    }
    if (!files || json_array_size(kept) > READ_LASTING_FILES_MAXIMUM)
        recorder->record.is_full = true;
    else
        read_record_inherit(&recorder->record, kept);
    start_record_free(STEAL_PTR(recorder->start));
    close_fd(&recorder->start_session);
}

static void answer_checkpoint(struct recorder *recorder)
{
    json_auto_t *list = NULL, *earlier = NULL;

    update_record(recorder);
    if (recorder->earlier >= 0 && read_files_load(recorder->earlier, &earlier, NULL) == 0)
        read_record_inherit(&recorder->record, json_object_get(earlier, "files"));
    close_fd(&recorder->earlier);
    if (recorder->start)
        list = describe_start(recorder);
    else if (recorder->events >= 0 && !recorder->record.is_full)
        list = read_record_describe(&recorder->record);
    else
        list = json_null();
    close_fd(&recorder->session);
    recorder->session = accept4(recorder->listener, NULL, NULL, SOCK_CLOEXEC);
    ipc_document_send(recorder->session, list);
}

/* Returns false if the socket has ended instead. */
static bool note_late_beginning(struct recorder *recorder, int socket)
{
    char byte;

    if (ipc_receive(socket, &byte, sizeof byte, NULL, 0, 0) <= 0)
        return false;
    if (recorder->start)
        (void)error_set(&recorder->start->lookups.problem, "reads-unknown", 0,
                        "The recorder was not ready when the program began");
    close_fd(&recorder->events);
    return true;
}

static void record_until_end(struct recorder *recorder, int socket)
{
    for (bool pauses = false;;) {
        struct start_record *start = recorder->start;
        const int events = start ? trace_descriptor(start->trace) : recorder->events;
        struct pollfd waits[] = {{.fd = socket, .events = POLLIN},
                                 {.fd = pauses ? -1 : events, .events = POLLIN},
                                 {.fd = recorder->session, .events = POLLIN},
                                 {.fd = recorder->listener, .events = POLLIN},
                                 {.fd = recorder->start_listener, .events = POLLIN},
                                 {.fd = recorder->start_session, .events = POLLIN}};
        const bool hashes = start && start->lookups.hashed_modules < start->lookups.module_count;
        const int quiet = recorder->record.has_new_modules ? QUIET_MSEC : -1;
        const int ready =
            poll(waits, sizeof waits / sizeof *waits, pauses || hashes ? PAUSE_MSEC : quiet);

        if (ready == 0 && hashes)
            lookups_hash_modules(&start->lookups, clock_now_usec() + HASHING_USEC);
        else if (ready == 0 && !pauses)
            read_record_hash_modules(&recorder->record);
        if (waits[0].revents && !note_late_beginning(recorder, socket))
            return;
        pauses = waits[1].revents != 0;
        if (pauses || waits[2].revents)
            update_record(recorder);
        if (waits[2].revents)
            close_fd(&recorder->session);
        if (waits[3].revents)
            answer_checkpoint(recorder);
        if (waits[4].revents) {
            recorder->start_session = accept4(recorder->start_listener, NULL, NULL, SOCK_CLOEXEC);
            close_fd(&recorder->start_listener);
        }
        if (waits[5].revents) {
            end_start_record(recorder);
            (void)malloc_trim(0); /* this process stays beside the workload */
        }
    }
}

/* An open file of a snapshot would keep its space, and on NFS its folder. */
static int copy_into_memory(int fd)
{
    CLEANUP(close_fd) int copy = memfd_create(READ_FILES_NAME, MFD_CLOEXEC);
    off_t offset = 0;
    ssize_t sent = 1;

    while (sent > 0)
        sent = sendfile(copy, fd, &offset, INT_MAX);
    return sent < 0 ? -1 : steal_fd(&copy);
}

/* Receives what recorder_attach() sends. */
static int find_watched_workload(struct recorder *recorder, int socket, int *ret_process)
{
    CLEANUP(close_fd) int earlier = -1;
    int fds[2], directory;
    char byte;

    if (ipc_receive(socket, &byte, sizeof byte, fds, 2, IPC_WAIT_FOREVER) <= 0)
        return -EPIPE;
    *ret_process = directory = fds[0];
    earlier = fds[1];
    if (earlier >= 0 && (recorder->earlier = copy_into_memory(earlier)) < 0)
        return -EIO;
    recorder->root = openat(directory, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);
    recorder->namespace = namespace_inode(directory, "ns/mnt");
    if (recorder->root < 0 || !recorder->namespace)
        return -ESRCH;
    return mount_table_read_at(directory, &recorder->mounts, NULL);
}

static int run_recorder(int socket, void *context)
{
    const struct recorder_plan *plan = context;
    CLEANUP(recorder_done)
    struct recorder recorder = {
        .session = -1, .start_listener = -1, .start_session = -1, .earlier = -1};
    CLEANUP(close_fd) int process = -1;

    leaf_isolate(&socket, "stasis-recorder");
    (void)dup2(STDIN_FILENO, STDERR_FILENO); /* a reader of the caller's would wait for its end */
    recorder.listener = ipc_document_listen(plan->directory, plan->name);
    /* With O_NONBLOCK, a lease of another program can't delay the opening of a file. */
    recorder.events = fanotify_init(FAN_CLASS_NOTIF | FAN_CLOEXEC | FAN_NONBLOCK,
                                    O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (recorder.listener < 0 || (recorder.events < 0 && !plan->traces_start) ||
        find_watched_workload(&recorder, socket, &process) < 0 ||
        fault_point("recorder-begin", NULL) < 0)
        return 1;
    recorder.record = read_record_new(recorder.root, &recorder.mounts);
    recorder.choice =
        (struct mount_choice){&recorder.mounts, plan->shm, plan->watches, plan->context};
    if (plan->traces_start && plan->life == LEAF_OUTLIVES_PARENT)
        recorder.start_listener = ipc_document_listen(plan->directory, RECORDER_START_SOCKET);
    if (plan->traces_start)
        recorder.start = start_record_new(process, recorder.root, &recorder.choice, plan->entered);
    else
        read_marks_add(recorder.events, recorder.root, &recorder.choice);
    if (ipc_send(socket, "", 1, NULL, 0) == 0 && fault_point("recorder-ready", NULL) == 0)
        record_until_end(&recorder, socket);
    return 0;
}

struct leaf recorder_start(const struct recorder_plan *plan)
{
    struct recorder_plan own = *plan;
    struct leaf leaf = LEAF_INIT;

    (void)leaf_start(run_recorder, &own, plan->life, &leaf, NULL);
    return leaf;
}

struct leaf recorder_start_for_workload(const char *state, const char *name, bool shm,
                                        bool traces_start)
{
    CLEANUP(free_ptr) char *given = workload_path(state, name, "");
    CLEANUP(free_ptr) char *directory = realpath(given, NULL);

    return recorder_start(&(struct recorder_plan){.directory = directory ? directory : given,
                                                  .name = RECORDER_SOCKET,
                                                  .life = LEAF_OUTLIVES_PARENT,
                                                  .shm = shm,
                                                  .traces_start = traces_start});
}

int recorder_keep_tracing(const char *state, const char *name)
{
    CLEANUP(free_ptr) char *path = workload_path(state, name, RECORDER_START_SOCKET);
    CLEANUP(close_fd) int file = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);

    return file < 0 ? -errno : ipc_document_connect(file);
}

void recorder_attach(int socket, pid_t pid, int earlier)
{
    CLEANUP(close_fd) int directory = -1;
    char byte;

    if (process_open(pid, &directory, NULL) == 0 &&
        ipc_send(socket, "", 1, (const int[]){directory, earlier}, earlier < 0 ? 1 : 2) == 0 &&
        ipc_receive(socket, &byte, sizeof byte, NULL, 0, ATTACH_TIMEOUT_MSEC) <= 0)
        (void)ipc_send(socket, "", 1, NULL, 0); /* for note_late_beginning() */
}

void recorder_stop(int socket)
{
    if (shutdown(socket, SHUT_WR) == 0)
        (void)fd_wait(socket, POLLRDHUP, STOP_TIMEOUT_MSEC);
}

int recorder_ask(int socket_file, json_t **ret_record, int *ret_session)
{
    CLEANUP(close_fd) int session = ipc_document_connect(socket_file);
    json_auto_t *list = NULL;
    int r = session < 0
                ? session
                : ipc_document_receive(session, ANSWER_TIMEOUT_MSEC, READ_DOCUMENT_MAXIMUM, &list);

    if (r < 0 || json_is_null(list) || json_array_size(list) > READ_FILES_MAXIMUM)
        return r < 0 ? r : -EOVERFLOW;
    *ret_record = json_is_object(list) ? json_incref(list) : json_build("{sO}", "files", list);
    *ret_session = steal_fd(&session);
    return 0;
}
