/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/objects.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/gpu/driver/gpu.h"

enum { GRANULE = 2 << 20 };

/* More than any machine has. With this limit sums don't overflow. */
#define BYTES_MAXIMUM (UINT64_C(1) << 50)

static bool object_is_valid(const struct vault_object *object, const struct vault_header *header)
{
    return object->size > 0 && object->size % GRANULE == 0 && object->size <= BYTES_MAXIMUM &&
           object->gpu < header->gpu_count;
}

static bool objects_add(struct device_objects *objects, const struct vault_object *object)
{
    if (!object_is_valid(object, &objects->header) || objects->header.count == VAULT_OBJECTS ||
        objects->bytes > BYTES_MAXIMUM - object->size)
        return false;
    objects->list[objects->header.count++] = *object;
    objects->bytes += object->size;
    return true;
}

/* Reads one group, and closes its descriptors before the next one is opened: a process may have
 * more objects than this one may have descriptors. */
static int look_at_group(int group, struct device_objects *objects, device_object_visit *visit,
                         void *context, struct error *error)
{
    struct vault_object described[VAULT_GROUP];
    int fds[VAULT_GROUP];
    int count = vault_group_look(group, fds, described), r = count < 0 ? count : 0;

    for (int i = 0; i < count; i++) {
        if (r == 0 && !objects_add(objects, &described[i]))
            r = -EBADMSG;
        if (r == 0 && visit)
            r = visit(context, objects, objects->header.count - 1, &fds[i], error);
        close_fd(&fds[i]);
    }
    return r;
}

/* The process that has made the vault is not trusted, so its description is checked. */
int device_objects_look(int vault, device_object_visit *visit, void *context,
                        struct device_objects *ret_objects, struct error *error)
{
    CLEANUP(device_objects_done) struct device_objects objects = {.bytes = 0};
    CLEANUP(error_done) struct error own = ERROR_INIT;
    int groups[VAULT_GROUPS], group_count, r;

    objects.list = allocate(VAULT_OBJECTS * sizeof *objects.list);
    group_count = vault_look(vault, groups, &objects.header);
    r = group_count < 0 ? group_count : 0;
    if (r == 0 && objects.header.gpu_count > VAULT_GPUS)
        r = -EBADMSG;
    objects.header.count = 0;
    for (int i = 0; i < group_count; i++) {
        if (r == 0)
            r = look_at_group(groups[i], &objects, visit, context, &own);
        close_fd(&groups[i]);
    }
    if (r < 0 && !own.code)
        return error_set(error, "gpu-memory-failed", r,
                         "Device memory was handed over incompletely");
    if (r < 0) {
        error_move(error, &own);
        return r;
    }
    *ret_objects = objects;
    objects.list = NULL;
    return 0;
}

/* Lists pairs of GPUs of which the first can access memory of the second: [[GPU, GPU], …]. */
static json_t *access_to_json(const struct device_objects *objects)
{
    uint32_t readers[VAULT_GPUS] = {0}; /* for each GPU, those that access its memory */
    json_t *pairs = json_array();

    for (size_t i = 0; i < objects->header.count; i++)
        readers[objects->list[i].gpu] |= (objects->list[i].flags & ~VAULT_IMPORTED) / VAULT_ACCESS;
    for (uint32_t gpu = 0; gpu < objects->header.gpu_count; gpu++) {
        for (uint32_t reader = 0; reader < objects->header.gpu_count; reader++) {
            if (reader < VAULT_ACCESS_GPUS && (readers[gpu] >> reader & 1))
                (void)json_array_append_new(pairs, json_build("[i, i]", (int)reader, (int)gpu));
        }
    }
    return pairs;
}

json_t *device_objects_to_json(const struct device_objects *objects)
{
    json_t *gpus = json_array(), *list = json_array();

    for (size_t i = 0; i < objects->header.gpu_count; i++) {
        char text[CUDA_UUID_TEXT_SIZE];

        cuda_uuid_format(&objects->header.gpus[i], text);
        (void)json_array_append_new(gpus, json_string(text));
    }
    for (size_t i = 0, equal; i < objects->header.count; i += equal) {
        const struct vault_object *object = &objects->list[i];

        equal = 1;
        while (i + equal < objects->header.count && object->gpu == objects->list[i + equal].gpu &&
               object->size == objects->list[i + equal].size)
            equal++;
        (void)json_array_append_new(list, json_build("[i, I, I]", (int)object->gpu,
                                                     (json_int_t)object->size, (json_int_t)equal));
    }
    return json_build("{s:o, s:o, s:o}", "gpus", gpus, "objects", list, "access",
                      access_to_json(objects));
}

static int read_gpus(const json_t *json, struct vault_header *header, struct error *error)
{
    size_t count = json_array_size(json);

    for (size_t i = 0; i < count && i < VAULT_GPUS; i++) {
        const char *text = json_string_value(json_array_get(json, i));
        int r = cuda_uuid_parse(text ? text : "", &header->gpus[i], error);

        if (r < 0)
            return r;
        header->gpu_count++;
    }
    return 0;
}

static bool read_same(const json_t *json, struct device_objects *objects)
{
    size_t count = json_array_size(json);

    objects->same = allocate((count + 1) * sizeof *objects->same);
    for (size_t i = 0; i < count; i++) {
        int object, process, of_object;

        if (json_unpack((json_t *)(uintptr_t)json_array_get(json, i), "[i, i, i]", &object,
                        &process, &of_object) < 0 ||
            object < 0 || (uint32_t)object >= objects->header.count || of_object < 0)
            return false;
        objects->same[objects->same_count++] =
            (struct device_same){(uint32_t)object, process, (uint32_t)of_object};
    }
    return true;
}

int device_objects_from_json(const json_t *json, struct device_objects *ret_objects,
                             struct error *error)
{
    CLEANUP(device_objects_done) struct device_objects objects = {.bytes = 0};
    const json_t *list = json_object_get(json, "objects");
    int r = read_gpus(json_object_get(json, "gpus"), &objects.header, error);
    bool valid = json_array_size(list) > 0;

    objects.list = allocate(VAULT_OBJECTS * sizeof *objects.list);
    for (size_t i = 0; r == 0 && valid && i < json_array_size(list); i++) {
        json_int_t size, repeat;
        int gpu;

        valid = json_unpack(json_array_get(list, i), "[i, I, I]", &gpu, &size, &repeat) == 0 &&
                gpu >= 0 && gpu < VAULT_GPUS && size > 0 && repeat > 0;
        for (json_int_t k = 0; valid && k < repeat; k++)
            valid = objects_add(
                &objects, &(struct vault_object){.size = (uint64_t)size, .gpu = (uint8_t)gpu});
    }
    valid = valid && read_same(json_object_get(json, "same"), &objects);
    if (r < 0 || !valid) {
        error_done(error);
        return error_set(error, "snapshot-manifest", EINVAL,
                         "The manifest describes device memory that no process can have had");
    }
    *ret_objects = objects;
    objects.list = NULL;
    objects.same = NULL;
    return 0;
}

void device_objects_done(struct device_objects *objects)
{
    free(objects->list);
    free(objects->same);
    objects->list = NULL;
    objects->same = NULL;
}
