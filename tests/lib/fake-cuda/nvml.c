/* SPDX-License-Identifier: Apache-2.0 */
/* The stand-in for the management library. */
#include "fake-cuda.h"

#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    NVML_ERROR_INVALID_ARGUMENT = 2,
    NVML_ERROR_NOT_SUPPORTED = 3,
    NVML_ERROR_NOT_FOUND = 6,
    NVML_ERROR_INSUFFICIENT_SIZE = 7,
    NVML_ERROR_DRIVER_NOT_LOADED = 9,
};

stasis_nvml_init nvmlInit_v2;
stasis_nvml_shutdown nvmlShutdown;
stasis_nvml_system_get_driver_version nvmlSystemGetDriverVersion;
stasis_nvml_device_get_count nvmlDeviceGetCount_v2;
stasis_nvml_device_get_handle_by_index nvmlDeviceGetHandleByIndex_v2;
stasis_nvml_device_get_uuid nvmlDeviceGetUUID;
stasis_nvml_device_get_name nvmlDeviceGetName;
stasis_nvml_device_get_memory_info nvmlDeviceGetMemoryInfo;
stasis_nvml_device_get_mig_mode nvmlDeviceGetMigMode;
stasis_nvml_device_get_unsigned nvmlDeviceGetPersistenceMode;
stasis_nvml_device_get_unsigned nvmlDeviceGetComputeMode;
stasis_nvml_device_get_unsigned nvmlDeviceGetMinorNumber;
stasis_nvml_device_get_p2p_status nvmlDeviceGetP2PStatus;
stasis_nvml_device_get_processes nvmlDeviceGetComputeRunningProcesses_v3;
stasis_nvml_device_get_processes nvmlDeviceGetMPSComputeRunningProcesses_v3;

static struct fake_config config;

