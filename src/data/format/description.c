/* SPDX-License-Identifier: Apache-2.0 */
#include "data/format/description.h"

#include <stdlib.h>
#include <string.h>

#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/terminals.h"
#include "data/format/manifest.h"

enum { PID_LIMIT = 4194304, PROCESSES_MAXIMUM = 65536, KEY_MAXIMUM = 128 };

static const char *text_of(const json_t *object, const char *key)
{
    return json_string_value(json_object_get(object, key));
}

static bool flag_of(const json_t *object, const char *key)
{
    return json_is_true(json_object_get(object, key));
}

static uint64_t number_of(const json_t *object, const char *key)
{
    json_int_t number = json_integer_value(json_object_get(object, key));

    return number > 0 ? (uint64_t)number : 0;
}

/* Returns an array with an element of `size` bytes for each entry of the list. */
static void *allocate_list(const json_t *list, size_t size, size_t *ret_count)
{
    *ret_count = json_array_size(list);
    return allocate((*ret_count + 1) * size);
}

static bool is_valid_pid(uint64_t pid)
{
    return pid > 0 && pid <= PID_LIMIT;
}

static void require_part(struct description *saved, bool valid, const char *part)
{
    if (!valid && !saved->invalid)
        saved->invalid = part;
}

static void read_saved_processes(const json_t *list, struct description *saved)
{
    saved->processes = allocate_list(list, sizeof *saved->processes, &saved->process_count);
    for (size_t i = 0; i < saved->process_count; i++) {
        const json_t *entry = json_array_get(list, i);

        saved->processes[i] = (struct saved_process){.pid = number_of(entry, "pid"),
                                                     .ppid = number_of(entry, "ppid"),
                                                     .threads = number_of(entry, "threads"),
                                                     .rss_bytes = number_of(entry, "rss_bytes"),
                                                     .command = json_object_get(entry, "command"),
                                                     .cuda = flag_of(entry, "cuda")};
        require_part(saved, i < PROCESSES_MAXIMUM && is_valid_pid(saved->processes[i].pid),
                     "list of processes");
    }
}

/* CRIU's key of a terminal is "tty[DEVICE:FILE SYSTEM]". The restored terminal should get the same
 * number, which terminals that the processes have created themselves don't use. */
static unsigned terminal_number_of_key(const char *key)
{
    unsigned long device = key && text_starts_with(key, "tty[") ? strtoul(key + 4, NULL, 16) : 0;
    long number = pseudo_terminal_number(device);

    return number < 0 ? 0 : (unsigned)number;
}

static void read_replacements(const json_t *list, struct description *saved)
{
    saved->replacements =
        allocate_list(list, sizeof *saved->replacements, &saved->replacement_count);
    for (size_t i = 0; i < saved->replacement_count; i++) {
        const json_t *entry = json_array_get(list, i), *stdio = json_object_get(entry, "stdio");
        json_int_t number = json_is_integer(stdio) ? json_integer_value(stdio) : -1;
        struct replacement *file = &saved->replacements[i];

        *file = (struct replacement){.key = text_of(entry, "key"),
                                     .terminal = text_equal(text_of(entry, "kind"), "terminal"),
                                     .writes = flag_of(entry, "writes"),
                                     .stdio = number >= 0 && number <= 2 ? (int)number : -1};
        require_part(saved,
                     i < MANIFEST_OUTSIDE_MAXIMUM && file->key && strlen(file->key) <= KEY_MAXIMUM,
                     "list of processes");
        if (file->terminal && !saved->needs_terminal)
            saved->terminal = terminal_number_of_key(file->key);
        saved->needs_terminal |= file->terminal;
        saved->needs_pipe |= !file->terminal && file->writes;
    }
}

static struct saved_archive read_saved_archive(const json_t *entry)
{
    return (struct saved_archive){.name = json_member_text(entry, "archive"),
                                  .point = json_member_text(entry, "point"),
                                  .options = json_member_text(entry, "options"),
                                  .super_options = json_member_text(entry, "super_options"),
                                  .files = number_of(entry, "files"),
                                  .bytes = number_of(entry, "bytes"),
                                  .removed = number_of(entry, "removed")};
}

static struct saved_container read_saved_container(const json_t *json)
{
    const json_t *rootfs = json_object_get(json, "rootfs"),
                 *tmpfs = json_object_get(json, "memory");
    const json_t *mounts = json_object_get(json, "mounts");
    struct saved_container saved = {.image = text_of(json, "image"),
                                    .image_digest = text_of(json, "image_digest"),
                                    .image_id = text_of(json, "image_id"),
                                    .system_v = flag_of(json, "system_v"),
                                    .without_runtime = flag_of(rootfs, "without_runtime"),
                                    .addresses = json_object_get(json, "addresses"),
                                    .template = json_object_get(json, "template")};

