/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/driver/gpu-memory.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <strings.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/gpu/driver/nvml.h"

enum { NAMED_MAX = 8, TEXT_MAX = 4096 };

uint64_t cuda_memory_of(const struct cuda_devices *devices, pid_t pid, size_t gpu)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < devices->use_count; i++) {
        if (devices->uses[i].pid == pid && devices->uses[i].gpu == gpu)
            bytes += devices->uses[i].bytes;
    }
    return bytes;
}

static bool replaces_gpu(const char *new_uuid, const char *old_uuid,
                         const struct cuda_device_map *map)
{
    char text[CUDA_UUID_TEXT_SIZE];

    for (size_t i = 0; i < map->count; i++) {
        cuda_uuid_format(&map->pairs[i].old_uuid, text);
        if (strcasecmp(text, old_uuid) != 0)
            continue;
        cuda_uuid_format(&map->pairs[i].new_uuid, text);
        return strcasecmp(text, new_uuid) == 0;
    }
    return strcasecmp(new_uuid, old_uuid) == 0;
}

/* "process 17 (python3, 3.2 GiB), …" */
static void users_describe(const struct cuda_devices *present, size_t gpu, struct buffer *text)
{
    size_t named = 0;

    for (size_t i = 0; i < present->use_count; i++) {
        const struct cuda_use *use = &present->uses[i];
        CLEANUP(free_ptr) char *path = text_format("/proc/%d/comm", (int)use->pid);
        CLEANUP(free_ptr) char *bytes = text_bytes(use->bytes);
        CLEANUP(free_ptr) char *name = NULL;

        if (use->gpu != gpu || named++ >= NAMED_MAX)
            continue;
        if (file_read(AT_FDCWD, path, TEXT_MAX, &name, NULL) == 0)
            name[strcspn(name, "\n")] = '\0';
        (void)buffer_printf(text, "%sprocess %d (%s, %s)", named > 1 ? ", " : "", (int)use->pid,
                            name ? name : "unknown", bytes);
    }
    if (named > NAMED_MAX)
        (void)buffer_printf(text, " and %zu more", named - NAMED_MAX);
    if (named == 0)
        (void)buffer_printf(text, "processes that can't be seen from here");
}

int cuda_memory_check(const struct cuda_memory_need *needs, size_t count,
                      const struct cuda_device_map *map, const struct cuda_devices *present,
                      struct error *error)
{
    for (size_t gpu = 0; gpu < present->count && present->uses_known; gpu++) {
        CLEANUP(buffer_done) struct buffer users = BUFFER_INIT(TEXT_MAX);
        CLEANUP(free_ptr) char *needed_text = NULL, *free_text = NULL;
        uint64_t needed = 0;

        for (size_t i = 0; i < count; i++) {
            if (replaces_gpu(present->gpus[gpu].uuid, needs[i].uuid, map))
                needed += needs[i].bytes;
        }
        /* A total of 0 means that the amounts are unknown. */
        if (needed <= present->gpus[gpu].memory_free || present->gpus[gpu].memory == 0)
            continue;
        needed_text = text_bytes(needed);
        free_text = text_bytes(present->gpus[gpu].memory_free);
        users_describe(present, gpu, &users);
        (void)error_set(error, "cuda-gpu-full", 0,
                        "%s of memory are needed on %s (%s), which has %s free. Its memory is used "
                        "by %s",
                        needed_text, present->gpus[gpu].uuid, present->gpus[gpu].name, free_text,
                        users.data);
        return -ENOSPC;
    }
    return 0;
}

struct noted_memory {
    pid_t pid;
    size_t count;
    struct cuda_memory_need needs[CUDA_GPUS_MAX];
};

static struct noted_memory *notes;
static size_t note_count;

static struct noted_memory *note_find(pid_t pid)
{
    for (size_t i = 0; i < note_count; i++) {
        if (notes[i].pid == pid)
            return &notes[i];
    }
    return NULL;
}

bool cuda_memory_is_noted(pid_t pid)
{
    return note_find(pid) != NULL;
}

void cuda_memory_note(pid_t pid)
{
    CLEANUP(free_ptr) struct cuda_devices *devices = allocate(sizeof *devices);
    struct noted_memory *note = note_find(pid);

    if (!note && ARRAY_GROW(notes, note_count) < 0)
        return;
    if (!note)
        note = &notes[note_count++];
    *note = (struct noted_memory){.pid = pid};
    if (nvml_read_devices(devices, NULL) < 0)
        return;
    for (size_t gpu = 0; gpu < devices->count; gpu++) {
        struct cuda_memory_need *need = &note->needs[note->count];

        need->bytes = cuda_memory_of(devices, pid, gpu);
        memcpy(need->uuid, devices->gpus[gpu].uuid, sizeof need->uuid);
        note->count += need->bytes > 0;
    }
}

/* Counts the memory that the process still has as free. The list of processes is read after the
 * free memory and may be newer, so the sum is limited to what other processes leave. */
static void add_own_memory(struct cuda_devices *devices, size_t gpu, pid_t pid)
{
    uint64_t *free_bytes = &devices->gpus[gpu].memory_free, others = 0, most;
    uint64_t own = cuda_memory_of(devices, pid, gpu), all = devices->gpus[gpu].memory;

    for (size_t i = 0; i < devices->use_count; i++) {
        if (devices->uses[i].gpu == gpu && devices->uses[i].pid != pid)
            others += devices->uses[i].bytes;
    }
    most = others < all ? all - others : 0;
    *free_bytes += own;
    if (own > 0 && *free_bytes > most)
        *free_bytes = most;
}

int cuda_memory_await(pid_t pid, struct error *error)
{
    const struct cuda_device_map same = CUDA_DEVICE_MAP_INIT;
    CLEANUP(free_ptr) struct cuda_devices *present = allocate(sizeof *present);
    const struct noted_memory *note = note_find(pid);
    uint64_t begun = clock_now_usec();

    while (note && note->count > 0 && nvml_read_devices(present, NULL) == 0) {
        CLEANUP(error_done) struct error full = ERROR_INIT;

        for (size_t gpu = 0; gpu < present->count; gpu++)
            add_own_memory(present, gpu, pid);
        if (cuda_memory_check(note->needs, note->count, &same, present, &full) == 0)
            return 0;
        if (clock_seconds_since(begun) > CUDA_MEMORY_TIMEOUT_SECONDS) {
            (void)error_set(error, "cuda-gpu-taken", 0, "Process %d can't continue yet. %s",
                            (int)pid, full.message);
            return -ENOSPC;
        }
        clock_sleep_msec(CUDA_MEMORY_POLL_MSEC);
    }
    return 0;
}
