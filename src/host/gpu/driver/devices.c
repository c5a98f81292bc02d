/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/driver/devices.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/error-packet.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"
#include "host/gpu/driver/driver.h"
#include "host/gpu/driver/nvml.h"
#include "host/gpu/driver/visible.h"

/* Copies the value of a line "Key:   value" of a /proc file. */
static bool proc_value(const char *text, const char *key, char *value, size_t size)
{
    const char *line = strstr(text, key);
    size_t length;

    if (!line)
        return false;
    line += strlen(key);
    line += strspn(line, " \t:");
    length = strcspn(line, "\n");
    while (length > 0 && line[length - 1] == ' ')
        length--;
    (void)snprintf(value, size, "%.*s", (int)length, line);
    return true;
}

static bool gpu_from_proc(int directory, const char *name, struct cuda_gpu *gpu)
{
    CLEANUP(free_ptr) char *path = text_format("%s/information", name);
    CLEANUP(free_ptr) char *text = NULL;
    char minor[16] = "";
    size_t length;

    *gpu = (struct cuda_gpu){.minor = -1, .mig = -1, .persistence = -1, .compute_mode = -1};
    if (file_read(directory, path, 65536, &text, &length) < 0)
        return false;
    if (!proc_value(text, "GPU UUID", gpu->uuid, sizeof gpu->uuid))
        return false;
    (void)proc_value(text, "Model", gpu->name, sizeof gpu->name);
    if (proc_value(text, "Device Minor", minor, sizeof minor) &&
        text_to_int(minor, &gpu->minor) < 0)
        gpu->minor = -1;
    return true;
}

size_t cuda_devices_from_proc(const char *root, struct cuda_gpu gpus[static CUDA_GPUS_MAX])
{
    CLEANUP(free_ptr) char *path = text_format("%s/proc/driver/nvidia/gpus", root);
    CLEANUP(close_directory) DIR *directory = opendir(path);
    struct dirent *entry;
    size_t count = 0;

    while (directory && count < CUDA_GPUS_MAX && (entry = readdir(directory)) != NULL) {
        if (entry->d_name[0] != '.' && gpu_from_proc(dirfd(directory), entry->d_name, &gpus[count]))
            count++;
    }
    return count;
}

static struct cuda_gpu *gpu_by_uuid(struct cuda_devices *devices, const char *uuid)
{
    for (size_t i = 0; i < devices->count; i++) {
        if (strcasecmp(devices->gpus[i].uuid, uuid) == 0)
            return &devices->gpus[i];
    }
    return NULL;
}

/* Adds the name and memory of one device from the driver, and the device itself if /proc lacks
 * it. */
static void gpu_from_driver(const struct cuda_driver *driver, int ordinal,
                            struct cuda_devices *devices)
{
    char text[CUDA_UUID_TEXT_SIZE];
    struct stasis_cu_uuid uuid;
    stasis_cu_device device;
    struct cuda_gpu *gpu;
    size_t bytes = 0;

    if (driver->device_get(&device, ordinal) != STASIS_CU_SUCCESS ||
        driver->device_get_uuid(&uuid, device) != STASIS_CU_SUCCESS)
        return;
    cuda_uuid_format(&uuid, text);
    gpu = gpu_by_uuid(devices, text);
    if (!gpu && devices->count < CUDA_GPUS_MAX) {
        gpu = &devices->gpus[devices->count++];
        *gpu = (struct cuda_gpu){.minor = -1, .mig = -1, .persistence = -1, .compute_mode = -1};
        memcpy(gpu->uuid, text, sizeof text);
    }
    if (!gpu)
        return;
    (void)driver->device_get_name(gpu->name, sizeof gpu->name, device);
    if (driver->device_total_mem(&bytes, device) == STASIS_CU_SUCCESS)
        gpu->memory = bytes;
}

static int devices_from_driver(struct cuda_devices *devices, struct error *error)
{
    struct cuda_driver driver;
    int count = 0, result;

    result = cuda_driver_open(&driver, error);
    if (result < 0)
        return result;
    devices->count = cuda_devices_from_proc("", devices->gpus);
    if (!driver.device_get_count || !driver.device_get || !driver.device_get_name ||
        !driver.device_get_uuid || !driver.device_total_mem)
        return error_set(error, "cuda-driver-broken", 0, "The CUDA driver can't list its devices");
    /* No GPU is no error here, but cuda_driver_initialize() would report it as a broken driver. */
    if (driver.init(0) == STASIS_CU_ERROR_NO_DEVICE)
        return 0;
    result = cuda_driver_initialize(&driver, error);
    if (result < 0)
        return result;
    if (driver.device_get_count(&count) != STASIS_CU_SUCCESS)
        count = 0;
    for (int i = 0; i < count; i++)
        gpu_from_driver(&driver, i, devices);
    return 0;
}

int cuda_devices_read(struct cuda_devices *ret_devices, struct error *error)
{
    CLEANUP(free_ptr) struct cuda_devices *devices = allocate(sizeof *devices);
    int r = nvml_read_devices(devices, NULL);

    if (r < 0) {
        memset(devices, 0, sizeof *devices);
        r = devices_from_driver(devices, error);
    }
    if (r == 0)
        *ret_devices = *devices;
    return r;
}

static int probe_work(int socket, void *context)
{
    CLEANUP(free_ptr) struct cuda_devices *devices = allocate(sizeof *devices);
    struct error error = ERROR_INIT;
    struct error_packet packet;
    struct iovec parts[] = {{.iov_base = devices, .iov_len = sizeof *devices},
                            {.iov_base = &packet}};

    (void)context;
    /* The variable would hide GPUs that the other processes use. */
    (void)unsetenv("CUDA_VISIBLE_DEVICES");
    error_pack(cuda_devices_read(devices, &error), &error, &packet);
    error_done(&error);
    parts[1].iov_len = error_packet_length(&packet);
    return ipc_send_parts(socket, parts, 2, NULL, 0) < 0 ? 1 : 0;
}

