/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the GPUs and their driver. The driver libraries are loaded only in child processes: they
 * start threads, and a broken one could crash the program. */
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"
#include "host/gpu/driver/devices.h"
#include "host/gpu/driver/driver.h"
#include "operations/doctor/machine.h"
#include "operations/doctor/small-file.h"

enum { DRIVER_TIMEOUT_MSEC = 60 * 1000 };

/* What the child process reports about the driver. */
struct driver_properties {
    bool opened;
    char description[128];
    bool functions[6];
    bool device_map;
    bool custom_storage;
    char problem[512];
};

static const char *const function_names[] = {
    "get-restore-thread-id", "get-state", "lock", "checkpoint", "restore", "unlock",
};

static void describe_driver(struct driver_properties *properties)
{
    struct cuda_driver driver = {0};
    struct error error = ERROR_INIT;
    CLEANUP(free_ptr) char *description = NULL;

    if (cuda_driver_open(&driver, &error) < 0) {
        (void)strncpy(properties->problem, error.message, sizeof properties->problem - 1);
        error_done(&error);
        return;
    }
    properties->opened = true;
    description = cuda_driver_describe(&driver);
    (void)strncpy(properties->description, description, sizeof properties->description - 1);
    properties->functions[0] = driver.checkpoint_get_restore_thread_id != NULL;
    properties->functions[1] = driver.checkpoint_get_state != NULL;
    properties->functions[2] = driver.checkpoint_lock != NULL;
    properties->functions[3] = driver.checkpoint_checkpoint != NULL;
    properties->functions[4] = driver.checkpoint_restore != NULL;
    properties->functions[5] = driver.checkpoint_unlock != NULL;
    properties->device_map = cuda_driver_require_device_map(&driver, NULL) == 0;
    properties->custom_storage = driver.custom_storage;
}

static int send_driver_properties(int socket, void *context)
{
    struct driver_properties properties = {0};

    (void)context;
    describe_driver(&properties);
    return send(socket, &properties, sizeof properties, MSG_NOSIGNAL) == sizeof properties ? 0 : 1;
}

static int query_driver(struct driver_properties *ret_properties)
{
    CLEANUP(leaf_done) struct leaf leaf = LEAF_INIT;
    int r = leaf_start(send_driver_properties, NULL, LEAF_DIES_WITH_PARENT, &leaf, NULL);

    if (r < 0)
        return r;
    r = fd_wait(leaf.socket, POLLIN, DRIVER_TIMEOUT_MSEC);
    if (r < 0) {
        leaf_abandon(&leaf); /* inside the driver, even SIGKILL may not end it */
        return r;
    }
    if (recv(leaf.socket, ret_properties, sizeof *ret_properties, 0) != sizeof *ret_properties)
        return -EIO;
    ret_properties->description[sizeof ret_properties->description - 1] = 0;
    ret_properties->problem[sizeof ret_properties->problem - 1] = 0;
    return leaf_finish(&leaf) == 0 ? 0 : -EIO;
}

static void examine_functions(const struct driver_properties *properties, struct findings *findings)
{
    CLEANUP(buffer_done) struct buffer lacking = BUFFER_INIT(1024);

    for (size_t i = 0; i < sizeof function_names / sizeof function_names[0]; i++) {
        if (!properties->functions[i])
            (void)buffer_printf(&lacking, "%s%s", lacking.length ? ", " : "", function_names[i]);
    }
    if (lacking.length)
        findings_add(findings, "gpu-checkpoint", FINDING_WARNING,
                     "The driver (%s) can't save CUDA processes; it lacks: %s",
                     properties->description, lacking.data);
    else
        findings_add(findings, "gpu-checkpoint", FINDING_OK,
                     "The driver can save and restore CUDA processes");
    if (properties->device_map)
        findings_add(findings, "gpu-device-map", FINDING_OK,
                     "Snapshots can be restored onto other GPUs");
    else
        findings_add(findings, "gpu-device-map", FINDING_NOTE,
                     "Snapshots can be restored only onto the same GPU");
    findings_add(findings, "gpu-custom-storage",
                 properties->custom_storage ? FINDING_OK : FINDING_NOTE,
                 "The driver %s GPU memory directly to Stasis",
                 properties->custom_storage ? "passes" : "does not pass");
}

