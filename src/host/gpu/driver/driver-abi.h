/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Our own declarations of the parts of the CUDA driver's public interface (cuda.h, CUDA 13) and of
 * NVML that are used here. They are numbers and layouts only: a build needs no header of the
 * vendor, and the library is loaded at run time. A test on a machine with a GPU compares them with
 * the real headers.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

/* CUresult */
typedef int stasis_cu_result;

enum {
    STASIS_CU_SUCCESS = 0,
    STASIS_CU_ERROR_INVALID_VALUE = 1,
    STASIS_CU_ERROR_OUT_OF_MEMORY = 2,
    STASIS_CU_ERROR_NOT_INITIALIZED = 3,
    STASIS_CU_ERROR_DEINITIALIZED = 4,
    STASIS_CU_ERROR_STUB_LIBRARY = 34,
    STASIS_CU_ERROR_CALL_REQUIRES_NEWER_DRIVER = 36,
    STASIS_CU_ERROR_DEVICE_UNAVAILABLE = 46,
    STASIS_CU_ERROR_NO_DEVICE = 100,
    STASIS_CU_ERROR_INVALID_DEVICE = 101,
    STASIS_CU_ERROR_INVALID_CONTEXT = 201,
    STASIS_CU_ERROR_OPERATING_SYSTEM = 304,
    STASIS_CU_ERROR_INVALID_HANDLE = 400,
    STASIS_CU_ERROR_ILLEGAL_STATE = 401,
    STASIS_CU_ERROR_NOT_FOUND = 500,
    STASIS_CU_ERROR_NOT_READY = 600,
    STASIS_CU_ERROR_NOT_PERMITTED = 800,
    STASIS_CU_ERROR_NOT_SUPPORTED = 801,
    STASIS_CU_ERROR_SYSTEM_NOT_READY = 802,
    STASIS_CU_ERROR_SYSTEM_DRIVER_MISMATCH = 803,
    STASIS_CU_ERROR_COMPAT_NOT_SUPPORTED_ON_DEVICE = 804,
    STASIS_CU_ERROR_MPS_CONNECTION_FAILED = 805,
    STASIS_CU_ERROR_UNKNOWN = 999,
};

/* CUprocessState; the last two exist from CUDA 13.4 on */
typedef int stasis_cu_process_state;

enum {
    STASIS_CU_PROCESS_STATE_RUNNING = 0,
    STASIS_CU_PROCESS_STATE_LOCKED = 1,
    STASIS_CU_PROCESS_STATE_CHECKPOINTED = 2,
    STASIS_CU_PROCESS_STATE_FAILED = 3,
    STASIS_CU_PROCESS_STATE_CHECKPOINTING = 4,
    STASIS_CU_PROCESS_STATE_RESTORING = 5,
};

/* CUuuid */
struct stasis_cu_uuid {
    unsigned char bytes[16];
};

/* CUcheckpointLockArgs */
struct stasis_cu_checkpoint_lock_args {
    unsigned int timeout_msec; /* 0: no limit */
    unsigned int reserved0;
    uint64_t reserved1[7];
};

/* CUcheckpointCustomStoragePerDeviceData: all device memory that a process has on one GPU, mapped
 * into the process that called the driver */
struct stasis_cu_checkpoint_mapping {
    uint64_t pointer; /* CUdeviceptr */
    size_t size;
    void *stream; /* CUstream, in the primary context of the GPU */
};

/* CUcheckpointCustomStorageInfo, which the driver makes */
struct stasis_cu_checkpoint_storage {
    void *operation; /* CUcheckpointOperationHandle */
    struct stasis_cu_checkpoint_mapping *mappings;
    unsigned int mapping_count;
};

/* CUcheckpointCheckpointArgs: reserved altogether before CUDA 13.4 */
struct stasis_cu_checkpoint_checkpoint_args {
    struct stasis_cu_checkpoint_storage **custom_storage; /* NULL: host memory */
    char reserved[64 - sizeof(void *)];
};

/* CUcheckpointGpuPair */
struct stasis_cu_checkpoint_gpu_pair {
    struct stasis_cu_uuid old_uuid;
    struct stasis_cu_uuid new_uuid;
};

/* CUcheckpointRestoreArgs: reserved altogether before CUDA 13.0, `custom_storage` before 13.4 */
struct stasis_cu_checkpoint_restore_args {
    struct stasis_cu_checkpoint_gpu_pair *gpu_pairs;
    unsigned int gpu_pairs_count;
    unsigned int padding;
    struct stasis_cu_checkpoint_storage **custom_storage; /* NULL: host memory */
    char reserved[56 - 2 * sizeof(void *)];
};

/* CUcheckpointUnlockArgs */
struct stasis_cu_checkpoint_unlock_args {
    uint64_t reserved[8];
};

_Static_assert(sizeof(struct stasis_cu_checkpoint_lock_args) == 64, "CUcheckpointLockArgs");
_Static_assert(sizeof(struct stasis_cu_checkpoint_checkpoint_args) == 64,
               "CUcheckpointCheckpointArgs");
_Static_assert(sizeof(struct stasis_cu_checkpoint_restore_args) == 64, "CUcheckpointRestoreArgs");
_Static_assert(sizeof(struct stasis_cu_checkpoint_unlock_args) == 64, "CUcheckpointUnlockArgs");
_Static_assert(sizeof(struct stasis_cu_checkpoint_gpu_pair) == 32, "CUcheckpointGpuPair");

typedef int stasis_cu_device; /* CUdevice */

