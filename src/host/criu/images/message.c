/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/message.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/page.h"

enum { HEAD_BYTES = 16 << 10 };

static bool take_number(struct image *image, uint32_t *ret)
{
    if (image->length - image->at < sizeof *ret)
        return false;
    memcpy(ret, image->data + image->at, sizeof *ret);
    image->at += sizeof *ret;
    return true;
}

static bool take_magic(struct image *image, enum image_magic magic)
{
    uint32_t number;

    /* CRIU also reads images in an older format, which lack the first number. The same bytes would
     * then mean something else. */
    if (magic != MAGIC_INVENTORY && (!take_number(image, &number) || number != MAGIC_COMMON))
        return false;
    return take_number(image, &number) && number == (uint32_t)magic;
}

static int check_image(struct image image, int r, const char *name, enum image_magic magic,
                       struct image *ret, struct error *error)
{
    if (r == 0 && !take_magic(&image, magic))
        r = -EBADMSG;
    if (r < 0) {
        image_done(&image);
        return error_set(error, "criu-images", r, "Can't read %s", name);
    }
    *ret = image;
    return 0;
}

int image_open(int directory, const char *name, enum image_magic magic, struct image *ret,
               struct error *error)
{
    struct image image = IMAGE_INIT;
    int r = file_read_regular(directory, name, IMAGE_MAXIMUM, &image.data, &image.length);

    return check_image(image, r, name, magic, ret, error);
}

int image_open_head(int directory, const char *name, enum image_magic magic, struct image *ret,
                    struct error *error)
{
    struct image image = {.data = allocate(HEAD_BYTES)};
    /* Without O_NONBLOCK, a FIFO in place of the image would block this call. */
    CLEANUP(close_fd)
    int fd = openat(directory, name, O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK);
    ssize_t length = fd < 0 ? -1 : pread(fd, image.data, HEAD_BYTES, 0);
    int r = length < 0 ? -errno : 0;

    image.length = length < 0 ? 0 : (size_t)length;
    return check_image(image, r, name, magic, ret, error);
}

void image_done(struct image *image)
{
    free(image->data);
    *image = IMAGE_INIT;
}

int image_next(struct image *image, const uint8_t **ret_message, size_t *ret_length)
{
    uint32_t length;

    if (image->at == image->length)
        return 0;
    if (!take_number(image, &length) || length > image->length - image->at)
        return -EBADMSG;
    *ret_message = (const uint8_t *)image->data + image->at;
    *ret_length = length;
    image->at += length;
    return 1;
}

const uint8_t *image_first(struct image *image, size_t *ret_length)
{
    const uint8_t *message = NULL;

    return image_next(image, &message, ret_length) > 0 ? message : NULL;
}

void image_free_file(Criu__FileEntry **file)
{
    if (*file)
        criu__file_entry__free_unpacked(*file, NULL);
    *file = NULL;
}

int image_next_file(struct image *image, Criu__FileEntry **file)
{
    const uint8_t *message;
    size_t length;
    int more = image_next(image, &message, &length);

    image_free_file(file);
    if (more <= 0)
        return more;
    *file = criu__file_entry__unpack(NULL, length, message);
    return *file ? 1 : -EBADMSG;
}

void image_free_process(Criu__ProcessEntry **process)
{
    if (*process)
        criu__process_entry__free_unpacked(*process, NULL);
    *process = NULL;
}

int image_next_process(struct image *image, Criu__ProcessEntry **process)
{
    const uint8_t *message;
    size_t length;
    int more = image_next(image, &message, &length);

    image_free_process(process);
    if (more <= 0)
        return more;
    *process = criu__process_entry__unpack(NULL, length, message);
    return *process ? 1 : -EBADMSG;
}

