/* SPDX-License-Identifier: Apache-2.0 */
/* Device memory as a workload hands it over: the data is the description in the vault, then those
 * of its objects in groups of five. What is accepted can be described in a manifest and read again.
 * The data is also such a description in a manifest, and a device map. */
#include <fcntl.h>
#include <jansson.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "fuzz.h"
#include "host/gpu/driver/device-map.h"
#include "host/gpu/memory/objects.h"

enum { GROUP = 5, GROUPS_MAXIMUM = 8 };

/* Sends a message that any process could send, and returns the other end of the socket. */
static int packet_send(const int *fds, size_t count, const void *data, size_t length)
{
    union {
        struct cmsghdr header;
        char space[CMSG_SPACE(GROUPS_MAXIMUM * sizeof(int))];
    } control = {0};
    struct iovec part = {(void *)(uintptr_t)data, length};
    struct msghdr message = {.msg_iov = &part,
                             .msg_iovlen = 1,
                             .msg_control = control.space,
                             .msg_controllen = CMSG_SPACE(count * sizeof(int))};
    int ends[2];

    must(socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, ends) == 0);
    control.header = (struct cmsghdr){.cmsg_len = CMSG_LEN(count * sizeof(int)),
                                      .cmsg_level = SOL_SOCKET,
                                      .cmsg_type = SCM_RIGHTS};
    memcpy(CMSG_DATA(&control.header), fds, count * sizeof(int));
    must(sendmsg(ends[0], &message, MSG_NOSIGNAL) == (ssize_t)length);
    (void)close(ends[0]);
    return ends[1];
}

static int make_vault(const uint8_t *data, size_t size)
{
    const size_t head = sizeof(struct vault_header), group = GROUP * sizeof(struct vault_object);
    size_t count = 0, first = size < head ? size : head;
    int groups[GROUPS_MAXIMUM], objects[GROUP], vault;
    CLEANUP(close_fd) int memory = open("/dev/null", O_RDWR | O_CLOEXEC);

    must(memory >= 0);
    for (size_t i = 0; i < GROUP; i++)
        objects[i] = memory;
    for (size_t at = first; count < GROUPS_MAXIMUM && (count == 0 || at < size); at += group) {
        size_t length = size - at < group ? size - at : group;
        size_t whole = length / sizeof(struct vault_object);

        groups[count++] = packet_send(objects, whole ? whole : 1, data + at, length);
    }
    vault = packet_send(groups, count, data, first);
    while (count > 0)
        (void)close(groups[--count]);
    return vault;
}

static void check_objects(const struct device_objects *objects)
{
    json_t *json = device_objects_to_json(objects);
    struct device_objects again = {.bytes = 0};
    uint64_t bytes = 0;

    must(objects->header.count <= VAULT_OBJECTS && objects->header.gpu_count <= VAULT_GPUS);
    for (uint32_t i = 0; i < objects->header.count; i++) {
        must(objects->list[i].gpu < objects->header.gpu_count);
        bytes += objects->list[i].size;
    }
    must(bytes == objects->bytes);
    must(device_objects_from_json(json, &again, NULL) == 0);
    must(again.bytes == bytes && again.header.count == objects->header.count);
    device_objects_done(&again);
    json_decref(json);
}

static int count_object(void *count, const struct device_objects *objects, uint32_t index, int *fd,
                        struct error *error)
{
    (void)error;
    must(index == (*(uint32_t *)count)++ && index + 1 == objects->header.count && *fd >= 0);
    return 0;
}

static void read_vault(const uint8_t *data, size_t size)
{
    CLEANUP(close_fd) int vault = make_vault(data, size);
    struct device_objects objects = {.bytes = 0};
    struct error error = ERROR_INIT;
    uint32_t count = 0;

    if (device_objects_look(vault, count_object, &count, &objects, &error) < 0) {
        must(error_is(&error, "gpu-memory-failed"));
        error_done(&error);
        return;
    }
    check_objects(&objects);
    must(count == objects.header.count);
    device_objects_done(&objects);
}

static void read_manifest(const uint8_t *data, size_t size)
{
    json_t *json = json_loadb((const char *)data, size, 0, NULL);
    struct device_objects objects = {.bytes = 0};
    struct error error = ERROR_INIT;

    if (json && device_objects_from_json(json, &objects, &error) == 0) {
        check_objects(&objects);
        device_objects_done(&objects);
    } else {
        must(!json || error_is(&error, "snapshot-manifest"));
    }
    error_done(&error);
    json_decref(json);
}

static void read_map(const uint8_t *data, size_t size)
{
    struct cuda_device_map map = CUDA_DEVICE_MAP_INIT, again = CUDA_DEVICE_MAP_INIT;
    char *text = fuzz_text(data, size), *written;

    if (cuda_device_map_parse(text, &map, NULL) == 0) {
        written = cuda_device_map_format(&map);
        must(cuda_device_map_parse(written, &again, NULL) == 0 && again.count == map.count);
        free(written);
        cuda_device_map_done(&again);
        cuda_device_map_done(&map);
    }
    free(text);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0)
        return 0;
    read_vault(data, size);
    read_manifest(data, size);
    read_map(data, size);
    return 0;
}
