/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/storage-files.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/format/manifest.h"

#define FOLDER "device"

/* Of VAULT_OBJECTS objects, none like the one before it: a row has up to 27 characters. */
enum { OBJECTS_BYTES_MAXIMUM = 1 << 20 };

static int write_failed(int number, struct error *error)
{
    return error_set(error, copy_write_code(number < 0 ? -number : number, "snapshot-write"),
                     number, "Can't write device memory");
}

/* --- the worker: out --- */

int stored_writer_open(int directory, pid_t inner, struct stored_writer *ret_writer,
                       struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format(FOLDER "/%d", (int)inner);
    CLEANUP(free_ptr) char *list = text_format("%s.json", path);
    CLEANUP(stored_writer_done) struct stored_writer writer = {.directory = -1};
    int r = mkdirat(directory, FOLDER, 0700) < 0 && errno != EEXIST ? -errno : 0;

    if (r == 0)
        r = directory_remove_all(directory, path);
    if (r == 0 && unlinkat(directory, list, 0) < 0 && errno != ENOENT)
        r = -errno;
    if (r == 0 && mkdirat(directory, path, 0700) < 0)
        r = -errno;
    if (r == 0)
        r = writer.directory = file_open_beneath(directory, path, O_RDONLY | O_DIRECTORY, 0);
    if (r < 0)
        return write_failed(r, error);
    r = bulk_writer_new(writer.directory, &writer.bulk, error);
    if (r < 0)
        return r;
    *ret_writer = (struct stored_writer){.directory = steal_fd(&writer.directory),
                                         .bulk = STEAL_PTR(writer.bulk)};
    return 0;
}

int stored_writer_finish(struct stored_writer *writer, int directory, pid_t inner,
                         const struct device_objects *objects, struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format(FOLDER "/%d.json", (int)inner);
    json_t *json = device_objects_to_json(objects);
    CLEANUP(free_ptr) char *text = json_dumps(json, JSON_COMPACT);
    int r = bulk_writer_finish(writer->bulk, error);

    json_decref(json);
    if (r < 0)
        return r;
    r = text ? file_write_atomic(directory, path, text, strlen(text)) : -ENOMEM;
    return r < 0 ? write_failed(r, error) : 0;
}

void stored_writer_done(struct stored_writer *writer)
{
    bulk_writer_free(writer->bulk);
    writer->bulk = NULL;
    close_fd(&writer->directory);
}

/* --- the worker: in --- */

static int read_objects(int directory, pid_t inner, struct device_objects *ret_objects,
                        struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format(FOLDER "/%d.json", (int)inner);
    CLEANUP(close_fd) int fd = file_open_beneath(directory, path, O_RDONLY | O_NONBLOCK, 0);
    CLEANUP(free_ptr) char *text = allocate(OBJECTS_BYTES_MAXIMUM);
    json_t *json;
    ssize_t n;
    int r;

    if (fd == -ENOENT)
        return -ENOENT;
    n = fd < 0 ? fd : read(fd, text, OBJECTS_BYTES_MAXIMUM);
    if (n < 0)
        return error_set(error, "snapshot-read", fd < 0 ? fd : errno, "Can't read '%s'", path);
    json = json_loadb(text, (size_t)n, 0, NULL);
    *ret_objects = (struct device_objects){.bytes = 0};
    /* A process may have a context but no memory. */
    r = json_array_size(json_object_get(json, "gpus")) == 0 && json_object_get(json, "objects")
            ? 0
            : device_objects_from_json(json, ret_objects, error);
    json_decref(json);
    return r;
}

int stored_open(int directory, pid_t inner, struct bulk **ret_bulk,
                struct device_objects *ret_objects, struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format(FOLDER "/%d", (int)inner);
    CLEANUP(device_objects_done) struct device_objects objects = {.bytes = 0};
    CLEANUP(close_fd) int own = -1;
    int r = read_objects(directory, inner, &objects, error);

    if (r < 0)
        return r;
    own = file_open_beneath(directory, path, O_RDONLY | O_DIRECTORY, 0);
    /* After stored_adopt(), the extents of the process are in the bulk data of the snapshot. */
    r = bulk_open_directory(own >= 0 ? own : directory, ret_bulk, error);
    if (r < 0)
        return r;
    *ret_objects = objects;
    objects = (struct device_objects){.bytes = 0};
    return 0;
}

/* --- the owner of the snapshot --- */

static int adopt_shards(int own, unsigned count, struct bulk_writer *bulk, uint32_t *ret_numbers,
                        struct error *error)
{
    for (unsigned i = 0; i < count; i++) {
        CLEANUP(free_ptr) char *path = text_format(BULK_DIRECTORY "/%u", i);
        int r = bulk_writer_adopt(bulk, own, path, error);

        if (r < 0)
            return r;
        ret_numbers[i] = (uint32_t)r;
    }
    return 0;
}

static int adopt_process(int directory, const char *name, struct bulk_writer *bulk,
                         struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format(FOLDER "/%s", name);
    CLEANUP(close_fd) int own = file_open_beneath(directory, path, O_RDONLY | O_DIRECTORY, 0);
    CLEANUP(free_bulk) struct bulk *stored = NULL;
    uint32_t numbers[MANIFEST_SHARDS_MAXIMUM];
    int r = own < 0 ? error_set(error, "snapshot-read", own, "Can't open '%s'", path)
                    : bulk_open_directory(own, &stored, error);

    if (r == 0)
        r = adopt_shards(own, (unsigned)stored->index.shards.count, bulk, numbers, error);
    for (size_t i = 0; r == 0 && i < stored->index.count; i++) {
        struct extent extent = stored->index.extents[i];

        if (extent.form != EXTENT_ZERO)
            extent.shard = numbers[extent.shard];
        r = bulk_writer_add(bulk, &extent, error);
    }
    if (r == 0)
        r = directory_remove_all(directory, path);
    return r < 0 && error && !error->code ? write_failed(r, error) : r;
}

static int next_process(DIR *folder, const char **ret_name)
{
    const struct dirent *entry;
    int pid;

    while ((entry = readdir(folder)) != NULL) {
        if (text_to_int(entry->d_name, &pid) == 0) {
            *ret_name = entry->d_name;
            return 1;
        }
    }
    return 0;
}

int stored_adopt(int directory, size_t count, struct bulk_writer *bulk, struct error *error)
{
    int fd = file_open_beneath(directory, FOLDER, O_RDONLY | O_DIRECTORY, 0);
    DIR *folder = fd < 0 ? NULL : fdopendir(fd);
    size_t adopted = 0;
    const char *name;
    int r = 0;

    while (r == 0 && folder && next_process(folder, &name)) {
        r = adopt_process(directory, name, bulk, error);
        adopted++;
    }
    if (folder)
        (void)closedir(folder);
    if (r < 0)
        return r;
    if (adopted != count)
        return error_set(error, "snapshot-extents", ENODATA,
                         "Device memory of %zu processes was saved, not of %zu", adopted, count);
    return bulk_writer_finish(bulk, error);
}
