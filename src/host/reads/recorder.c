/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/recorder.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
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
#include "base/basic/file.h"
#include "base/basic/ipc-document.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "base/proc/namespaces.h"
#include "base/proc/process.h"
#include "host/reads/compare.h"
#include "host/reads/record.h"
#include "host/records/workloads.h"

/* A pause after each batch of events saves the workload the cost of waking this process. */
enum { PAUSE_MSEC = 10, ATTACH_TIMEOUT_MSEC = 5000, ANSWER_TIMEOUT_MSEC = 50000 };

enum { STOP_TIMEOUT_MSEC = 1000 };
enum { QUIET_MSEC = 5000 };   /* without events: the workload has imported its modules */
enum { EVENTS_OF_READ = 64 }; /* each has a descriptor */

struct recorder {
    struct read_record record;
    struct mount_table mounts;
    int root;           /* "/" of the workload */
    uint64_t namespace; /* of its mounts */
    int events;         /* fanotify(7); -1 once the record is incomplete */
    int listener, session;
    int earlier; /* from recorder_attach(), in memory, until a checkpoint needs it; or -1 */
};

static void recorder_done(struct recorder *recorder)
{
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

static void answer_checkpoint(struct recorder *recorder)
{
    json_auto_t *list = NULL, *earlier = NULL;

    update_record(recorder);
    if (recorder->earlier >= 0 && read_files_load(recorder->earlier, &earlier, NULL) == 0)
        read_record_inherit(&recorder->record, json_object_get(earlier, "files"));
    close_fd(&recorder->earlier);
    list = recorder->events < 0 || recorder->record.is_full
               ? json_null()
               : read_record_describe(&recorder->record);
    close_fd(&recorder->session);
    recorder->session = accept4(recorder->listener, NULL, NULL, SOCK_CLOEXEC);
    ipc_document_send(recorder->session, list);
}

static void record_until_end(struct recorder *recorder, int socket)
{
    for (bool pauses = false;;) {
        struct pollfd waits[] = {{.fd = socket, .events = POLLIN},
                                 {.fd = pauses ? -1 : recorder->events, .events = POLLIN},
                                 {.fd = recorder->session, .events = POLLIN},
                                 {.fd = recorder->listener, .events = POLLIN}};
        const int quiet = recorder->record.has_new_modules ? QUIET_MSEC : -1;
        const int ready = poll(waits, sizeof waits / sizeof *waits, pauses ? PAUSE_MSEC : quiet);

        if (ready == 0 && !pauses)
            read_record_hash_modules(&recorder->record);
        if (waits[0].revents)
            return;
        pauses = waits[1].revents != 0;
        if (pauses || waits[2].revents)
            update_record(recorder);
        if (waits[2].revents)
            close_fd(&recorder->session);
        if (waits[3].revents)
            answer_checkpoint(recorder);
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
static int find_watched_workload(struct recorder *recorder, int socket)
{
    CLEANUP(close_fd) int directory = -1, earlier = -1;
    int fds[2];
    char byte;

    if (ipc_receive(socket, &byte, sizeof byte, fds, 2, IPC_WAIT_FOREVER) <= 0)
        return -EPIPE;
    directory = fds[0];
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
    CLEANUP(recorder_done) struct recorder recorder = {.session = -1, .earlier = -1};

    leaf_isolate(&socket, "stasis-recorder");
    (void)dup2(STDIN_FILENO, STDERR_FILENO); /* a reader of the caller's would wait for its end */
    recorder.listener = ipc_document_listen(plan->directory, plan->name);
    /* With O_NONBLOCK, a lease of another program can't delay the opening of a file. */
    recorder.events = fanotify_init(FAN_CLASS_NOTIF | FAN_CLOEXEC | FAN_NONBLOCK,
                                    O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    if (recorder.listener < 0 || recorder.events < 0 ||
        find_watched_workload(&recorder, socket) < 0)
        return 1;
    recorder.record = read_record_new(recorder.root, &recorder.mounts);
    read_marks_add(recorder.events, recorder.root, &recorder.mounts, plan->shm, plan->watches,
                   plan->context);
    if (ipc_send(socket, "", 1, NULL, 0) == 0)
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

struct leaf recorder_start_for_workload(const char *state, const char *name, bool shm)
{
    CLEANUP(free_ptr) char *given = workload_path(state, name, "");
    CLEANUP(free_ptr) char *directory = realpath(given, NULL);

    return recorder_start(&(struct recorder_plan){.directory = directory ? directory : given,
                                                  .name = RECORDER_SOCKET,
                                                  .life = LEAF_OUTLIVES_PARENT,
                                                  .shm = shm});
}

void recorder_attach(int socket, pid_t pid, int earlier)
{
    CLEANUP(close_fd) int directory = -1;
    char byte;

    if (process_open(pid, &directory, NULL) == 0 &&
        ipc_send(socket, "", 1, (const int[]){directory, earlier}, earlier < 0 ? 1 : 2) == 0)
        (void)ipc_receive(socket, &byte, sizeof byte, NULL, 0, ATTACH_TIMEOUT_MSEC);
}

void recorder_stop(int socket)
{
    if (shutdown(socket, SHUT_WR) == 0)
        (void)fd_wait(socket, POLLRDHUP, STOP_TIMEOUT_MSEC);
}

int recorder_ask(int socket_file, json_t **ret_list, int *ret_session)
{
    CLEANUP(close_fd) int session = ipc_document_connect(socket_file);
    json_auto_t *list = NULL;
    int r = session < 0 ? session : ipc_document_receive(session, ANSWER_TIMEOUT_MSEC, &list);

    if (r < 0 || !json_is_array(list) || json_array_size(list) > READ_FILES_MAXIMUM)
        return r < 0 ? r : -EOVERFLOW;
    *ret_list = json_incref(list);
    *ret_session = steal_fd(&session);
    return 0;
}