    if (json_is_object(rootfs))
        saved.rootfs = read_saved_archive(rootfs);
    saved.tmpfs = allocate_list(tmpfs, sizeof *saved.tmpfs, &saved.tmpfs_count);
    for (size_t i = 0; i < saved.tmpfs_count; i++)
        saved.tmpfs[i] = read_saved_archive(json_array_get(tmpfs, i));
    saved.mounts = allocate_list(mounts, sizeof *saved.mounts, &saved.mount_count);
    for (size_t i = 0; i < saved.mount_count; i++) {
        const json_t *entry = json_array_get(mounts, i);

        saved.mounts[i] =
            (struct saved_mount){.point = json_member_text(entry, "point"),
                                 .type = json_member_text(entry, "type"),
                                 .volume = text_equal(text_of(entry, "role"), "volume"),
                                 .used = flag_of(entry, "used"),
                                 .directory = flag_of(entry, "directory")};
    }
    return saved;
}

static void read_saved_cuda(const json_t *json, struct description *saved)
{
    const json_t *gpus = json_object_get(json, "gpus"), *list = json_object_get(json, "processes");
    struct saved_cuda *cuda = &saved->cuda;

    cuda->driver = json_member_text(json, "driver");
    cuda->gpus = allocate_list(gpus, sizeof *cuda->gpus, &cuda->gpu_count);
    for (size_t i = 0; i < cuda->gpu_count; i++) {
        const json_t *entry = json_array_get(gpus, i);

        cuda->gpus[i] = (struct saved_gpu){.uuid = text_of(entry, "uuid"),
                                           .name = text_of(entry, "name"),
                                           .memory = number_of(entry, "memory"),
                                           .awake_memory = number_of(entry, "awake_memory"),
                                           .used = flag_of(entry, "used")};
    }
    cuda->processes = allocate_list(list, sizeof *cuda->processes, &cuda->process_count);
    for (size_t i = 0; i < cuda->process_count; i++) {
        const json_t *entry = json_array_get(list, i);

        cuda->processes[i] =
            (struct saved_cuda_process){.pid = number_of(entry, "pid"),
                                        .memory_path = text_of(entry, "memory_path"),
                                        .memory = json_object_get(entry, "device_memory"),
                                        .objects = json_object_get(entry, "device_objects")};
        require_part(saved, i < PROCESSES_MAXIMUM && is_valid_pid(cuda->processes[i].pid),
                     "list of CUDA processes");
    }
}

struct description description_read(const json_t *manifest)
{
    const json_t *source = json_object_get(manifest, "source");
    const json_t *workload = json_object_get(manifest, "workload");
    const json_t *container = json_object_get(manifest, "container");
    const char *mode = text_of(workload, "mode");
    uint64_t root = number_of(workload, "root"), first = number_of(workload, "main");
    json_int_t flags = json_integer_value(json_object_get(workload, "personality"));
    struct description saved = {
        .architecture = text_of(source, "architecture"),
        .cpu_features = text_of(source, "cpu_features"),
        .date = (time_t)json_integer_value(json_object_get(source, "date")),
        .name = text_of(workload, "name"),
        .command = json_object_get(workload, "command"),
        .is_container = text_equal(mode, "container"),
        .own_pids = text_equal(mode, "own"),
        .shell_job = flag_of(workload, "shell_job"),
        .private_shm = flag_of(workload, "private_shm"),
        .closed_tcp = text_equal(text_of(workload, "tcp"), "close"),
        .root = (pid_t)root,
        .main = (pid_t)first,
        .personality = (unsigned)flags,
        .container = read_saved_container(container),
    };

    require_part(&saved, mode && saved.name && is_valid_pid(root) && is_valid_pid(first),
                 "workload");
    require_part(&saved, !saved.is_container || json_is_object(container), "container");
    require_part(&saved, !(flags & ~(json_int_t)PERSONALITY_CARRIED), "personality");
    read_saved_processes(json_object_get(workload, "processes"), &saved);
    read_replacements(json_object_get(workload, "outside"), &saved);
    read_saved_cuda(json_object_get(manifest, "cuda"), &saved);
    return saved;
}

void description_done(struct description *saved)
{
    free(saved->processes);
    free(saved->replacements);
    free(saved->container.tmpfs);
    free(saved->container.mounts);
    free(saved->cuda.gpus);
    free(saved->cuda.processes);
}
