/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Ollama has no route that lists its GPUs, and it searches for them in processes that end. Its
 * output goes straight to the caller. But it keeps the id and the model's name of each GPU that it
 * has found. So if its memory has neither of any GPU, it has found none.
 */
#include "programs/snapshotctl/auto/gpu-search.h"

#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <sys/uio.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/pagemap.h"
#include "base/proc/tree.h"
#include "host/engine/command-line.h"
#include "host/engine/profile.h"
#include "host/gpu/driver/devices.h"

#define VISIBLE_DEVICES "CUDA_VISIBLE_DEVICES"

/* Pieces overlap, so that each text is in one of them as a whole. */
enum { PIECE_BYTES = 1 << 20, OVERLAP_BYTES = STASIS_NVML_NAME_SIZE };

struct engine_process {
    pid_t pid;
    char *environment;
    size_t length;
};

/* The last process with the engine's command, because its launchers have that, too. */
static pid_t find_engine_process(const json_t *profile, pid_t root)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;

    (void)process_tree_read(root, &tree, NULL);
    for (size_t i = tree.count; i-- > 0;) {
        const struct hook_target target = {.pid = tree.processes[i].pid};
        json_auto_t *commands = hook_target_commands(&target);
        json_auto_t *arguments =
            command_line_match(json_array_get(commands, 0), json_object_get(profile, "commands"));

        if (arguments)
            return target.pid;
    }
    return 0;
}

static const char *engine_variable(const struct engine_process *engine, const char *name)
{
    return process_find_variable(engine->environment, engine->length, name);
}

static bool is_search_turned_off(const json_t *rule, const struct engine_process *engine)
{
    const json_t *names = json_object_get(rule, "unlessVariables");
    const char *visible = engine_variable(engine, VISIBLE_DEVICES);

    /* These need no answer of the driver, which may be broken. */
    if (text_equal(visible, "") || text_equal(visible, "-1"))
        return true;
    for (size_t i = 0; i < json_array_size(names); i++) {
        const char *value = engine_variable(engine, json_string_value(json_array_get(names, i)));

        if (value && *value && !json_member_occurs_in(rule, "except", value))
            return true;
    }
    return false;
}

/* CUDA reads the list up to its first entry that names no GPU, so that one decides. */
static bool is_any_gpu_visible(const struct cuda_devices *devices, const char *visible)
{
    CLEANUP(free_ptr)
    char *first = visible ? text_format("%.*s", (int)strcspn(visible, ","), visible) : NULL;
    int index = -1;

    if (first)
        (void)text_to_int(first, &index);
    for (size_t i = 0; i < devices->count; i++) {
        const struct cuda_gpu *gpu = &devices->gpus[i];

        /* Without memory, it is known only from /proc, and the driver denies it to us. */
        if (gpu->memory > 0 &&
            (!first || index == (int)i || text_starts_with(first, "MIG-") ||
             (text_starts_with(first, "GPU-") && text_starts_with(gpu->uuid, first))))
            return true;
    }
    return false;
}

/* A text that the engine has got in a variable shows nothing. */
static void append_sign(json_t *signs, const struct engine_process *engine, const char *text)
{
    if (*text && !memmem(engine->environment, engine->length, text, strlen(text)))
        (void)json_array_append_new(signs, json_string_nocheck(text));
}

static bool pages_have_sign(pid_t pid, const struct page_run *run, const json_t *signs, char *piece)
{
    for (uint64_t at = run->start; at < run->end; at += PIECE_BYTES - OVERLAP_BYTES) {
        const size_t size = MIN(run->end - at, PIECE_BYTES);
        const ssize_t n = process_vm_readv(pid, &(struct iovec){piece, size}, 1,
                                           &(struct iovec){(void *)(uintptr_t)at, size}, 1, 0);

        for (size_t i = 0; n > 0 && i < json_array_size(signs); i++) {
            const json_t *sign = json_array_get(signs, i);

            if (memmem(piece, (size_t)n, json_string_value(sign), json_string_length(sign)))
                return true;
        }
    }
    return false;
}

static int check_memory_for_gpus(const json_t *profile, const struct engine_process *engine,
                                 const struct cuda_devices *devices, struct error *error)
{
    CLEANUP(page_runs_done) struct page_runs runs = PAGE_RUNS_INIT;
    CLEANUP(free_ptr) char *piece = allocate(PIECE_BYTES);
    json_auto_t *signs = json_array();
    /* Pages without contents would be mapped by the search, and then be saved. */
    int r = pagemap_read_allocated(engine->pid, &runs, error);

    if (r < 0)
        return r;
    for (size_t i = 0; i < devices->count; i++) {
        append_sign(signs, engine, devices->gpus[i].uuid);
        append_sign(signs, engine, devices->gpus[i].name);
    }
    for (size_t i = 0; i < runs.count; i++) {
        if (pages_have_sign(engine->pid, &runs.runs[i], signs, piece))
            return 0;
    }
    return error_set(error, "engine-unsupported", 0,
                     "%s has not found the GPU, so restart it, or set CUDA_VISIBLE_DEVICES=-1 to "
                     "save it without one. A restored program would never search again",
                     profile_name(profile));
}

int gpu_search_check(const json_t *profile, pid_t root, struct error *error)
{
    const json_t *rule = json_object_get(profile, "findsGpusOnce");
    CLEANUP(free_ptr) struct cuda_devices *devices = rule ? allocate(sizeof *devices) : NULL;
    CLEANUP(free_ptr) char *path = NULL, *environment = NULL;
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    struct engine_process engine = {0};
    int r;

    if (rule && cuda_devices_from_proc("", devices->gpus) > 0)
        engine.pid = find_engine_process(profile, root);
    if (engine.pid == 0)
        return 0;
    path = text_format("/proc/%d/environ", (int)engine.pid);
    r = file_read(AT_FDCWD, path, ENVIRONMENT_MAXIMUM, &environment, &engine.length);
    if (r < 0)
        return error_set(error, "process-unreadable", r, "Can't read %s", path);
    engine.environment = environment;
    if (is_search_turned_off(rule, &engine))
        return 0;
    r = cuda_devices_probe(devices, &failure);
    /* A container without GPUs sees those of the machine in /proc, but has no driver. */
    if (error_is(&failure, "cuda-driver-missing"))
        return 0;
    if (r < 0) {
        error_move(error, &failure);
        return r;
    }
    return is_any_gpu_visible(devices, engine_variable(&engine, VISIBLE_DEVICES))
               ? check_memory_for_gpus(profile, &engine, devices, error)
               : 0;
}
