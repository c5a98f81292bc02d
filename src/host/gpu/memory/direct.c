/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/direct.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "base/proc/thread-id.h"
#include "host/gpu/memory/client.h"
#include "host/gpu/memory/resend.h"
#include "host/gpu/memory/unmovable.h"

enum {
    GATE_TIMEOUT_MSEC = 10 * 1000,
    HAND_OVER_MSEC = 5 * 1000, /* at least, because it depends only on the amount of memory */
    IDLE_MSEC = 5,             /* for the driver to find out whether a GPU is idle */
    RESCUE_PAUSE_USEC = 200 * 1000,
};

/* Vaults with the memory that processes have handed over. The leaf keeps them until the processes
 * have the memory again or have ended. */
struct kept_vault {
    pid_t pid;
    int pidfd;
    int vault; /* -1: the memory has not left the process yet */
};

static struct kept_vault *vaults;
static size_t vault_count;

static struct kept_vault *vault_find(pid_t pid)
{
    for (size_t i = 0; i < vault_count; i++) {
        if (vaults[i].pid == pid)
            return &vaults[i];
    }
    return NULL;
}

static void vault_drop(pid_t pid)
{
    struct kept_vault *found = vault_find(pid);

    if (!found)
        return;
    close_fd(&found->pidfd);
    close_fd(&found->vault);
    *found = vaults[--vault_count];
}

static int vault_add(pid_t pid, int vault)
{
    if (ARRAY_GROW(vaults, vault_count) < 0)
        return -ENOMEM;
    vaults[vault_count++] = (struct kept_vault){.pid = pid, .pidfd = pidfd_of(pid), .vault = vault};
    return 0;
}

static int direct_inspect(const struct cuda_driver *driver, pid_t pid, pid_t *ret_thread,
                          struct error *error)
{
    CLEANUP(gpumem_disconnect) struct gpumem_client client = {.socket = -1};
    struct gpumem_reply reply = {.objects = 1};
    int r = gpumem_connect(pid, &client, error);

    if (r < 0)
        return r;
    /* A stopped process can't answer. Then the path that was found before is still right. */
    if (!gpumem_is_stopped(&client))
        r = gpumem_do(&client, GPUMEM_INSPECT, 0, -1, NULL, &reply, error);
    if (r < 0)
        return r;
    /* With memory that can't leave the process, the driver would hang or fail. This path refuses
     * it. */
    if (reply.objects == 0 && reply.unmovable == 0)
        return -ENODATA;
    return device_path_staged.inspect(driver, pid, ret_thread, error);
}

static int call_service(pid_t pid, enum gpumem_step step, unsigned timeout_msec, int vault,
                        int *ret_vault, struct error *error)
{
    CLEANUP(gpumem_disconnect) struct gpumem_client client = {.socket = -1};
    int r = gpumem_connect(pid, &client, error);

    if (r == -ENODATA)
        return error_set(error, "gpu-memory-unreachable", ESRCH,
                         "Process %d no longer has its " GPUMEM_LIBRARY, (int)pid);
    return r < 0 ? r : gpumem_do(&client, step, timeout_msec, vault, ret_vault, NULL, error);
}

/* Closes the gate with GPUMEM_CLOSE or GPUMEM_ADMIT. */
static int close_gate(pid_t pid, enum gpumem_step step, unsigned value, struct error *error)
{
    CLEANUP(gpumem_disconnect) struct gpumem_client client = {.socket = -1};
    struct gpumem_reply reply = {.unmovable = 0};
    int r = gpumem_connect(pid, &client, error);

    if (r == -ENODATA)
        return error_set(error, "gpu-memory-unreachable", ESRCH,
                         "Process %d no longer has its " GPUMEM_LIBRARY, (int)pid);
    if (r == 0)
        r = gpumem_do(&client, step, value, -1, NULL, &reply, error);
    /* What the process shares is known for sure only when it can't make more of it. */
    return r < 0 ? r : unmovable_memory_refuse(pid, reply.unmovable, error);
}

static int hand_over_memory(pid_t pid, unsigned timeout_msec, struct error *error)
{
    int vault = -1;
    int r = call_service(pid, GPUMEM_HAND_OVER, timeout_msec, -1, &vault, error);

    if (r == 0)
        vault_resend(&vault);
    /* The process keeps a duplicate of the vault until GPUMEM_CONFIRM. */
    if (r == 0 && vault_add(pid, vault) < 0) {
        close_fd(&vault);
        return error_set(error, "out-of-memory", ENOMEM, "Can't keep device memory");
    }
    return r;
}

