/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/error-packet.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/ipc.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "base/protocol/nsrestore.h"
#include "operations/restore/container/target.h"

enum {
    OUTPUT_MAXIMUM = 1 << 20,
};

/* Descriptors that the helper gets, by their numbers in this process. */
struct passed_fds {
    int fds[2 * NSRESTORE_DESCRIPTORS_MAXIMUM];
    size_t count;
};

static json_t *pass_fd(struct passed_fds *passed, int fd)
{
    if (fd >= 0 && passed->count < sizeof passed->fds / sizeof passed->fds[0])
        passed->fds[passed->count++] = fd;
    return json_integer(fd);
}

static json_t *namespace_names(const struct container_view *target, bool own_ipc)
{
    /* The mount namespace comes last: once nsrestore has entered it, paths lead to the target's
     * files. */
    static const enum namespace_kind kinds[] = {NAMESPACE_CGROUP,  NAMESPACE_IPC, NAMESPACE_UTS,
                                                NAMESPACE_NETWORK, NAMESPACE_PID, NAMESPACE_MOUNT};
    json_t *names = json_array();

    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        if (target->namespaces.inode[kinds[i]] != 0 && !(own_ipc && kinds[i] == NAMESPACE_IPC))
            (void)json_array_append_new(names, json_string(namespace_name(kinds[i])));
    }
    return names;
}

static json_t *fd_list(struct passed_fds *passed, const int *fds, size_t count)
{
    json_t *list = json_array();

    for (size_t i = 0; i < count; i++)
        (void)json_array_append_new(list, pass_fd(passed, fds[i]));
    return list;
}

static json_t *mount_list(struct passed_fds *passed, const struct target_mounts *mounts)
{
    json_t *list = json_array();

    for (size_t i = 0; i < mounts->count; i++)
        (void)json_array_append_new(list,
                                    json_build("{so ss}", "fd", pass_fd(passed, mounts->list[i].fd),
                                               "point", mounts->list[i].point));
    return list;
}

static json_t *criu_plan(const struct container_restore *restore, struct passed_fds *passed,
                         const int *inherited, const char *inside)
{
    /* The snapshot may be malicious, so CRIU's own memory must not be at predictable addresses. */
    const unsigned personality =
        restore->common.saved->personality & ~(unsigned)(ADDR_NO_RANDOMIZE | ADDR_COMPAT_LAYOUT);

    return json_build(
        "{ss ss ss? ss? so so so so so si si}", "binary", restore->common.criu.path, "inside",
        inside, "plugins", restore->common.gpus.plugins, "rights", restore->rights, "images",
        pass_fd(passed, restore->common.images), "work", pass_fd(passed, restore->common.logs),
        "plugin", pass_fd(passed, restore->common.gpus.plugin), "users",
        pass_fd(passed, restore->user_namespace), "inherited",
        fd_list(passed, inherited, restore->common.saved->replacement_count), "personality",
        (int)personality, "least_pid", (int)restore->common.helpers_after);
}

/* Writes the plan to a memory file and returns its descriptor. */
static int write_plan(json_t *plan, struct error *error)
{
    CLEANUP(free_ptr) char *text = json_dumps(plan, JSON_COMPACT);
    CLEANUP(close_fd) int fd = memfd_create("nsrestore-plan", MFD_CLOEXEC);
    int r = fd < 0 || !text ? -ENOMEM : file_write_all(fd, text, strlen(text));

    if (r < 0)
        return error_set(error, "system", r, "Can't write the plan of nsrestore");
    return steal_fd(&fd);
}

static int launch_nsrestore(struct container_restore *restore, const char *program, int plan,
                            const struct passed_fds *passed, struct error *error)
{
    struct launch_order order = {.plan = plan, .count = passed->count};
    int output[2], r;

    if (strlen(program) >= sizeof order.program)
        return error_set(error, "system", ENAMETOOLONG, "Can't start %s: a path is too long",
                         program);
    if (pipe2(output, O_CLOEXEC) < 0)
        return error_set(error, "system", errno, "Can't create a pipe");
    memcpy(order.program, program, strlen(program) + 1);
    memcpy(order.fds, passed->fds, passed->count * sizeof passed->fds[0]);
    order.output = output[1];
    restore->helper.output = output[0];
    r = target_launch_helper(restore, &order, error);
    (void)close(output[1]);
    return r;
}

static int receive_response(const struct target_helper *helper, struct error *error)
{
    struct error_packet packet;
    ssize_t length =
        ipc_receive(helper->control, &packet, sizeof packet, NULL, 0, IPC_WAIT_FOREVER);

    if (length <= 0)
        return error_set(error, "nsrestore-died", length < 0 ? (int)length : ECONNRESET,
                         "nsrestore ended before it was done");
    return error_unpack(&packet, (size_t)length, error);
}

