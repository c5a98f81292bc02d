/* SPDX-License-Identifier: Apache-2.0 */
#include "data/remote/process.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <time.h>

#include "base/basic/bundle.h"
#include "base/basic/child.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/ipc.h"
#include "base/basic/log.h"
#include "base/basic/text.h"

#define CLOCK_OFFSET_MAXIMUM (INT64_C(100) * 366 * 24 * 3600)

enum { SEND_TIMEOUT_SECONDS = 60, SEND_STEP_MSEC = 1000 };

int shared_memory_new(const char *name, size_t bytes, int protection, void **ret_memory)
{
    CLEANUP(close_fd) int fd = memfd_create(name, MFD_CLOEXEC | MFD_ALLOW_SEALING);
    void *memory;

    /* If the child could shorten the file, it could end its readers with SIGBUS. */
    if (fd < 0 || ftruncate(fd, (off_t)bytes) < 0 ||
        fcntl(fd, F_ADD_SEALS, F_SEAL_SHRINK | F_SEAL_GROW | F_SEAL_SEAL) < 0)
        return -errno;
    memory = mmap(NULL, bytes, protection, MAP_SHARED, fd, 0);
    if (memory == MAP_FAILED)
        return -errno;
    *ret_memory = memory;
    return steal_fd(&fd);
}

int transfer_send(int socket, const void *body, size_t length, const int *fds, size_t fd_count)
{
    uint64_t start = clock_now_usec();

    do {
        int r = ipc_send_at_once(socket, body, length, fds, fd_count);

        if (r == -EAGAIN)
            (void)fd_wait(socket, POLLOUT, SEND_STEP_MSEC);
        else if (r == -ETOOMANYREFS) /* descriptors on their way count against RLIMIT_NOFILE */
            clock_sleep_msec(1);
        else
            return r;
    } while (clock_seconds_since(start) < SEND_TIMEOUT_SECONDS);
    return -ETIMEDOUT;
}

int transfer_explain_loss(const struct transfer *transfer, int number, struct error *error)
{
    const char *reason = "has ended";

    if (number == -ETIMEDOUT)
        reason = "does not take requests";
    else if (number == -EBADMSG || number == -EMSGSIZE)
        reason = "has sent an invalid message";
    return error_set(error, "transfer-died", EPIPE, "Can't use the store %s: " PART_TRANSFER " %s",
                     transfer->url, reason);
}

struct launch {
    char *path, *arguments[2]; /* the second may be NULL */
    int socket, monitor;       /* the latter may be -1 */
};

/* A container that restores itself may have no loader that fits, so Stasis brings its own. */
static int execute_with_loader(const struct launch *launch)
{
    static char option[] = "--library-path";
    char *libraries = getenv("STASIS_LIBRARIES");
    bool bundled = libraries && *libraries;
    CLEANUP(free_ptr) char *loader = bundled ? text_format("%s/loader", libraries) : NULL;
    char *const arguments[] = {
        loader, option, libraries, launch->path, launch->arguments[0], launch->arguments[1], NULL};

    if (bundle_directory())
        return bundle_execute(bundle_directory(), launch->path, arguments + 3);
    return child_execute(
        &(struct child_program){.arguments = bundled ? arguments : arguments + 3, .output = -1});
}

static int execute_transfer(void *context)
{
    const struct launch *launch = context;
    /* The copies have numbers above those that are replaced below. */
    int socket = fd_duplicate(launch->socket, MONITOR_FD + 1);
    int null = fd_duplicate(open("/dev/null", O_RDWR | O_CLOEXEC), MONITOR_FD + 1);
    int monitor = launch->monitor < 0 ? null : fd_duplicate(launch->monitor, MONITOR_FD + 1);
    int r;

    if (socket < 0 || null < 0 || dup2(null, STDIN_FILENO) < 0 || dup2(null, STDOUT_FILENO) < 0 ||
        (fcntl(STDERR_FILENO, F_GETFD) != 0 && dup2(null, STDERR_FILENO) < 0) ||
        dup2(socket, CONTROL_FD) < 0 || dup2(monitor, MONITOR_FD) < 0) {
        r = -errno;
    } else {
        fd_close_others(MONITOR_FD + 1, NULL, 0);
        /* It needs no keys, and neither do the credential helpers that it starts. */
        (void)unsetenv("STASIS_KEYS");
        (void)unsetenv("STASIS_KEYS_NAMESPACE");
        r = execute_with_loader(launch);
    }
    log_warning("Can't start %s: %s", launch->path, strerror(-r));
    return r;
}