static unsigned remaining_msec(uint64_t deadline)
{
    uint64_t now = clock_now_usec();

    return deadline > now + 1000 ? (unsigned)((deadline - now) / 1000) : 1;
}

/* The library's gate keeps the program out of the driver from before the memory leaves until it is
 * back. */
static int quiesce_all(const struct device_group *group, uint64_t deadline, struct error *error)
{
    int r = device_path_staged.quiesce(group, remaining_msec(deadline), error);
    unsigned limit = remaining_msec(deadline);

    /* The driver's own lock was needed to wait for work that was submitted before. It is released
     * while the library uses the driver to unmap the memory, and taken again for the checkpoint. */
    if (r == 0)
        r = device_path_staged.resume(group, error);
    for (size_t i = 0; r == 0 && i < group->count; i++)
        r = hand_over_memory(group->processes[i].pid,
                             limit > HAND_OVER_MSEC ? limit : HAND_OVER_MSEC, error);
    return r < 0 ? r : device_path_staged.quiesce(group, GATE_TIMEOUT_MSEC, error);
}

/* Returns the memory to a process, if it is away, and opens the gate. `locked`: the driver does not
 * let the process run. */
static int return_memory_and_resume(pid_t pid, bool locked, struct error *error)
{
    const struct kept_vault *memory = vault_find(pid);
    CLEANUP(gpumem_disconnect) struct gpumem_client client = {.socket = -1};
    struct gpumem_reply reply = {.state = GPUMEM_RUNNING};
    int r = gpumem_connect(pid, &client, error);

    if (r == -ENODATA)
        return 0;
    /* The broker repeats this when the process runs. */
    if (r == 0 && gpumem_is_stopped(&client))
        return error_set(error, "process-stopped", 0,
                         "Process %d is stopped; it gets its device memory when it continues",
                         (int)pid);
    if (r == 0)
        r = gpumem_do(&client, GPUMEM_INSPECT, 0, -1, NULL, &reply, error);
    if (r == 0 && reply.state != GPUMEM_RUNNING && reply.client != gpumem_client_id())
        return 0; /* another client has closed the gate */
    if (r == 0 && reply.state == GPUMEM_AWAY && locked)
        return 0; /* the library would wait for the driver */
    if (r == 0 && reply.state == GPUMEM_AWAY)
        r = gpumem_do(&client, GPUMEM_TAKE_BACK, 0, memory ? memory->vault : -1, NULL, NULL, error);
    if (r == 0 && reply.state != GPUMEM_RUNNING)
        r = gpumem_do(&client, GPUMEM_OPEN, 0, -1, NULL, NULL, error);
    if (r == 0)
        vault_drop(pid);
    return r;
}

static void keep_first_error(int result, struct error *own, int *first, struct error *error)
{
    if (result < 0 && *first == 0) {
        *first = result;
        error_move(error, own);
    }
    error_done(own);
}

/* `locked`: for each process, as above; NULL: none of them. `result`: that of the steps before.
 * Returns the first failure. */
static int return_to_all(const struct device_group *group, const bool *locked, int result,
                         struct error *error)
{
    for (size_t i = 0; i < group->count; i++) {
        struct error own = ERROR_INIT;
        int r = return_memory_and_resume(group->processes[i].pid, locked && locked[i], &own);

        keep_first_error(r, &own, &result, error);
    }
    return result;
}

static int direct_resume(const struct device_group *group, struct error *error)
{
    return return_to_all(group, NULL, device_path_staged.resume(group, error), error);
}

/* Asks the library in a process for its state. Returns false if it can't answer now. */
static bool inspect_library(pid_t pid, struct gpumem_reply *ret_reply)
{
    CLEANUP(gpumem_disconnect) struct gpumem_client client = {.socket = -1};

    return gpumem_connect(pid, &client, NULL) == 0 && !gpumem_is_stopped(&client) &&
           gpumem_do(&client, GPUMEM_INSPECT, 0, -1, NULL, ret_reply, NULL) == 0;
}