/* Reads an image with one message of this type, which the caller frees. */
static void *read_only_message(int directory, const char *name, enum image_magic magic,
                               const ProtobufCMessageDescriptor *type, int *ret_result,
                               struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    const uint8_t *data;
    void *message = NULL;
    size_t length;

    *ret_result = image_open(directory, name, magic, &image, error);
    if (*ret_result < 0)
        return NULL;
    data = image_first(&image, &length);
    if (data)
        message = protobuf_c_message_unpack(type, NULL, length, data);
    if (!message)
        *ret_result = error_set(error, "criu-images", EBADMSG, "Can't decode %s", name);
    return message;
}

int image_read_memory(int directory, const char *name, Criu__Memory **ret_memory,
                      struct error *error)
{
    int r;

    *ret_memory =
        read_only_message(directory, name, MAGIC_MEMORY, &criu__memory__descriptor, &r, error);
    return r;
}

int image_write_memory(int directory, const char *name, const Criu__Memory *memory,
                       struct error *error)
{
    CLEANUP(free_ptr) uint8_t *data = allocate(criu__memory__get_packed_size(memory));
    int r = image_write(directory, name, MAGIC_MEMORY, data, criu__memory__pack(memory, data));

    return r < 0
               ? error_set(error, r == -ENOSPC ? "disk-full" : "system", r, "Can't change %s", name)
               : 0;
}

bool image_mapping_is_plain(const Criu__Mapping *mapping)
{
    return (mapping->status & ~(uint32_t)(MAPPING_REGULAR | MAPPING_OF_HEAP)) ==
           MAPPING_PRIVATE_ANONYMOUS;
}

int image_read_pages(int directory, uint32_t process, struct page_runs *runs, uint32_t *ret_file,
                     struct error *error)
{
    CLEANUP(free_ptr) char *name = text_format("pagemap-%u.img", process);
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    Criu__PageList *list;
    const uint8_t *message;
    uint32_t file;
    size_t length;
    int more, r = image_open(directory, name, MAGIC_PAGES, &image, error);