/* Leaves the greeting in the socket, where the child finds it. */
static int greet_child(struct transfer *transfer, const struct transfer_options *options)
{
    struct greeting greeting;
    void *totals = NULL;
    CLEANUP(close_fd)
    int fd = shared_memory_new("stasis-totals", sizeof *transfer->totals, PROT_READ | PROT_WRITE,
                               &totals);

    if (fd < 0)
        return fd;
    transfer->totals = totals;
    memset(&greeting, 0, sizeof greeting);
    greeting.version = PROTOCOL_VERSION;
    greeting.options.rate = options ? options->rate : 0;
    greeting.options.connections = options ? options->connections : 0;
    greeting.options.outage_seconds = options ? options->outage_seconds : 0;
    greeting.options.has_keys = options && options->has_keys;
    return ipc_send(transfer->control, &greeting, sizeof greeting, &fd, 1);
}

static int start_child(struct launch launch, pid_t *ret_pid)
{
    *ret_pid = child_start(CHILD_DIES_WITH_PARENT | CHILD_OWN_SESSION, execute_transfer, &launch);
    return *ret_pid < 0 ? *ret_pid : 0;
}

int transfer_start(const struct location *location, const struct transfer_options *options,
                   struct transfer **ret_transfer, struct error *error)
{
    CLEANUP(free_transfer) struct transfer *transfer = allocate(sizeof *transfer);
    CLEANUP(free_ptr) char *path = NULL;
    CLEANUP(close_fd) int far = -1, asking = -1, answering = -1;
    static char monitor_argument[] = MONITOR_ARGUMENT;
    int r;

    *transfer = (struct transfer){.url = text_copy(location->url),
                                  .kind = location->kind,
                                  .owner = getpid(),
                                  .child = -1,
                                  .monitor = -1,
                                  .control = -1};
    /* Not -ENOENT, which would mean that something is missing in the store. */
    if (installation_find(PART_TRANSFER, &path, error) < 0)
        return -ENOPKG;
    r = ipc_pair(&transfer->control, &far);
    if (r == 0)
        r = greet_child(transfer, options);
    if (r == 0 && location->kind != LOCATION_FOLDER)
        r = ipc_pair(&asking, &answering);
    if (r == 0)
        r = start_child((struct launch){path, {transfer->url}, far, asking}, &transfer->child);
    if (r == 0 && answering >= 0)
        r = start_child((struct launch){path, {monitor_argument, transfer->url}, answering, -1},
                        &transfer->monitor);
    if (r < 0)
        return error_set(error, "system", r, "Can't start %s", path);
    *ret_transfer = STEAL_PTR(transfer);
    return 0;
}

void transfer_free(struct transfer *transfer)
{
    if (!transfer)
        return;
    if (transfer->owner == getpid()) {
        /* The child has another user. If we may not kill it, it ends with its socket. */
        (void)shutdown(transfer->control, SHUT_RDWR);
        child_kill(&transfer->child);
        child_kill(&transfer->monitor);
    }
    close_fd(&transfer->control);
    if (transfer->totals)
        (void)munmap(transfer->totals, sizeof *transfer->totals);
    free(transfer->url);
    free(transfer);
}

struct transfer_counters *transfer_counters(const struct transfer *transfer)
{
    return &transfer->totals->counters;
}

bool transfer_is_local(const struct transfer *transfer)
{
    return transfer->kind == LOCATION_FOLDER;
}

bool transfer_has_one_origin(const struct transfer *transfer)
{
    const char *mirrors = getenv(MIRROR_VARIABLE);

    return transfer->kind != LOCATION_OCI && !(mirrors && *mirrors);
}

int transfer_fd(const struct transfer *transfer)
{
    return transfer->control;
}

unsigned transfer_width(const struct transfer *transfer)
{
    return transfer->totals->width;
}

int64_t transfer_date(const struct transfer *transfer)
{
    int64_t offset = transfer->totals->clock_offset;

    if (offset > CLOCK_OFFSET_MAXIMUM || offset < -CLOCK_OFFSET_MAXIMUM)
        offset = 0;
    return time(NULL) + offset;
}

void transfer_set_grace(struct transfer *transfer, unsigned seconds)
{
    transfer->grace_seconds = seconds;
}