/* Whether another client has closed the gate of a process. */
static bool is_saved_by_other(pid_t pid)
{
    struct gpumem_reply reply;

    return inspect_library(pid, &reply) && reply.state != GPUMEM_RUNNING &&
           reply.client != gpumem_client_id();
}

static int direct_abort(const struct device_group *group, struct error *error)
{
    CLEANUP(free_ptr) bool *locked = allocate((group->count + 1) * sizeof *locked);
    int first = 0;

    for (size_t i = group->count; i-- > 0;) {
        const struct device_group one = {
            .driver = group->driver, .processes = &group->processes[i], .count = 1};
        stasis_cu_process_state state;
        struct error own = ERROR_INIT;
        int r;

        /* The library may be in a call that hangs, so it is asked only if there is something to
         * undo. */
        if (cuda_get_state(group->driver, one.processes->pid, &state, NULL) == 0 &&
            state == STASIS_CU_PROCESS_STATE_RUNNING)
            continue;
        /* That client has also locked or saved it with the driver. */
        locked[i] = is_saved_by_other(one.processes->pid);
        if (locked[i])
            continue;
        r = device_path_staged.abort(&one, &own);
        locked[i] = r < 0;
        keep_first_error(r, &own, &first, error);
    }
    /* Not before the driver lets all of them run, because their GPUs may wait for each other. */
    return return_to_all(group, locked, first, error);
}

static int direct_quiesce(const struct device_group *group, unsigned timeout_msec,
                          struct error *error)
{
    uint64_t deadline =
        clock_now_usec() + (uint64_t)(timeout_msec ? timeout_msec : GATE_TIMEOUT_MSEC) * 1000;
    struct device_group closed = *group;
    int r = 0;

    /* -EBUSY: another client has closed this gate, so it must not be opened here. */
    for (closed.count = 0; r == 0 && closed.count < group->count; closed.count += r != -EBUSY)
        r = close_gate(group->processes[closed.count].pid, GPUMEM_CLOSE, remaining_msec(deadline),
                       error);
    if (r == 0)
        r = quiesce_all(group, deadline, error);
    /* -EUCLEAN: the broker has to bring the processes back later. */
    if (r < 0 && direct_abort(&closed, NULL) < 0)
        r = -EUCLEAN;
    return r;
}

/* The driver can only be asked whether a process is idle by locking it, which waits for that. */
static int gpu_is_idle(const struct device_group *group, const struct cuda_process *process,
                       struct error *error)
{
    const struct device_group one = {.driver = group->driver, .processes = process, .count = 1};
    CLEANUP(error_done) struct error own = ERROR_INIT;
    int r = device_path_staged.quiesce(&one, IDLE_MSEC, &own);

    if (r == -ETIMEDOUT)
        return 0;
    if (r == 0)
        r = device_path_staged.resume(&one, &own);
    if (r < 0)
        error_move(error, &own);
    return r < 0 ? r : 1;
}

static int direct_admit_calls(const struct device_group *group, int *values, struct error *error)
{
    for (size_t i = 0; i < group->count; i++) {
        const struct cuda_process *process = &group->processes[i];
        CLEANUP(error_done) struct error own = ERROR_INIT;
        int r = close_gate(process->pid, GPUMEM_ADMIT, (unsigned)values[i], &own);

        if (r == 0)
            r = gpu_is_idle(group, process, &own);
        else if (r == -ETIMEDOUT)
            r = 0; /* a thread is inside the driver */
        if (r < 0) {
            error_move(error, &own);
            return r;
        }
        values[i] = r;
    }
    return 0;
}

static int direct_save(const struct device_group *group, int sink, struct error *error)
{
    return device_path_staged.save(group, sink, error);
}

static int direct_release(const struct device_group *group, struct error *error)
{
    (void)error;
    for (size_t i = 0; i < group->count; i++)
        vault_drop(group->processes[i].pid);
    return 0;
}

static int direct_load(const struct device_group *group, int source,
                       const struct cuda_device_map *map, struct error *error)
{
    return device_path_staged.load(group, source, map, error);
}

static int direct_get_memory_fd(pid_t pid, int *ret_vault, struct error *error)
{
    const struct kept_vault *memory = vault_find(pid);

    if (!memory || memory->vault < 0)
        return error_set(error, "gpu-memory-failed", ENODATA, "Process %d has its device memory",
                         (int)pid);
    *ret_vault = fd_duplicate(memory->vault, 3);
    return *ret_vault < 0 ? error_set(error, "system", *ret_vault, "Can't pass device memory on")
                          : 0;
}