    if (r < 0)
        return r;
    message = image_first(&image, &length);
    list = message ? criu__page_list__unpack(NULL, length, message) : NULL;
    if (!list)
        return error_set(error, "criu-images", EBADMSG, "Can't decode %s", name);
    file = list->pages_id;
    criu__page_list__free_unpacked(list, NULL);
    while ((more = image_next(&image, &message, &length)) > 0) {
        Criu__PageRun *run;

        if (ARRAY_GROW(runs->runs, runs->count) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of memory");
        run = criu__page_run__unpack(NULL, length, message);
        if (!run)
            return error_set(error, "criu-images", EBADMSG, "Can't decode %s", name);
        runs->runs[runs->count++] = (struct page_run){
            run->address, run->address + (run->has_count ? run->count : run->old_count) * PAGE};
        criu__page_run__free_unpacked(run, NULL);
    }
    if (more < 0)
        return error_set(error, "criu-images", more, "Can't decode %s", name);
    if (ret_file)
        *ret_file = file;
    return 0;
}

int image_for_each_process(int directory,
                           int (*step)(void *context, uint32_t process, struct error *error),
                           void *context, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(image_free_process) Criu__ProcessEntry *process = NULL;
    int r = image_open(directory, "pstree.img", MAGIC_TREE, &image, error), more;

    while (r == 0 && (more = image_next_process(&image, &process)) != 0) {
        CLEANUP(free_ptr) char *name = more > 0 ? text_format("mm-%u.img", process->pid) : NULL;

        if (more < 0)
            return error_set(error, "criu-images", EBADMSG, "Can't decode pstree.img");
        if (faccessat(directory, name, F_OK, 0) == 0)
            r = step(context, process->pid, error);
    }
    return r;
}

int image_read_core(int directory, uint32_t thread, Criu__Core **ret_core, struct error *error)
{
    CLEANUP(free_ptr) char *name = text_format("core-%u.img", thread);
    int r;

    *ret_core = read_only_message(directory, name, MAGIC_CORE, &criu__core__descriptor, &r, error);
    return r;
}

void image_free_core(Criu__Core **core)
{
    if (*core)
        criu__core__free_unpacked(*core, NULL);
    *core = NULL;
}

int image_read_ids(int directory, uint32_t process, Criu__KernelIds **ret_ids, struct error *error)
{
    CLEANUP(free_ptr) char *name = text_format("ids-%u.img", process);
    int r;

    *ret_ids =
        read_only_message(directory, name, MAGIC_IDS, &criu__kernel_ids__descriptor, &r, error);
    return r;
}

void image_free_ids(Criu__KernelIds **ids)
{
    if (*ids)
        criu__kernel_ids__free_unpacked(*ids, NULL);
    *ids = NULL;
}

int image_read_inventory(int directory, Criu__Inventory **ret_inventory, struct error *error)
{
    int r;

    *ret_inventory = read_only_message(directory, "inventory.img", MAGIC_INVENTORY,
                                       &criu__inventory__descriptor, &r, error);
    return r;
}

void image_free_inventory(Criu__Inventory **inventory)
{
    if (*inventory)
        criu__inventory__free_unpacked(*inventory, NULL);
    *inventory = NULL;
}

int image_append(struct buffer *image, const void *message, size_t length)
{
    const uint32_t number = (uint32_t)length;
    int r = buffer_append(image, &number, sizeof number);

    return r < 0 ? r : buffer_append(image, message, length);
}

bool image_file_is_output(const Criu__RegularFile *file)
{
    return (file->flags & (O_ACCMODE | O_APPEND | O_PATH)) == O_WRONLY && file->has_size &&
           file->has_position && file->position == file->size;
}

int image_append_file(struct buffer *image, const Criu__FileEntry *file)
{
    CLEANUP(free_ptr) uint8_t *message = allocate(criu__file_entry__get_packed_size(file) + 1);

    return image_append(image, message, criu__file_entry__pack(file, message));
}

int image_replace_files(int directory, const struct buffer *image, struct error *error)
{
    int r = file_write_atomic(directory, "files.img", image->data, image->length);

    return r < 0 ? error_set(error, r == -ENOSPC ? "disk-full" : "system", r,
                             "Can't change files.img")
                 : 0;
}

int image_edit_files(int directory, bool (*edit)(Criu__FileEntry *entry, void *context),
                     void *context, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(buffer_done) struct buffer out = BUFFER_INIT(IMAGE_MAXIMUM);
    CLEANUP(image_free_file) Criu__FileEntry *entry = NULL;
    size_t copied = 0;
    int more = 0, r = image_open(directory, "files.img", MAGIC_FILES, &image, error);

    if (r < 0)
        return r;
    for (size_t start = image.at; r == 0 && (more = image_next_file(&image, &entry)) > 0;
         start = image.at) {
        if (!edit(entry, context))
            continue;
        r = buffer_append(&out, image.data + copied, start - copied);
        if (r == 0)
            r = image_append_file(&out, entry);
        copied = image.at;
    }
    if (r == 0 && copied > 0)
        r = buffer_append(&out, image.data + copied, image.length - copied);
    if (r < 0 || more < 0)
        return error_set(error, "criu-images", r < 0 ? r : more, "Can't decode files.img");
    return copied > 0 ? image_replace_files(directory, &out, error) : 0;
}

int image_write(int directory, const char *name, enum image_magic magic, const void *message,
                size_t length)
{
    const uint32_t before[] = {MAGIC_COMMON, (uint32_t)magic, (uint32_t)length};
    CLEANUP(close_fd)
    int fd = openat(directory, name, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC | O_NOFOLLOW, 0600);
    int r = fd < 0 ? -errno : file_write_all(fd, before, sizeof before);

    return r < 0 ? r : file_write_all(fd, message, length);
}

int image_write_core(int directory, uint32_t thread, const Criu__Core *core, struct error *error)
{
    CLEANUP(free_ptr) char *name = text_format("core-%u.img", thread);
    CLEANUP(free_ptr) uint8_t *data = allocate(criu__core__get_packed_size(core));
    int r = image_write(directory, name, MAGIC_CORE, data, criu__core__pack(core, data));

    return r < 0
               ? error_set(error, r == -ENOSPC ? "disk-full" : "system", r, "Can't write %s", name)
               : 0;
}