/* Returns whether the driver works. */
static bool examine_driver(struct findings *findings)
{
    struct driver_properties properties = {0};
    int r = query_driver(&properties);

    if (r < 0) {
        findings_add(findings, "gpu-driver", FINDING_WARNING,
                     "The driver library crashed during the check");
        return false;
    }
    if (!properties.opened) {
        findings_add(findings, "gpu-driver", FINDING_WARNING, "%s", properties.problem);
        return false;
    }
    findings_add(findings, "gpu-driver", FINDING_OK, "Driver %s", properties.description);
    examine_functions(&properties, findings);
    return true;
}

static void examine_gpu(const struct cuda_gpu *gpu, struct findings *findings)
{
    CLEANUP(free_ptr) char *memory = text_bytes(gpu->memory);
    CLEANUP(free_ptr) char *available = text_bytes(gpu->memory_free);

    findings_add(findings, "gpu", FINDING_OK, "%s, %s, %s free, %s", gpu->name, memory,
                 gpu->memory_free ? available : "?", gpu->uuid);
    if (gpu->mig == 1)
        findings_add(findings, "gpu-mig", FINDING_WARNING, "%s is divided into MIG instances",
                     gpu->uuid);
    if (gpu->persistence == 0)
        findings_add(findings, "gpu-persistence", FINDING_NOTE, "%s has persistence mode off",
                     gpu->uuid);
    if (gpu->compute_mode > 0)
        findings_add(findings, "gpu-compute-mode", FINDING_WARNING,
                     "%s is in compute mode %d (exclusive or prohibited)", gpu->uuid,
                     gpu->compute_mode);
}

static bool is_mps(const char *pid)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%s/comm", pid);
    CLEANUP(free_ptr) char *comm = small_file_line(path);

    /* The kernel cuts names at 15 characters, so this matches both the control daemon and the
     * server. */
    return comm && text_starts_with(comm, "nvidia-cuda-mps");
}

static void examine_mps(struct findings *findings)
{
    CLEANUP(close_directory) DIR *directory = opendir("/proc");
    struct dirent *entry;
    int pid;

    while (directory && (entry = readdir(directory))) {
        if (text_to_int(entry->d_name, &pid) == 0 && is_mps(entry->d_name)) {
            findings_add(findings, "gpu-mps", FINDING_WARNING, "MPS is running (process %d)", pid);
            return;
        }
    }
}

/* Reports how GPUs reach each other's memory. */
static void examine_peers(const struct cuda_devices *devices, struct findings *findings)
{
    /* Each pair counts twice here, once for each direction. */
    size_t pairs = devices->count * (devices->count - 1), apart = 0, nvlinks = 0;

    for (size_t i = 0; i < devices->count; i++) {
        apart += (size_t)__builtin_popcountll(devices->gpus[i].unreachable);
        nvlinks += (size_t)__builtin_popcountll(devices->gpus[i].nvlinks);
    }
    if (devices->count < 2)
        return;
    if (apart > 0)
        findings_add(findings, "gpu-peers", FINDING_NOTE,
                     "%zu of %zu pairs of GPUs can't access each other's memory", apart / 2,
                     pairs / 2);
    else
        findings_add(findings, "gpu-peers", FINDING_OK, "All GPUs can access each other's memory%s",
                     nvlinks == pairs ? " over NVLink" : "");
}

static void examine_devices(struct findings *findings)
{
    struct cuda_devices devices = {0};
    struct error error = ERROR_INIT;

    if (cuda_devices_probe(&devices, &error) < 0) {
        findings_add(findings, "gpu", FINDING_WARNING, "%s", error.message);
        error_done(&error);
        return;
    }
    for (size_t i = 0; i < devices.count && i < CUDA_GPUS_MAX; i++)
        examine_gpu(&devices.gpus[i], findings);
    examine_peers(&devices, findings);
    if (devices.count == 0)
        findings_add(findings, "gpu", FINDING_NOTE, "The driver sees no GPU");
}

void examine_gpus(struct findings *findings)
{
    /* STASIS_LIBCUDA may name a stand-in for the driver, which needs no device. */
    if (!cuda_machine_has_driver() && !getenv("STASIS_LIBCUDA")) {
        findings_add(findings, "gpu-none", FINDING_NOTE,
                     "No NVIDIA driver; only workloads without GPUs can run here");
        return;
    }
    if (!examine_driver(findings))
        return;
    examine_devices(findings);
    examine_mps(findings);
}
