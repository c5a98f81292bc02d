/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/driver/nvml.h"

#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
#include <string.h>

struct nvml {
    stasis_nvml_init *init;
    stasis_nvml_shutdown *shutdown;
    stasis_nvml_device_get_count *get_count;
    stasis_nvml_device_get_handle_by_index *get_handle;
    stasis_nvml_device_get_uuid *get_uuid;
    stasis_nvml_device_get_name *get_name;
    stasis_nvml_device_get_memory_info *get_memory;
    /* The library may lack the functions from here on. */
    stasis_nvml_system_get_driver_version *get_version;
    stasis_nvml_device_get_mig_mode *get_mig;
    stasis_nvml_device_get_unsigned *get_persistence;
    stasis_nvml_device_get_unsigned *get_compute_mode;
    stasis_nvml_device_get_unsigned *get_minor;
    stasis_nvml_device_get_p2p_status *get_p2p_status;
    stasis_nvml_device_get_processes *get_processes;
    stasis_nvml_device_get_processes *get_mps_processes;
};

static const struct {
    const char *name;
    size_t offset;
} symbols[] = {
    {"nvmlInit_v2", offsetof(struct nvml, init)},
    {"nvmlShutdown", offsetof(struct nvml, shutdown)},
    {"nvmlDeviceGetCount_v2", offsetof(struct nvml, get_count)},
    {"nvmlDeviceGetHandleByIndex_v2", offsetof(struct nvml, get_handle)},
    {"nvmlDeviceGetUUID", offsetof(struct nvml, get_uuid)},
    {"nvmlDeviceGetName", offsetof(struct nvml, get_name)},
    {"nvmlDeviceGetMemoryInfo", offsetof(struct nvml, get_memory)},
    {"nvmlSystemGetDriverVersion", offsetof(struct nvml, get_version)},
    {"nvmlDeviceGetMigMode", offsetof(struct nvml, get_mig)},
    {"nvmlDeviceGetPersistenceMode", offsetof(struct nvml, get_persistence)},
    {"nvmlDeviceGetComputeMode", offsetof(struct nvml, get_compute_mode)},
    {"nvmlDeviceGetMinorNumber", offsetof(struct nvml, get_minor)},
    {"nvmlDeviceGetP2PStatus", offsetof(struct nvml, get_p2p_status)},
    {"nvmlDeviceGetComputeRunningProcesses_v3", offsetof(struct nvml, get_processes)},
    {"nvmlDeviceGetMPSComputeRunningProcesses_v3", offsetof(struct nvml, get_mps_processes)},
};

static int nvml_open(struct nvml *nvml, struct error *error)
{
    const char *path = getenv("STASIS_LIBNVML");
    void *library;

    if (!path || !*path)
        path = "libnvidia-ml.so.1";
    /* Like the CUDA driver library, it exists only where NVIDIA's driver is installed. */
    library = dlopen(path, RTLD_NOW | RTLD_LOCAL);
    if (!library) {
        (void)error_set(error, "cuda-nvml-missing", 0, "Can't load NVIDIA's management library: %s",
                        dlerror());
        return -ENOENT;
    }
    for (size_t i = 0; i < sizeof symbols / sizeof symbols[0]; i++) {
        void *function = dlsym(library, symbols[i].name);

        memcpy((char *)nvml + symbols[i].offset, &function, sizeof function);
    }
    if (!nvml->init || !nvml->shutdown || !nvml->get_count || !nvml->get_handle ||
        !nvml->get_uuid || !nvml->get_name || !nvml->get_memory)
        return error_set(error, "cuda-nvml-failed", 0, "%s is not NVIDIA's management library",
                         path);
    return 0;
}

static int unsigned_read(stasis_nvml_device_get_unsigned *get, stasis_nvml_device device)
{
    unsigned value;

    return get && get(device, &value) == STASIS_NVML_SUCCESS ? (int)value : -1;
}

static stasis_nvml_result gpu_read(const struct nvml *nvml, unsigned index, struct cuda_gpu *gpu)
{
    char uuid[STASIS_NVML_UUID_SIZE] = "";
    struct stasis_nvml_memory memory = {0};
    unsigned current, pending;
    stasis_nvml_device device;
    stasis_nvml_result result;

    result = nvml->get_handle(index, &device);
    if (result == STASIS_NVML_SUCCESS)
        result = nvml->get_uuid(device, uuid, sizeof uuid);
    if (result == STASIS_NVML_SUCCESS)
        result = nvml->get_name(device, gpu->name, sizeof gpu->name);
    if (result != STASIS_NVML_SUCCESS)
        return result;
    memcpy(gpu->uuid, uuid, sizeof gpu->uuid - 1);
    if (nvml->get_memory(device, &memory) == STASIS_NVML_SUCCESS) {
        gpu->memory = memory.total;
        gpu->memory_free = memory.free;
    }
    gpu->mig = nvml->get_mig && nvml->get_mig(device, &current, &pending) == STASIS_NVML_SUCCESS
                   ? (int)current
                   : -1;
    gpu->persistence = unsigned_read(nvml->get_persistence, device);
    gpu->compute_mode = unsigned_read(nvml->get_compute_mode, device);
    gpu->minor = unsigned_read(nvml->get_minor, device);
    return STASIS_NVML_SUCCESS;
}