typedef stasis_cu_result stasis_cu_init(unsigned int flags);
typedef stasis_cu_result stasis_cu_driver_get_version(int *version);
typedef stasis_cu_result stasis_cu_get_error_string(stasis_cu_result result, const char **text);
typedef stasis_cu_result stasis_cu_get_error_name(stasis_cu_result result, const char **text);
/* cuGetProcAddress_v2 */
typedef stasis_cu_result stasis_cu_get_proc_address(const char *symbol, void **function,
                                                    int cuda_version, uint64_t flags, int *status);
typedef stasis_cu_result stasis_cu_device_get_count(int *count);
typedef stasis_cu_result stasis_cu_device_get(stasis_cu_device *device, int ordinal);
typedef stasis_cu_result stasis_cu_device_get_name(char *name, int length, stasis_cu_device device);
/* cuDeviceGetUuid and, of the same form, cuDeviceGetUuid_v2 */
typedef stasis_cu_result stasis_cu_device_get_uuid(struct stasis_cu_uuid *uuid,
                                                   stasis_cu_device device);
/* cuDeviceTotalMem_v2 */
typedef stasis_cu_result stasis_cu_device_total_mem(size_t *bytes, stasis_cu_device device);

typedef stasis_cu_result stasis_cu_checkpoint_process_get_restore_thread_id(int pid, int *tid);
typedef stasis_cu_result stasis_cu_checkpoint_process_get_state(int pid,
                                                                stasis_cu_process_state *state);
typedef stasis_cu_result
stasis_cu_checkpoint_process_lock(int pid, struct stasis_cu_checkpoint_lock_args *args);
typedef stasis_cu_result
stasis_cu_checkpoint_process_checkpoint(int pid, struct stasis_cu_checkpoint_checkpoint_args *args);
typedef stasis_cu_result
stasis_cu_checkpoint_process_restore(int pid, struct stasis_cu_checkpoint_restore_args *args);
typedef stasis_cu_result
stasis_cu_checkpoint_process_unlock(int pid, struct stasis_cu_checkpoint_unlock_args *args);
typedef stasis_cu_result stasis_cu_checkpoint_operation_complete(void *operation);

/* NVML: nvmlReturn_t, nvmlDevice_t, nvmlMemory_t */
typedef int stasis_nvml_result;
typedef void *stasis_nvml_device;

enum {
    STASIS_NVML_SUCCESS = 0,
    STASIS_NVML_ERROR_NOT_SUPPORTED = 3,
    STASIS_NVML_COMPUTEMODE_DEFAULT = 0,
    STASIS_NVML_COMPUTEMODE_PROHIBITED = 2,
    STASIS_NVML_COMPUTEMODE_EXCLUSIVE_PROCESS = 3,
    STASIS_NVML_P2P_READ = 0,
    STASIS_NVML_P2P_NVLINK = 2,
    STASIS_NVML_UUID_SIZE = 96,
    STASIS_NVML_NAME_SIZE = 96,
    STASIS_NVML_VERSION_SIZE = 80,
};

struct stasis_nvml_memory {
    unsigned long long total;
    unsigned long long free;
    unsigned long long used;
};

typedef stasis_nvml_result stasis_nvml_init(void);     /* nvmlInit_v2 */
typedef stasis_nvml_result stasis_nvml_shutdown(void); /* nvmlShutdown */
typedef stasis_nvml_result stasis_nvml_system_get_driver_version(char *version, unsigned length);
typedef stasis_nvml_result stasis_nvml_device_get_count(unsigned *count); /* …_v2 */
typedef stasis_nvml_result
stasis_nvml_device_get_handle_by_index(unsigned index, stasis_nvml_device *device); /* …_v2 */
typedef stasis_nvml_result stasis_nvml_device_get_uuid(stasis_nvml_device device, char *uuid,
                                                       unsigned length);
typedef stasis_nvml_result stasis_nvml_device_get_name(stasis_nvml_device device, char *name,
                                                       unsigned length);
typedef stasis_nvml_result stasis_nvml_device_get_memory_info(stasis_nvml_device device,
                                                              struct stasis_nvml_memory *memory);
/* nvmlProcessInfo_t, as nvmlDeviceGetComputeRunningProcesses_v3 fills it */
struct stasis_nvml_process_info {
    unsigned pid;
    unsigned long long used_gpu_memory; /* all ones: not available */
    unsigned gpu_instance_id;
    unsigned compute_instance_id;
};

/* nvmlDeviceGetComputeRunningProcesses_v3, nvmlDeviceGetMPSComputeRunningProcesses_v3. `count`:
 * room in `processes`, then how many there are. */
typedef stasis_nvml_result
stasis_nvml_device_get_processes(stasis_nvml_device device, unsigned *count,
                                 struct stasis_nvml_process_info *processes);
/* current, pending: 0 or 1 */
typedef stasis_nvml_result stasis_nvml_device_get_mig_mode(stasis_nvml_device device,
                                                           unsigned *current, unsigned *pending);
/* `capability`: STASIS_NVML_P2P_…; `status`: 0 if `device` has it towards `peer` */
typedef stasis_nvml_result stasis_nvml_device_get_p2p_status(stasis_nvml_device device,
                                                             stasis_nvml_device peer,
                                                             int capability, int *status);
/* persistence mode (0, 1), compute mode, minor number: one unsigned each */
typedef stasis_nvml_result stasis_nvml_device_get_unsigned(stasis_nvml_device device,
                                                           unsigned *value);
