/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/client.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "base/proc/thread-id.h"
#include "host/gpu/memory/vault.h"

enum {
    DATA_MAXIMUM = 1 << 20,        /* of the library's data; it has a few KiB */
    MAPPINGS_MAXIMUM = 16,         /* of the library's file */
    STEP_TIMEOUT_MSEC = 30 * 1000, /* to map thousands of objects takes a while */
    INSPECT_TIMEOUT_MSEC = 3 * 1000,
    GRACE_MSEC = 1000,                       /* for the reply, when the time for the step is over */
    DESCRIPTORS = 16,                        /* more than a request has */
    DESCRIPTORS_MAXIMUM = 8 * VAULT_OBJECTS, /* more than the processes of a user share */
};

static bool control_is_valid(const struct gpumem_control *control)
{
    static const size_t half = sizeof GPUMEM_MARK_BEGIN - 1;

    return memcmp(control->mark, GPUMEM_MARK_BEGIN, half) == 0 &&
           strncmp(control->mark + half, GPUMEM_MARK_END, sizeof control->mark - half) == 0 &&
           control->version == GPUMEM_PROTOCOL_VERSION;
}

/* Searches one writable mapping of the library for its control block. */
static bool find_in_range(pid_t pid, uint64_t start, uint64_t end,
                          struct gpumem_control *ret_control)
{
    size_t size = end - start < DATA_MAXIMUM ? end - start : DATA_MAXIMUM;
    CLEANUP(free_ptr) char *data = allocate(size);
    struct iovec to = {data, size}, from = {(void *)(uintptr_t)start, size};
    ssize_t n = process_vm_readv(pid, &to, 1, &from, 1, 0);

    for (ssize_t at = 0; at + (ssize_t)sizeof *ret_control <= n; at += 8) {
        memcpy(ret_control, data + at, sizeof *ret_control);
        if (control_is_valid(ret_control))
            return true;
    }
    return false;
}

static int find_control(pid_t pid, struct gpumem_control *ret_control)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/maps", (int)pid);
    CLEANUP(close_file) FILE *maps = fopen(path, "re");
    CLEANUP(free_ptr) char *line = NULL;
    size_t size = 0;
    int looks = 0;

    while (maps && looks < MAPPINGS_MAXIMUM && getline(&line, &size, maps) >= 0) {
        uint64_t start, end;
        char access[5];

        if (!strstr(line, "/" GPUMEM_LIBRARY))
            continue;
        /* NOLINTNEXTLINE(cert-err34-c): the kernel writes these numbers */
        if (sscanf(line, "%" SCNx64 "-%" SCNx64 " %4s", &start, &end, access) == 3 &&
            access[1] == 'w' && ++looks && find_in_range(pid, start, end, ret_control))
            return 0;
    }
    return -ENODATA;
}

bool gpumem_has_imported(pid_t pid)
{
    struct gpumem_control control;

    return find_control(pid, &control) == 0 && control.imported;
}

/* The program may have closed the library's socket, and use its number for another file. This
 * process has more rights than the program, and must not send a message to any other peer of it. */
static bool socket_is_marked(int socket)
{
    struct timeval limit = {.tv_sec = 0};
    socklen_t length = sizeof limit, int_length = sizeof(int);
    int domain = 0, type = 0;

    /* The library marks its socket by an unusual time limit. */
    return getsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &limit, &length) == 0 &&
           limit.tv_sec == GPUMEM_SOCKET_MARK &&
           getsockopt(socket, SOL_SOCKET, SO_DOMAIN, &domain, &int_length) == 0 &&
           domain == AF_UNIX && getsockopt(socket, SOL_SOCKET, SO_TYPE, &type, &int_length) == 0 &&
           type == SOCK_SEQPACKET;
}

/* Whether the control block belongs to the process itself. A child that was just forked has a copy
 * of its parent's memory. */
