/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the CUDA driver can do to another process: tell its state, lock, checkpoint, restore and
 * unlock it.
 *
 *     running --lock--> locked --checkpoint--> checkpointed --restore--> locked --unlock--> running
 *
 * The messages of errors begin like those of NVIDIA's utility. The codes distinguish the cases:
 * "cuda-no-state" (-ENODATA), "cuda-wrong-state" (-EBADFD), "cuda-lock-timeout" (-ETIMEDOUT),
 * "cuda-not-supported" (-EOPNOTSUPP), "cuda-out-of-memory" (-ENOMEM), "cuda-permission" (-EPERM),
 * "cuda-gpu-missing" (-ENODEV), "cuda-failed-state" (-ENOTRECOVERABLE), "cuda-failed" (-EIO), and a
 * few more.
 *
 * `pid` is always an id in the pid namespace of this process.
 */
#pragma once

#include <sys/types.h>

#include "host/gpu/driver/device-map.h"
#include "host/gpu/driver/driver.h"

int cuda_get_state(const struct cuda_driver *driver, pid_t pid, stasis_cu_process_state *ret_state,
                   struct error *error);

/* Returns the thread that checkpoints and restores the process. It must be able to run during these
 * steps. The id is the one that the driver knows, see base/proc/thread-id.h. */
int cuda_get_restore_tid(const struct cuda_driver *driver, pid_t pid, pid_t *ret_tid,
                         struct error *error);

/* Keeps the process from submitting work, and waits until submitted work is done, at most
 * `timeout_msec` (0: no limit). After a failure the process runs. It stays locked only if the
 * driver refuses to unlock it. */
int cuda_lock(const struct cuda_driver *driver, pid_t pid, unsigned timeout_msec,
              struct error *error);

/* Moves the device memory of a locked process to its host memory and releases its GPUs. */
int cuda_checkpoint(const struct cuda_driver *driver, pid_t pid, struct error *error);

/* Undoes cuda_checkpoint(). `map`: the new GPUs; NULL or an empty map means the same GPUs. These
 * may be full meanwhile ("cuda-gpu-taken", see host/gpu/driver/gpu-memory.h). */
int cuda_restore(struct cuda_driver *driver, pid_t pid, const struct cuda_device_map *map,
                 struct error *error);

/*
 * Custom storage, for drivers with `custom_storage`. The driver maps the device memory of the other
 * process into this one, which copies it and then completes the operation. Until then the process
 * is in the state checkpointing or restoring, and the operation can't be cancelled. Before, this
 * process has to call cuInit and retain the primary contexts of all GPUs of the other process.
 *
 *     locked --checkpoint--> checkpointing --complete--> checkpointed
 *     checkpointed --restore--> restoring --complete--> locked
 */
int cuda_checkpoint_mapped(const struct cuda_driver *driver, pid_t pid,
                           struct stasis_cu_checkpoint_storage **ret_storage, struct error *error);
int cuda_restore_mapped(struct cuda_driver *driver, pid_t pid, const struct cuda_device_map *map,
                        struct stasis_cu_checkpoint_storage **ret_storage, struct error *error);

/* Completes the operation. The mappings are invalid afterwards. */
int cuda_complete(const struct cuda_driver *driver, pid_t pid,
                  const struct stasis_cu_checkpoint_storage *storage, struct error *error);

int cuda_unlock(const struct cuda_driver *driver, pid_t pid, struct error *error);

/* Does what is necessary to let the process run again: restore and unlock, unlock, or nothing. A
 * process that has ended meanwhile is a success. "cuda-gpu-taken" (-ENOSPC): it has to wait until
 * others have freed the memory that it had. "gpu-memory-lost" (-ENOTRECOVERABLE): the process that
 * moved its device memory has ended before it was complete. */
int cuda_return_to_running(struct cuda_driver *driver, pid_t pid, struct error *error);
