/* SPDX-License-Identifier: Apache-2.0 */
/* clang-format off */
/*
 * A stand-in for NVIDIA's driver libraries, for machines without a GPU: device memory is host
 * memory, the checkpoint interface works across processes with the states, errors and ill manners
 * of the real one. Test code, never installed. It is configured by a file that the environment
 * variable FAKE_CUDA_CONFIG names, read anew at every call, so that a test can change the machine:
 *
 *     driver 13000                    version of the CUDA interface (cuDriverGetVersion); from 13040
 *                                     on it has custom storage (storage.c)
 *     build 580.95.05                 the driver's own version, for the management library
 *     card PATH [PATH]                the device files that a process keeps open
 *     gpu UUID MEBIBYTES MINOR NAME…  one line a GPU; without any there is one "Fake H200"; with 0
 *                                     MEBIBYTES there is no room for a context
 *     use UUID PID MEBIBYTES          memory that a process has on a GPU, as the management library
 *                                     tells it while that process lives; mps-use: through MPS. A
 *                                     restore of another process does not get it
 *     apart UUID UUID                 these two GPUs can't access each other's memory
 *     fail CALL RESULT [failed]       lock, checkpoint, restore, complete, unlock, state, tid, init
 *                                     answer so; context: when one is made;
 *                                     with "failed" the process is left in the state failed; and
 *                                     alloc, reserve, create, map, access, export, import of
 *                                     device memory; search: the launch of that for zeros;
 *                                     shareable: create, if it is for export;
 *                                     blocking-event: cuEventCreate, as the GPU worker calls it
 *     fail-pid PID CALL RESULT [failed]  only for that process
 *     hang CALL                       the caller waits until the line is gone
 *     crash CALL                      the caller gets SIGSEGV
 *     busy                            submitted work never ends: no process can be locked
 *     inner-tid                       the restore thread's id is told as its process sees it
 *     divided UUID                    this GPU, named before, is in MIG mode: a process that may see
 *                                     it gets one instance of it, and no whole GPU
 *     compiler NAME                   PTX needs the library of this name
 *     mig | persistence | compute-mode N    for the management library
 *
 * cuda-api.h has the functions that programs call, tests/cuda/rules-*.c what they keep to.
 */
/* clang-format on */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "host/gpu/driver/driver-abi.h"

#ifndef FAKE_CUDA_VERSION
#define FAKE_CUDA_VERSION 13000 /* unless the file says otherwise; 12040 exports no checkpoints */
#endif

enum { FAKE_GPUS_MAX = 16, FAKE_RULES_MAX = 32, FAKE_USES_MAX = 32 };

struct fake_gpu {
    struct stasis_cu_uuid uuid;
    uint64_t memory;
    int minor;
    char name[96];
    bool divided;
};

struct fake_use {
    struct stasis_cu_uuid gpu;
    int pid;
    uint64_t memory;
    bool mps;
};

struct fake_rule {
    enum fake_rule_kind { FAKE_FAIL, FAKE_HANG, FAKE_CRASH } kind;
    char call[16];
    int pid; /* 0: any */
    int result;
    bool failed;
};

struct fake_config {
    int driver_version;
    char build[32], card[64], second_card[64], compiler[64];
    size_t gpu_count;
    struct fake_gpu gpus[FAKE_GPUS_MAX];
    size_t use_count;
    struct fake_use uses[FAKE_USES_MAX];
    size_t apart_count;
    struct stasis_cu_uuid apart[FAKE_GPUS_MAX][2];
    size_t rule_count;
    struct fake_rule rules[FAKE_RULES_MAX];
    bool busy, inner_tid;
    int mig, persistence, compute_mode;
};

void fake_config_read(struct fake_config *config);
/* The GPU whose UUID a text begins with; NULL: none. */
struct fake_gpu *fake_gpu_named(struct fake_config *config, const char *text);
bool fake_gpus_apart(const struct fake_config *config, const struct stasis_cu_uuid *a,
                     const struct stasis_cu_uuid *b);

/* Obeys the rules for a call: crashes, waits, or returns the result to answer with (0: none).
 * `ret_failed` (may be NULL): the process is to be left in the state failed. */
int fake_rules_obey(const char *call, int pid, bool *ret_failed);

/*
 * The mailbox: a variable of the library, at the same offset in every process that has loaded it,
 * so that a checkpointer finds it by /proc/PID/maps and reaches it by process_vm_readv and
 * process_vm_writev. No descriptor or socket takes part that CRIU would see.
 */
enum fake_command {
    FAKE_NOTHING,
    FAKE_LOCK,
    FAKE_CHECKPOINT,
    FAKE_RESTORE,
    FAKE_UNLOCK,
    FAKE_COMPLETE,
};

#define FAKE_MAILBOX_MAGIC UINT64_C(0x57a515fa6ec0da01)

struct fake_request {
    uint32_t command;
    uint32_t timeout_msec;
    uint32_t pair_count;
    uint32_t fail_result; /* not 0: go to the state failed and answer this */
    struct stasis_cu_checkpoint_gpu_pair pairs[FAKE_GPUS_MAX];
    uint32_t mapped; /* custom storage, for a caller that has contexts on these GPUs */
    uint32_t context_count;
    struct stasis_cu_uuid contexts[FAKE_GPUS_MAX];
    uint64_t taken[FAKE_GPUS_MAX]; /* of each GPU's memory, by other processes */
};

/* Memory of one GPU on its way, as a descriptor of the process that it belongs to. */
struct fake_part {
    struct stasis_cu_uuid gpu;
    int32_t fd;
    uint64_t length;
};

struct fake_mailbox {
    uint64_t magic; /* set by cuInit, cleared in a forked child */
    int32_t pid;    /* as the process itself sees it */
    int32_t restore_tid;
    int32_t state;
    uint32_t request_number; /* written by the checkpointer, after the request */
    uint32_t reply_number;   /* written by the restore thread, after the result */
    int32_t result;
    struct fake_request request;
    uint32_t part_count;
    struct fake_part parts[FAKE_GPUS_MAX];
};

extern struct fake_mailbox fake_cuda_mailbox;

/* device.c: what the restore thread does for a checkpointer. */
int fake_device_lock(unsigned timeout_msec);
int fake_device_checkpoint(const struct fake_request *request);
int fake_device_restore(const struct fake_request *request);
void fake_device_unlock(void);

/* storage.c, in the process whose memory it is. `filled`: with what the process has; else garbage.
 */
int fake_storage_contexts(const struct fake_request *request);
int fake_storage_open(bool filled);
void fake_storage_close(bool taken_over);

/* The same file, in the process that calls the driver. */
void fake_storage_request(struct fake_request *request);
int fake_storage_map(int pid, const struct fake_mailbox *mailbox,
                     struct stasis_cu_checkpoint_storage **ret_storage);

/* checkpointer.c: obeys the rules for a call and has the process do its part. */
int fake_checkpointer_do(const char *name, int pid, struct fake_request *request);