static bool control_is_of(const struct gpumem_control *control, pid_t pid)
{
    struct pid_levels levels;

    return pid_levels_of(pid, 0, &levels) < 0 || levels.ids[levels.count - 1] == control->process;
}

int gpumem_connect(pid_t pid, struct gpumem_client *ret_client, struct error *error)
{
    CLEANUP(close_fd) int pidfd = -1;
    struct gpumem_client client = {.pid = pid, .socket = -1};
    struct gpumem_control control;
    int r = find_control(pid, &control);

    if (r < 0 || control.socket < 0 || !control_is_of(&control, pid))
        return -ENODATA;
    pidfd = pidfd_of(pid);
    client.socket = pidfd < 0 ? pidfd : (int)syscall(SYS_pidfd_getfd, pidfd, control.socket, 0);
    if (client.socket < 0 || !socket_is_marked(client.socket)) {
        close_fd(&client.socket);
        return error_set(error, "gpu-memory-unreachable", EBADF,
                         "Process %d has closed the descriptors of " GPUMEM_LIBRARY, (int)pid);
    }
    r = thread_id_to_outer(pid, control.thread, &client.thread);
    if (r < 0) {
        close_fd(&client.socket);
        return error_set(error, "gpu-memory-unreachable", r,
                         "The thread of " GPUMEM_LIBRARY " in process %d is gone", (int)pid);
    }
    *ret_client = client;
    return 0;
}

void gpumem_disconnect(struct gpumem_client *client)
{
    close_fd(&client->socket);
}

bool gpumem_is_stopped(const struct gpumem_client *client)
{
    CLEANUP(free_ptr)
    char *path = text_format("/proc/%d/task/%d/stat", (int)client->pid, (int)client->thread);
    CLEANUP(free_ptr) char *text = NULL;
    const char *state = NULL;

    if (file_read(AT_FDCWD, path, 4096, &text, NULL) == 0)
        state = strrchr(text, ')');
    return state && (state[2] == 't' || state[2] == 'T');
}

static uint32_t client_id;

void gpumem_set_client_id(uint32_t id)
{
    client_id = id;
}

uint32_t gpumem_client_id(void)
{
    return client_id;
}

static const char *step_name(enum gpumem_step step)
{
    static const char *const names[] = {[GPUMEM_INSPECT] = "inspect device memory",
                                        [GPUMEM_CLOSE] = "stop calls to the driver",
                                        [GPUMEM_HAND_OVER] = "take over device memory",
                                        [GPUMEM_CONFIRM] =
                                            "confirm that device memory was taken over",
                                        [GPUMEM_TAKE_BACK] = "return device memory",
                                        [GPUMEM_OPEN] = "allow calls to the driver",
                                        [GPUMEM_ADMIT] = "stop calls to the driver"};

    return names[step];
}

static int explain_reply(const struct gpumem_client *client, enum gpumem_step step,
                         const struct gpumem_reply *reply, struct error *error)
{
    const char *what = step_name(step);

    if (step == GPUMEM_CLOSE && reply->result == -ETIMEDOUT)
        return error_set(error, "gpu-memory-busy", ETIMEDOUT,
                         "Could not %s: process %d has calls that do not end", what,
                         (int)client->pid);
    if (reply->result == -EBUSY)
        return error_set(error, "checkpoint-running", EBUSY, "Another program is saving process %d",
                         (int)client->pid);
    if (reply->driver)
        return error_set(error, "gpu-memory-failed", -reply->result,
                         "Could not %s: %.*s answered %d in process %d", what,
                         (int)sizeof reply->what, reply->what, reply->driver, (int)client->pid);
    return error_set(error, "gpu-memory-failed", -reply->result, "Could not %s (process %d)", what,
                     (int)client->pid);
}

/* The process may have no descriptor left for a request. To pass memory on, it needs many for a
 * moment. Its limit also applies to all descriptors that its user has in sockets, and to those of
 * each piece of memory. So the limit is raised meanwhile, and stays so if Stasis is killed. */
struct descriptor_limit {
    struct rlimit before, raised;
};