int target_helper_request(const struct target_helper *helper, const char *message,
                          struct error *error)
{
    int r = ipc_send(helper->control, message, strlen(message), NULL, 0);

    if (r < 0)
        return error_set(error, "nsrestore-died", r, "nsrestore ended before it was done");
    return receive_response(helper, error);
}

/* Sends the plan to the launcher. The caller closes its copy of the other end of the control socket
 * afterwards, so that the end of the helper closes the connection. */
static int start_with_plan(struct container_restore *restore, const int *inherited, int control,
                           struct error *error)
{
    CLEANUP(free_ptr) char *program = NULL, *inside = NULL;
    CLEANUP(close_fd) int plan_fd = -1;
    struct passed_fds passed = {.count = 0};
    json_t *whole;
    int r = installation_find(PART_NSRESTORE, &program, error);

    if (r == 0)
        r = installation_find(PART_CRIU_INSIDE, &inside, error);
    if (r < 0)
        return r;
    whole =
        json_build("{so so so so so so so}", "process", pass_fd(&passed, restore->target.process),
                   "holder", pass_fd(&passed, restore->stopper.socket), "namespaces",
                   namespace_names(&restore->target, restore->common.saved->container.system_v),
                   "mounts", mount_list(&passed, &restore->mounts), "criu",
                   criu_plan(restore, &passed, inherited, inside), "carrier",
                   pass_fd(&passed, restore->criu_sender), "control", pass_fd(&passed, control));
    plan_fd = r = write_plan(whole, error);
    json_decref(whole);
    if (r < 0)
        return r;
    json_decref(pass_fd(&passed, plan_fd));
    return launch_nsrestore(restore, program, plan_fd, &passed, error);
}

/* Opens the new mount namespace of the helper, which waits for the first request. */
static int open_helper_mounts(struct target_helper *helper, struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/ns/mnt", (int)helper->pid);

    helper->mounts = open(path, O_RDONLY | O_CLOEXEC);
    return helper->mounts >= 0
               ? 0
               : error_set(error, "nsrestore-died", errno, "nsrestore ended before it was done");
}

int target_helper_start(struct container_restore *restore, const int *inherited,
                        struct error *error)
{
    struct target_helper *helper = &restore->helper;
    int control = -1, r = ipc_pair(&restore->criu_receiver, &restore->criu_sender);
    if (r == 0)
        r = ipc_pair(&helper->control, &control);
    if (r < 0)
        return error_set(error, "system", r, "Can't create a socket pair");
    r = start_with_plan(restore, inherited, control, error);
    /* Only the helper may have these ends open. Then its end closes the connections. */
    (void)close(control);
    close_fd(&restore->criu_sender);
    close_fd(&restore->common.gpus.plugin);
    if (r == 0)
        r = receive_response(helper, error);
    if (r == 0)
        r = open_helper_mounts(helper, error);
    return r;
}

static json_t *read_output(int fd)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(OUTPUT_MAXIMUM);
    char piece[4096];
    ssize_t n;

    while ((n = read(fd, piece, sizeof piece)) > 0 || (n < 0 && errno == EINTR)) {
        if (n > 0 && buffer_append(&text, piece, (size_t)n) < 0)
            break;
    }
    return text.data ? json_loadb(text.data, text.length, 0, NULL) : NULL;
}

json_t *target_helper_finish(struct target_helper *helper)
{
    json_t *printed = NULL;

    close_fd(&helper->control);
    if (helper->output >= 0)
        printed = read_output(helper->output);
    close_fd(&helper->output);
    if (helper->pid > 0)
        (void)child_wait(helper->pid, CHILD_WAIT_FOREVER, NULL);
    close_fd(&helper->mounts);
    *helper = TARGET_HELPER_INIT;
    return printed;
}

void target_helper_undo(struct target_helper *helper)
{
    CLEANUP(close_fd) int proc = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_fd) int mounts = steal_fd(&helper->mounts);
    struct stat st;

    /* The helper undoes the restore when this socket closes before it was released. */
    close_fd(&helper->control);
    if (helper->pid > 0)
        (void)child_wait(helper->pid, CHILD_WAIT_FOREVER, NULL);
    helper->pid = -1;
    /* If the helper was killed, other processes may continue and keep its output open. A process of
     * the target that traces them can delay their end, but not this one. */
    if (mounts >= 0 && fstat(mounts, &st) == 0)
        (void)mount_namespace_kill(proc, (uint64_t)st.st_ino, 0);
    json_decref(target_helper_finish(helper));
}
