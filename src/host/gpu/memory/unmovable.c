/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/unmovable.h"

#include <errno.h>

#include "base/basic/cleanup.h"

static const struct {
    uint32_t kind;
    struct unmovable_memory memory;
} known[] = {
    {GPUMEM_UNMOVABLE_MULTICAST,
     {"gpu-memory-multicast", "uses NVLink multicast (NVLS)",
      "start it with NCCL_NVLS_ENABLE=0 and TORCH_SYMM_MEM_DISABLE_MULTICAST=1, and vLLM on one "
      "machine also with VLLM_ALLREDUCE_USE_SYMM_MEM=0 and "
      "VLLM_FLASHINFER_ALLREDUCE_BACKEND=trtllm"}},
    {GPUMEM_UNMOVABLE_HOST,
     {"gpu-memory-host-shared", "shares host memory that the CUDA driver manages",
      "start it with NCCL_CUMEM_HOST_ENABLE=0"}},
    {GPUMEM_UNMOVABLE_FABRIC,
     {"gpu-memory-fabric", "shares GPU memory with other machines over NVLink",
      "start it with NCCL_MNNVL_ENABLE=0"}},
    {GPUMEM_UNMOVABLE_IPC,
     {"gpu-memory-ipc-small", "has opened a small allocation of another process by CUDA IPC",
      "share only allocations of 2 MiB or more, of processes with the library"}},
    {GPUMEM_UNMOVABLE_OTHER,
     {"gpu-memory-unknown", "shares a kind of GPU memory that Stasis does not know",
      "take the checkpoint before it does"}},
};

const struct unmovable_memory *unmovable_memory_at(uint32_t kinds, size_t index)
{
    for (size_t i = 0; i < sizeof known / sizeof known[0]; i++) {
        if ((kinds & known[i].kind) && index-- == 0)
            return &known[i].memory;
    }
    return NULL;
}

int unmovable_memory_refuse(pid_t pid, uint32_t kinds, struct error *error)
{
    const struct unmovable_memory *memory = unmovable_memory_at(kinds, 0);

    return memory ? error_set(error, memory->code, EOPNOTSUPP, "Process %d %s (%s)", (int)pid,
                              memory->what, memory->cure)
                  : 0;
}

struct gpumem_reply shared_memory_of(pid_t pid)
{
    CLEANUP(gpumem_disconnect) struct gpumem_client client = {.socket = -1};
    struct gpumem_reply reply = {.unmovable = 0};

    if (gpumem_connect(pid, &client, NULL) == 0 && !gpumem_is_stopped(&client))
        (void)gpumem_do(&client, GPUMEM_INSPECT, 0, -1, NULL, &reply, NULL);
    return reply;
}