int cuda_devices_probe(struct cuda_devices *ret_devices, struct error *error)
{
    struct answer {
        struct cuda_devices devices;
        struct error_packet packet;
    };
    CLEANUP(leaf_done) struct leaf leaf = LEAF_INIT;
    CLEANUP(free_ptr) struct answer *answer = allocate(sizeof *answer);
    ssize_t received;
    int r = leaf_start(probe_work, NULL, LEAF_DIES_WITH_PARENT, &leaf, error);

    if (r < 0)
        return r;
    received = ipc_receive(leaf.socket, answer, sizeof *answer, NULL, 0, IPC_WAIT_FOREVER);
    if (received < (ssize_t)offsetof(struct answer, packet))
        return error_set(error, "cuda-worker-died", 0,
                         "NVIDIA's libraries crashed while they listed the GPUs");
    r = error_unpack(&answer->packet, (size_t)received - offsetof(struct answer, packet), error);
    if (r < 0)
        return r;
    cuda_visible_record(&answer->devices);
    *ret_devices = answer->devices;
    return 0;
}

static bool has_device_file(int directory, const struct cuda_gpu *gpu)
{
    char name[32];
    struct stat st;

    (void)snprintf(name, sizeof name, "nvidia%d", gpu->minor);
    return fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && S_ISCHR(st.st_mode);
}

/* Whether a list like "GPU-…,GPU-…" or "0,2" has a GPU. */
static bool is_in_list(const char *list, const struct cuda_gpu *gpu, size_t index)
{
    CLEANUP(free_ptr) char *copy = text_copy(list ? list : ""), *number = text_format("%zu", index);
    char *rest = copy, *item;

    while ((item = strsep(&rest, ",")) != NULL) {
        if (*item && (strcasecmp(item, gpu->uuid) == 0 || strcmp(item, number) == 0))
            return true;
    }
    return false;
}

/* Whether each entry of a list names a GPU that we see. Indexes are those of the machine, but
 * within a container the GPUs are counted anew. */
static bool names_only_known(const char *list, const struct cuda_devices *devices)
{
    size_t entries = 0, named = 0;

    for (const char *entry = list ? list : ""; *(entry += strspn(entry, ","));
         entry += strcspn(entry, ","))
        entries++;
    for (size_t i = 0; i < devices->count; i++)
        named += is_in_list(list, &devices->gpus[i], i);
    return named > 0 && named == entries;
}

/* Moves bit `from[i]` of a mask to bit `i`. */
static uint64_t reorder_bits(uint64_t mask, const size_t *from, size_t count)
{
    uint64_t result = 0;

    for (size_t i = 0; i < count; i++)
        result |= (mask >> from[i] & 1) << i;
    return result;
}

void cuda_devices_limit(struct cuda_devices *devices, int directory, const char *visible)
{
    CLEANUP(close_fd) int own = open("/dev", O_PATH | O_DIRECTORY | O_CLOEXEC);
    size_t from[CUDA_GPUS_MAX], count = 0, uses = 0;
    bool listed = names_only_known(visible, devices);

    for (size_t i = 0; i < devices->count; i++) {
        const struct cuda_gpu *gpu = &devices->gpus[i];

        if ((gpu->minor < 0 || !has_device_file(own, gpu) || has_device_file(directory, gpu)) &&
            (!listed || is_in_list(visible, gpu, i)))
            from[count++] = i;
    }
    for (size_t i = 0; i < count; i++) {
        devices->gpus[i] = devices->gpus[from[i]];
        /* The masks and the uses refer to GPUs by their indexes, which have changed. */
        devices->gpus[i].unreachable = reorder_bits(devices->gpus[i].unreachable, from, count);
        devices->gpus[i].nvlinks = reorder_bits(devices->gpus[i].nvlinks, from, count);
    }
    for (size_t i = 0; i < devices->use_count; i++) {
        for (size_t k = 0; k < count; k++) {
            if (from[k] != devices->uses[i].gpu)
                continue;
            devices->uses[uses] = devices->uses[i];
            devices->uses[uses++].gpu = (unsigned)k;
            break;
        }
    }
    devices->count = count;
    devices->use_count = uses;
}

/* Returns N of ".../nvidiaN", or -1. */
static int minor_of_link(const char *target)
{
    const char *name = strrchr(target, '/');
    int minor;

    if (!name || !text_starts_with(name, "/nvidia") || name[7] < '0' || name[7] > '9')
        return -1;
    return text_to_int(name + 7, &minor) == 0 ? minor : -1;
}

static int compare_ints(const void *a, const void *b)
{
    return (*(const int *)a > *(const int *)b) - (*(const int *)a < *(const int *)b);
}

int cuda_process_minors(const char *proc, pid_t pid, int *minors, size_t maximum)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%d/fd", proc, (int)pid);
    CLEANUP(close_directory) DIR *directory = opendir(path);
    struct dirent *entry;
    size_t count = 0;

    if (!directory)
        return -errno;
    while ((entry = readdir(directory)) != NULL) {
        char target[256];
        ssize_t length = readlinkat(dirfd(directory), entry->d_name, target, sizeof target - 1);
        bool known = false;
        int minor;

        if (length < 0)
            continue;
        target[length] = '\0';
        minor = minor_of_link(target);
        for (size_t i = 0; i < count; i++)
            known = known || minors[i] == minor;
        if (minor >= 0 && !known && count < maximum)
            minors[count++] = minor;
    }
    qsort(minors, count, sizeof *minors, compare_ints);
    return (int)count;
}
