/* SPDX-License-Identifier: Apache-2.0 */
/* Checks how the tree uses GPUs, and what its processes share with others. */
#include <string.h>

#include "base/basic/installation.h"
#include "base/basic/text.h"
#include "host/gpu/driver/mapped.h"
#include "host/gpu/memory/unmovable.h"
#include "operations/capture/preflight/inspection.h"

/* Only processes with the library can be asked. */
static void check_shared_memory(struct inspection *inspection, const struct process *process)
{
    const struct gpumem_reply reply = shared_memory_of(process->pid);
    const struct unmovable_memory *memory;

    if (reply.foreign > 0)
        finding_add(inspection, "gpu-memory-ranks", PREFLIGHT_NOTE, process, NULL,
                    "it shares %llu pieces of GPU memory, which a restore brings back",
                    (unsigned long long)reply.foreign);
    for (size_t i = 0; (memory = unmovable_memory_at(reply.unmovable, i)); i++)
        finding_add(inspection, memory->code, PREFLIGHT_REFUSE, process, text_copy(memory->cure),
                    "it %s", memory->what);
}

static bool has_library(const struct inspected *inspected, const char *library)
{
    for (size_t i = 0; i < inspected->mappings.count; i++) {
        const char *name = inspected->mappings.mappings[i].name;

        if (name && strstr(name, library))
            return true;
    }
    return false;
}

/* Without the GPU memory library, the driver saves NCCL ranks that share memory, but can't restore
 * them. Only the library could show whether they share any, so this is a warning. A process with
 * the library is staged if it has no device memory, like SGLang's tokenizer. */
static void check_ranks_without_library(struct inspection *inspection)
{
    const struct cuda_group *group = inspection->request->cuda;
    size_t count = 0;

    for (size_t i = 0; group && i < inspection->count; i++) {
        for (size_t k = 0; k < group->count; k++)
            count += group->processes[k].pid == inspection->processes[i].process->pid &&
                     device_path_at(group->processes[k].path)->stages &&
                     has_library(&inspection->processes[i], "/libnccl.so") &&
                     !has_library(&inspection->processes[i], "/" PART_GPU_LIBRARY);
    }
    if (count > 1)
        finding_add(inspection, "nccl-without-library", PREFLIGHT_WARN, NULL,
                    text_copy("start the workload with snapshotctl run"),
                    "%zu processes have loaded NCCL, but not the GPU memory library", count);
}

static void check_dropped_library(struct inspection *inspection, const struct process *process)
{
    bool in_parent = false, in_process = false;

    for (size_t i = 0; i < inspection->count; i++) {
        const struct inspected *one = &inspection->processes[i];

        if (one->process->pid == process->pid)
            in_process = has_library(one, "/" PART_GPU_LIBRARY);
        if (one->process->pid == process->ppid)
            in_parent = has_library(one, "/" PART_GPU_LIBRARY);
    }
    if (in_parent && !in_process)
        finding_add(inspection, "gpu-library-dropped", PREFLIGHT_WARN, process, NULL,
                    "it uses a GPU without the GPU memory library, which its parent has loaded");
}

/* NVIDIA's container toolkit prefers the libcuda of an image if that is newer than the machine's.
 * Stasis itself loads the machine's. */
static void check_library_version(struct inspection *inspection, const struct inspected *inspected)
{
    const char *driver = inspection->request->driver_version;

    for (size_t i = 0; driver && *driver && i < inspected->mappings.count; i++) {
        const struct mapping *mapping = &inspected->mappings.mappings[i];
        const char *name = strstr(mapping->name, "/libcuda.so.");
        const char *version = name ? driver_library_version(name + 1) : NULL;

        if (mapping->kind != MAPPING_FILE || !version || text_equal(version, driver))
            continue;
        finding_add(inspection, "cuda-library-differs", PREFLIGHT_WARN, inspected->process,
                    text_copy("if a checkpoint or restore fails, turn on the feature "
                              "disable-cuda-compat-lib-hook of NVIDIA's container toolkit"),
                    "it has loaded %s, but the driver has version %s. Such a pair has not been "
                    "tried on a GPU",
                    mapping->name, driver);
        return;
    }
}

void check_gpus(struct inspection *inspection)
{
    const struct cuda_group *group = inspection->request->cuda;

    if (inspection->request->mig)
        finding_add(inspection, "gpu-mig-in-use", PREFLIGHT_REFUSE, NULL, NULL,
                    "the tree uses a partition of a GPU (MIG)");
    if (inspection->request->mps)
        finding_add(inspection, "gpu-mps-in-use", PREFLIGHT_REFUSE, NULL, NULL,
                    "the tree uses its GPU through an MPS server");
    check_ranks_without_library(inspection);
    FOR_EACH_PROCESS (inspected, inspection) {
        if (inspection_has_cuda(inspection, inspected->process->pid))
            check_library_version(inspection, inspected);
    }
    for (size_t i = 0; group && i < group->count; i++) {
        const struct process *process =
            process_tree_find(&inspection->tree, group->processes[i].pid);

        if (process && device_path_at(group->processes[i].path)->hands_over)
            check_shared_memory(inspection, process);
        else if (process)
            check_dropped_library(inspection, process);
    }
}