stasis_nvml_result nvmlInit_v2(void)
{
    fake_config_read(&config);
    return fake_rules_obey("nvml", 0, NULL) ? NVML_ERROR_DRIVER_NOT_LOADED : STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlShutdown(void)
{
    return STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlSystemGetDriverVersion(char *version, unsigned length)
{
    static const struct {
        int cuda, driver;
    } drivers[] = {{13040, 615}, {13030, 610}, {13010, 590}, {13000, 580},
                   {12090, 575}, {12080, 570}, {12050, 555}, {0, 550}};
    size_t i = 0;

    while (config.driver_version < drivers[i].cuda)
        i++;
    (void)snprintf(version, length, "%d.0.0-fake", drivers[i].driver);
    if (config.build[0])
        (void)snprintf(version, length, "%s", config.build);
    return STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlDeviceGetCount_v2(unsigned *count)
{
    *count = (unsigned)config.gpu_count;
    return STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlDeviceGetHandleByIndex_v2(unsigned index, stasis_nvml_device *device)
{
    if (index >= config.gpu_count)
        return NVML_ERROR_INVALID_ARGUMENT;
    *device = &config.gpus[index];
    return STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlDeviceGetUUID(stasis_nvml_device device, char *uuid, unsigned length)
{
    const unsigned char *b = ((struct fake_gpu *)device)->uuid.bytes;

    (void)snprintf(uuid, length,
                   "GPU-%02x%02x%02x%02x-%02x%02x-%02x%02x-%02x%02x-%02x%02x%02x%02x%02x%02x", b[0],
                   b[1], b[2], b[3], b[4], b[5], b[6], b[7], b[8], b[9], b[10], b[11], b[12], b[13],
                   b[14], b[15]);
    return STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlDeviceGetName(stasis_nvml_device device, char *name, unsigned length)
{
    (void)snprintf(name, length, "%s", ((struct fake_gpu *)device)->name);
    return STASIS_NVML_SUCCESS;
}

static bool is_on(const struct fake_use *use, const struct fake_gpu *gpu)
{
    return memcmp(&use->gpu, &gpu->uuid, sizeof use->gpu) == 0 &&
           (kill(use->pid, 0) == 0 || errno == EPERM);
}

stasis_nvml_result nvmlDeviceGetMemoryInfo(stasis_nvml_device device,
                                           struct stasis_nvml_memory *memory)
{
    const struct fake_gpu *gpu = device;
    uint64_t used = 0;

    for (size_t i = 0; i < config.use_count; i++) {
        if (is_on(&config.uses[i], gpu))
            used += config.uses[i].memory;
    }
    used = used < gpu->memory ? used : gpu->memory;
    *memory =
        (struct stasis_nvml_memory){.total = gpu->memory, .free = gpu->memory - used, .used = used};
    return STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlDeviceGetP2PStatus(stasis_nvml_device device, stasis_nvml_device peer,
                                          int capability, int *status)
{
    const struct fake_gpu *a = device, *b = peer;

    (void)capability;
    *status = fake_gpus_apart(&config, &a->uuid, &b->uuid) ? 1 : 0;
    return STASIS_NVML_SUCCESS;
}

static stasis_nvml_result processes_list(const struct fake_gpu *gpu, bool mps, unsigned *count,
                                         struct stasis_nvml_process_info *processes)
{
    unsigned room = *count;

    *count = 0;
    for (size_t i = 0; i < config.use_count; i++) {
        const struct fake_use *use = &config.uses[i];

        if (use->mps != mps || !is_on(use, gpu))
            continue;
        if (*count < room)
            processes[*count] = (struct stasis_nvml_process_info){.pid = (unsigned)use->pid,
                                                                  .used_gpu_memory = use->memory};
        ++*count;
    }
    return *count > room ? NVML_ERROR_INSUFFICIENT_SIZE : STASIS_NVML_SUCCESS;
}

stasis_nvml_result
nvmlDeviceGetComputeRunningProcesses_v3(stasis_nvml_device device, unsigned *count,
                                        struct stasis_nvml_process_info *processes)
{
    return processes_list(device, false, count, processes);
}

stasis_nvml_result
nvmlDeviceGetMPSComputeRunningProcesses_v3(stasis_nvml_device device, unsigned *count,
                                           struct stasis_nvml_process_info *processes)
{
    return processes_list(device, true, count, processes);
}

stasis_nvml_result nvmlDeviceGetMigMode(stasis_nvml_device device, unsigned *current,
                                        unsigned *pending)
{
    *current = *pending = config.mig || ((struct fake_gpu *)device)->divided;
    return STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlDeviceGetPersistenceMode(stasis_nvml_device device, unsigned *mode)
{
    (void)device;
    *mode = (unsigned)config.persistence;
    return STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlDeviceGetComputeMode(stasis_nvml_device device, unsigned *mode)
{
    (void)device;
    *mode = (unsigned)config.compute_mode;
    return STASIS_NVML_SUCCESS;
}

stasis_nvml_result nvmlDeviceGetMinorNumber(stasis_nvml_device device, unsigned *minor)
{
    *minor = (unsigned)((struct fake_gpu *)device)->minor;
    return STASIS_NVML_SUCCESS;
}

/* --- what only PyTorch and the engines call --- */

int nvmlInit(void);
int nvmlInitWithFlags(unsigned flags);
const char *nvmlErrorString(int result);
int nvmlSystemGetCudaDriverVersion_v2(int *version);
int nvmlDeviceGetCudaComputeCapability(stasis_nvml_device device, int *major, int *minor);
int nvmlDeviceGetIndex(stasis_nvml_device device, unsigned *index);
int nvmlDeviceGetHandleByUUID(const char *uuid, stasis_nvml_device *device);
int nvmlDeviceGetHandleByPciBusId_v2(const char *id, stasis_nvml_device *device);
int nvmlDeviceGetGpuFabricInfoV(void);
int nvmlDeviceGetNvLinkRemoteDeviceType(void);
int nvmlDeviceGetNvLinkRemotePciInfo_v2(void);
int nvmlDeviceGetComputeRunningProcesses(void);

int nvmlInit(void)
{
    return nvmlInit_v2();
}

int nvmlInitWithFlags(unsigned flags)
{
    (void)flags;
    return nvmlInit_v2();
}

const char *nvmlErrorString(int result)
{
    return result == NVML_ERROR_NOT_SUPPORTED ? "Not Supported" : "Error of the stand-in";
}

int nvmlSystemGetCudaDriverVersion_v2(int *version)
{
    *version = config.driver_version;
    return STASIS_NVML_SUCCESS;
}

int nvmlDeviceGetCudaComputeCapability(stasis_nvml_device device, int *major, int *minor)
{
    (void)device;
    *major = 9;
    *minor = 0;
    return STASIS_NVML_SUCCESS;
}

int nvmlDeviceGetIndex(stasis_nvml_device device, unsigned *index)
{
    *index = (unsigned)((struct fake_gpu *)device - config.gpus);
    return STASIS_NVML_SUCCESS;
}

int nvmlDeviceGetHandleByUUID(const char *uuid, stasis_nvml_device *device)
{
    *device = fake_gpu_named(&config, uuid);
    return *device ? STASIS_NVML_SUCCESS : NVML_ERROR_NOT_FOUND;
}

/* As in cuDeviceGetPCIBusId, the bus is the minor number plus one. */
int nvmlDeviceGetHandleByPciBusId_v2(const char *id, stasis_nvml_device *device)
{
    const char *bus = strchr(id, ':');

    for (size_t i = 0; bus && i < config.gpu_count; i++) {
        if (config.gpus[i].minor + 1 == strtol(bus + 1, NULL, 16))
            return nvmlDeviceGetHandleByIndex_v2((unsigned)i, device);
    }
    return NVML_ERROR_NOT_FOUND;
}

/* The caller's structure stays as it is: the GPU belongs to no fabric. */
int nvmlDeviceGetGpuFabricInfoV(void)
{
    return STASIS_NVML_SUCCESS;
}

int nvmlDeviceGetNvLinkRemoteDeviceType(void)
{
    return NVML_ERROR_NOT_SUPPORTED;
}

int nvmlDeviceGetNvLinkRemotePciInfo_v2(void)
{
    return NVML_ERROR_NOT_SUPPORTED;
}

int nvmlDeviceGetComputeRunningProcesses(void)
{
    return NVML_ERROR_NOT_SUPPORTED;
}