static void raise_descriptor_limit(pid_t pid, enum gpumem_step step,
                                   struct descriptor_limit *ret_limit)
{
    struct rlimit *before = &ret_limit->before, *raised = &ret_limit->raised;

    *ret_limit = (struct descriptor_limit){.raised.rlim_cur = 0};
    if (prlimit(pid, RLIMIT_NOFILE, NULL, before) < 0 || before->rlim_cur >= DESCRIPTORS_MAXIMUM)
        return;
    raised->rlim_cur = step == GPUMEM_HAND_OVER || step == GPUMEM_TAKE_BACK
                           ? DESCRIPTORS_MAXIMUM
                           : before->rlim_cur + DESCRIPTORS;
    raised->rlim_max = before->rlim_max > raised->rlim_cur ? before->rlim_max : raised->rlim_cur;
    if (prlimit(pid, RLIMIT_NOFILE, raised, NULL) == 0)
        return;
    /* Without CAP_SYS_RESOURCE only up to the hard limit, as the program itself could. */
    raised->rlim_cur = raised->rlim_max = before->rlim_max;
    if (prlimit(pid, RLIMIT_NOFILE, raised, NULL) < 0)
        raised->rlim_cur = 0;
}

static void restore_descriptor_limit(pid_t pid, const struct descriptor_limit *limit)
{
    struct rlimit now;

    /* The limit stays if the program or another client has changed it meanwhile. */
    if (limit->raised.rlim_cur > 0 && prlimit(pid, RLIMIT_NOFILE, NULL, &now) == 0 &&
        now.rlim_cur == limit->raised.rlim_cur)
        (void)prlimit(pid, RLIMIT_NOFILE, &limit->before, NULL);
}

int gpumem_do(const struct gpumem_client *client, enum gpumem_step step, unsigned timeout_msec,
              int vault, int *ret_vault, struct gpumem_reply *ret_reply, struct error *error)
{
    const struct gpumem_request request = {.version = GPUMEM_PROTOCOL_VERSION,
                                           .step = step,
                                           .timeout_msec = timeout_msec,
                                           .client = client_id};
    CLEANUP(close_fd) int received = -1, near = -1, far = -1;
    struct descriptor_limit limit;
    struct gpumem_reply reply = {0};
    ssize_t n = ipc_pair(&near, &far);

    raise_descriptor_limit(client->pid, step, &limit);
    /* All clients write to the same socket. So each request brings another one for its reply. */
    if (n == 0)
        n = ipc_send_at_once(client->socket, &request, sizeof request, (int[]){far, vault},
                             vault >= 0 ? 2 : 1);
    /* Without this copy the wait below ends when the library closes its own without a reply. */
    close_fd(&far);
    if (n == 0)
        n = ipc_receive(near, &reply, sizeof reply, &received, 1,
                        step == GPUMEM_ADMIT     ? INSPECT_TIMEOUT_MSEC
                        : timeout_msec           ? (int)timeout_msec + GRACE_MSEC
                        : step == GPUMEM_INSPECT ? INSPECT_TIMEOUT_MSEC
                                                 : STEP_TIMEOUT_MSEC);
    restore_descriptor_limit(client->pid, &limit);
    if (n != sizeof reply)
        return error_set(error, "gpu-memory-unreachable", n < 0 ? (int)-n : EPROTO,
                         "Could not %s: " GPUMEM_LIBRARY " in process %d does not answer",
                         step_name(step), (int)client->pid);
    reply.what[sizeof reply.what - 1] = '\0';
    for (char *c = reply.what; *c; c++) {
        /* The text comes from the process, and is printed on a terminal. */
        if (*c < ' ' || *c > '~')
            *c = '?';
    }
    if (ret_reply)
        *ret_reply = reply;
    if (reply.result < 0)
        return explain_reply(client, step, &reply, error);
    if (ret_vault)
        *ret_vault = steal_fd(&received);
    return 0;
}
