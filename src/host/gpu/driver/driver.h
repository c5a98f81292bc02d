/* SPDX-License-Identifier: Apache-2.0 */
/* The vendor's driver library, loaded at run time, and a table of its functions. Works with every
 * driver from 550 on, because missing functions are allowed. Load the library only in a process
 * whose crash does no harm to others (base/basic/leaf.h, or a short-lived program). */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"
#include "host/gpu/driver/driver-abi.h"

struct cuda_driver {
    void *library;
    int version;      /* version of the CUDA interface: 13000 is CUDA 13.0, which driver 580 has */
    bool initialized; /* cuInit was called and succeeded */

    stasis_cu_init *init;
    stasis_cu_driver_get_version *driver_get_version;
    /* NULL from here on when the driver lacks the function */
    stasis_cu_get_error_string *get_error_string;
    stasis_cu_get_error_name *get_error_name;
    stasis_cu_get_proc_address *get_proc_address;
    stasis_cu_device_get_count *device_get_count;
    stasis_cu_device_get *device_get;
    stasis_cu_device_get_name *device_get_name;
    stasis_cu_device_get_uuid *device_get_uuid;
    stasis_cu_device_total_mem *device_total_mem;
    stasis_cu_checkpoint_process_get_restore_thread_id *checkpoint_get_restore_thread_id;
    stasis_cu_checkpoint_process_get_state *checkpoint_get_state;
    stasis_cu_checkpoint_process_lock *checkpoint_lock;
    stasis_cu_checkpoint_process_checkpoint *checkpoint_checkpoint;
    stasis_cu_checkpoint_process_restore *checkpoint_restore;
    stasis_cu_checkpoint_process_unlock *checkpoint_unlock;
    stasis_cu_checkpoint_operation_complete *checkpoint_operation_complete;
    bool custom_storage; /* the function above exists, since driver 615 (CUDA 13.4) */
};

/* Loads libcuda.so.1, or the library that $STASIS_LIBCUDA names. It stays loaded until the process
 * ends. -ENOENT "cuda-driver-missing", "cuda-driver-broken". */
int cuda_driver_open(struct cuda_driver *ret_driver, struct error *error);

/* Calls cuInit once. Only restoring needs it, when the persistence mode of the GPUs is off.
 * GPUs in MIG mode are hidden (host/gpu/driver/visible.h). "cuda-driver-broken". */
int cuda_driver_initialize(struct cuda_driver *driver, struct error *error);

/* Check that the driver supports a feature. -EOPNOTSUPP "cuda-driver-too-old", with the missing
 * feature and the driver version that has it. */
int cuda_driver_require_checkpoint(const struct cuda_driver *driver, struct error *error);
int cuda_driver_require_device_map(const struct cuda_driver *driver, struct error *error);
int cuda_driver_require_custom_storage(const struct cuda_driver *driver, struct error *error);

/* Whether this machine has NVIDIA's driver, also if no program has used a GPU since the boot. */
bool cuda_machine_has_driver(void);

/* Returns the version of NVIDIA's kernel module, such as "580.65.06", or NULL if it is not loaded.
 * The caller frees the text. */
char *cuda_kernel_module_version(void);

/* Describes the driver: "580.65.06 (CUDA 13.0)", or "of CUDA 13.0" when the kernel module does not
 * show its version. The caller frees the text. */
char *cuda_driver_describe(const struct cuda_driver *driver);

/* The driver's text and name for a result: "out of memory", "CUDA_ERROR_OUT_OF_MEMORY". Static. */
const char *cuda_result_text(const struct cuda_driver *driver, stasis_cu_result result);
const char *cuda_result_name(const struct cuda_driver *driver, stasis_cu_result result);