static int direct_confirm_receipt(pid_t pid, struct error *error)
{
    return call_service(pid, GPUMEM_CONFIRM, 0, -1, NULL, error);
}

static void direct_track_process(pid_t pid, int fd)
{
    struct kept_vault *memory = vault_find(pid);
    int vault = fd < 0 || (memory && memory->vault >= 0) ? -1 : fd_duplicate(fd, 3);

    if (memory && vault >= 0)
        memory->vault = vault;
    else if (!memory && vault_add(pid, vault) < 0)
        close_fd(&vault);
}

/* Whether a process still needs its memory or an open gate. `ret_now`: whether it can answer
 * now. */
static bool needs_recovery(const struct kept_vault *memory, bool *ret_now)
{
    CLEANUP(gpumem_disconnect) struct gpumem_client client = {.socket = -1};
    struct gpumem_reply reply = {.state = GPUMEM_AWAY, .client = gpumem_client_id()};

    if (pidfd_ended(memory->pidfd) || process_is_ending(memory->pid) ||
        gpumem_connect(memory->pid, &client, NULL) < 0)
        return false;
    /* While the process is stopped, the driver's thread in it does not answer either. */
    *ret_now = !gpumem_is_stopped(&client) &&
               gpumem_do(&client, GPUMEM_INSPECT, 0, -1, NULL, &reply, NULL) == 0;
    return reply.state != GPUMEM_RUNNING && reply.client == gpumem_client_id();
}

static void direct_recover_all(void)
{
    struct cuda_driver driver;
    bool opened = false;

    /* The driver may refuse for a while. So this is repeated until each process has its memory or
     * has ended. */
    for (; vault_count > 0; (void)usleep(RESCUE_PAUSE_USEC)) {
        /* From the end, because vault_drop() fills the gap with the last entry. */
        for (size_t i = vault_count; i-- > 0;) {
            const struct cuda_process process = {.pid = vaults[i].pid};
            const struct device_group group = {
                .driver = &driver, .processes = &process, .count = 1};
            bool now = false;

            if (!needs_recovery(&vaults[i], &now)) {
                vault_drop(process.pid);
                continue;
            }
            opened = opened || (now && cuda_driver_open(&driver, NULL) == 0);
            if (now && opened)
                (void)direct_abort(&group, NULL);
        }
    }
}

static int direct_hand_back(pid_t pid, int fd, struct error *error)
{
    int vault = fd_duplicate(fd, 3), r = vault;

    vault_drop(pid);
    if (vault >= 0)
        r = vault_add(pid, vault);
    if (r < 0) {
        close_fd(&vault);
        return error_set(error, "system", r, "Can't keep device memory");
    }
    /* Another client has taken the memory. From now on this one is responsible for the process. */
    return call_service(pid, GPUMEM_CONFIRM, 0, -1, NULL, error);
}

const struct device_path_ops device_path_direct = {
    .name = "direct",
    .inspect = direct_inspect,
    .admit_calls = direct_admit_calls,
    .quiesce = direct_quiesce,
    .get_memory_fd = direct_get_memory_fd,
    .confirm_receipt = direct_confirm_receipt,
    .track_process = direct_track_process,
    .recover_all = direct_recover_all,
    .hand_back = direct_hand_back,
    .save = direct_save,
    .release = direct_release,
    .load = direct_load,
    .resume = direct_resume,
    .abort = direct_abort,
    .resume_needs_threads = true,
    .hands_over = true,
};

int direct_give_memory(pid_t pid, int vault, struct error *error)
{
    int r = call_service(pid, GPUMEM_TAKE_BACK, 0, vault, NULL, error);

    return r < 0 ? r : call_service(pid, GPUMEM_OPEN, 0, -1, NULL, error);
}

bool direct_has_memory(pid_t pid)
{
    struct gpumem_reply reply;

    return inspect_library(pid, &reply) && reply.state != GPUMEM_AWAY;
}

void direct_recover_memory(pid_t pid, int vault)
{
    struct gpumem_reply reply;

    if (!process_is_ending(pid) && inspect_library(pid, &reply) && reply.state == GPUMEM_AWAY)
        (void)direct_give_memory(pid, vault, NULL);
}