/* Adds the processes that use a GPU. Returns false when the library can't list all of them. */
static bool uses_read(stasis_nvml_device_get_processes *get, stasis_nvml_device device,
                      unsigned index, bool mps, struct cuda_devices *devices)
{
    struct stasis_nvml_process_info processes[CUDA_USES_MAX / 4];
    unsigned count = sizeof processes / sizeof processes[0];

    if (!get || get(device, &count, processes) != STASIS_NVML_SUCCESS)
        return false;
    for (unsigned i = 0; i < count; i++) {
        /* ~0: the library doesn't know how much memory the process uses. */
        if (devices->use_count == CUDA_USES_MAX || processes[i].used_gpu_memory == ~0ULL)
            return false;
        devices->uses[devices->use_count++] =
            (struct cuda_use){.pid = (pid_t)processes[i].pid,
                              .gpu = index,
                              .mps = mps,
                              .bytes = processes[i].used_gpu_memory};
    }
    return true;
}

static stasis_nvml_result device_read(const struct nvml *nvml, unsigned index,
                                      struct cuda_devices *devices)
{
    stasis_nvml_device device;
    stasis_nvml_result result = gpu_read(nvml, index, &devices->gpus[index]);

    if (result != STASIS_NVML_SUCCESS)
        return result;
    if (nvml->get_handle(index, &device) != STASIS_NVML_SUCCESS ||
        !uses_read(nvml->get_processes, device, index, false, devices))
        devices->uses_known = false;
    (void)uses_read(nvml->get_mps_processes, device, index, true, devices);
    return STASIS_NVML_SUCCESS;
}

static void peers_read(const struct nvml *nvml, struct cuda_devices *devices)
{
    stasis_nvml_device device, peer;

    for (unsigned i = 0; nvml->get_p2p_status && i < devices->count; i++) {
        for (unsigned k = 0; k < devices->count; k++) {
            int reads = 0, nvlink = -1;

            if (i == k || nvml->get_handle(i, &device) != STASIS_NVML_SUCCESS ||
                nvml->get_handle(k, &peer) != STASIS_NVML_SUCCESS)
                continue;
            /* The status is not a flag: 0 means that the GPUs have the capability. */
            if (nvml->get_p2p_status(device, peer, STASIS_NVML_P2P_READ, &reads) ==
                    STASIS_NVML_SUCCESS &&
                reads != 0)
                devices->gpus[i].unreachable |= UINT64_C(1) << k;
            if (nvml->get_p2p_status(device, peer, STASIS_NVML_P2P_NVLINK, &nvlink) ==
                    STASIS_NVML_SUCCESS &&
                nvlink == 0)
                devices->gpus[i].nvlinks |= UINT64_C(1) << k;
        }
    }
}

int nvml_read_devices(struct cuda_devices *ret_devices, struct error *error)
{
    struct nvml nvml = {0};
    stasis_nvml_result status;
    unsigned count = 0;
    int r = nvml_open(&nvml, error);

    if (r < 0)
        return r;
    status = nvml.init();
    if (status != STASIS_NVML_SUCCESS)
        return error_set(error, "cuda-nvml-failed", 0,
                         "NVIDIA's management library can't start (result %d)", status);
    memset(ret_devices, 0, sizeof *ret_devices);
    ret_devices->uses_known = true;
    if (nvml.get_version)
        (void)nvml.get_version(ret_devices->driver_version, STASIS_NVML_VERSION_SIZE);
    status = nvml.get_count(&count);
    for (unsigned i = 0; i < count && i < CUDA_GPUS_MAX && status == STASIS_NVML_SUCCESS; i++) {
        status = device_read(&nvml, i, ret_devices);
        ret_devices->count = i + 1;
    }
    if (status == STASIS_NVML_SUCCESS)
        peers_read(&nvml, ret_devices);
    (void)nvml.shutdown();
    if (status != STASIS_NVML_SUCCESS)
        return error_set(error, "cuda-nvml-failed", 0,
                         "NVIDIA's management library can't describe the GPUs (result %d)", status);
    return 0;
}
