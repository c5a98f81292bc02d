/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/sizes.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/page.h"
#include "base/basic/text.h"
#include "base/proc/uuid-clock.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/message.h"
#include "host/criu/images/remapped.h"

struct resized_file {
    uint32_t id; /* in files.img */
    uint64_t size_before, size_now;
    char *name;
};

struct resized_files {
    const struct criu_sizes_request *request;
    struct unlinked_files unlinked; /* CRIU opens these by another name, or creates them again */
    struct resized_file *list;
    size_t count;
    char *other_type; /* name of the first file that is of another type now; NULL: none */
    bool changed;     /* files.img has to be replaced */
};

static void resized_files_done(struct resized_files *files)
{
    for (size_t i = 0; i < files->count; i++)
        free(files->list[i].name);
    free(files->list);
    free(files->other_type);
    unlinked_files_done(&files->unlinked);
}

/* Returns false if CRIU won't open this file by its name, if a later step of the restore creates
 * it, or if it is missing. */
static bool stat_present_file(const struct resized_files *files, const Criu__FileEntry *entry,
                              struct stat *ret)
{
    const struct criu_sizes_request *request = files->request;
    const Criu__RegularFile *file = entry->regular;
    CLEANUP(close_fd) int fd = -1;

    if (!file || file->external || file->name[0] != '/' ||
        (request->is_present && !request->is_present(file->name, request->context)) ||
        unlinked_files_contain(&files->unlinked, entry->id))
        return false;
    fd = file_open_in_root(request->root, file->name, O_PATH | O_CLOEXEC, 0);
    return fd >= 0 && fstat(fd, ret) == 0;
}

/* Whether the size of the file can be removed from its entry. */
static bool accepts_size(const struct criu_sizes_request *request, const Criu__RegularFile *file,
                         const struct stat *now)
{
    bool output = image_file_is_output(file);

    if (!file->has_size || !S_ISREG(now->st_mode))
        return false;
    if (file_is_uuid_clock(file->name))
        return true;
    /* Also at its old size: another copy may append to it before CRIU opens it. */
    if (json_object_get(request->logs, file->name) && (uint64_t)now->st_size >= file->size &&
        ((file->flags & O_ACCMODE) == O_RDONLY || file->flags & O_APPEND))
        return true;
    if (!request->any_size && !output)
        return false;
    return (uint64_t)now->st_size != file->size ? request->any_size || request->append_output
                                                : output && request->append_output;
}

/* A process that has a file open may use it whatever its permissions are now. */
static bool has_other_permissions(const Criu__RegularFile *file, const struct stat *now)
{
    return file->has_mode && file->mode != now->st_mode &&
           (file->mode & S_IFMT) == (now->st_mode & S_IFMT);
}

/* Copies an entry of files.img to `out`, without what has changed and is accepted. */
static int copy_file_entry(struct resized_files *files, Criu__FileEntry *entry,
                           const uint8_t *message, size_t length, struct buffer *out)
{
    Criu__RegularFile *file = entry->regular;
    bool resized, permissions;
    struct stat now;

    if (!stat_present_file(files, entry, &now))
        return image_append(out, message, length);
    /* CRIU would wait for ever when it opens a FIFO in place of a file. */
    if (file->has_mode && S_ISREG(file->mode) && !S_ISREG(now.st_mode) && !files->other_type &&
        !text_starts_with(file->name, "/proc/"))
        files->other_type = text_copy(file->name);
    resized = accepts_size(files->request, file, &now);
    permissions = has_other_permissions(file, &now);
    if (!resized && !permissions)
        return image_append(out, message, length);
    files->changed = true;
    /* CRIU compares the mode and the size with the file only if the entry has them. */
    if (permissions)
        file->has_mode = false;
    if (!resized)
        return image_append_message(out, &entry->base);
    if (ARRAY_GROW(files->list, files->count) < 0)
        return -ENOMEM;
    files->list[files->count++] = (struct resized_file){.id = entry->id,
                                                        .size_before = file->size,
                                                        .size_now = (uint64_t)now.st_size,
                                                        .name = text_copy(file->name)};
    /* With O_APPEND, a second copy can write to the same file, as to a log. */
    if (image_file_is_output(file))
        file->flags |= O_APPEND;
    file->has_size = false;
    return image_append_message(out, &entry->base);
}

/* Finds the changed files, and writes files.img to `out` without what is accepted. */
static int read_sizes(struct resized_files *files, struct buffer *out, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    int more = 0, r = image_open(files->request->images, "files.img", MAGIC_FILES, &image, error);
    const uint8_t *message;
    size_t length;

    if (r < 0)
        return r;
    r = unlinked_files_read(files->request->images, &files->unlinked);
    if (r < 0)
        return error_set(error, "criu-images", r, "Can't read remap-fpath.img");
    r = buffer_append(out, image.data, image.at);
    while (r == 0 && (more = image_next(&image, &message, &length)) > 0) {
        Criu__FileEntry *entry = criu__file_entry__unpack(NULL, length, message);

        r = entry ? copy_file_entry(files, entry, message, length, out) : -EBADMSG;
        image_free_message(&entry);
    }
    r = r < 0 ? r : more;
    return r < 0 ? error_set(error, "criu-images", r, "Can't decode files.img") : 0;
}

static uint64_t end_of_last_page(uint64_t size)
{
    return (size + PAGE - 1) / PAGE * PAGE;
}

static bool lost_mapped_pages(const struct resized_file *file, const Criu__Mapping *mapping)
{
    uint64_t before = end_of_last_page(file->size_before), now = end_of_last_page(file->size_now);
    uint64_t end = mapping->offset + (mapping->end - mapping->start);

    /* Pages beyond the end of a file can be mapped, but an access to them raises SIGBUS. So only
     * pages that the file had at the checkpoint can be lost. */
    return mapping->offset < before && now < (end < before ? end : before);
}

static int check_mapping(const struct resized_files *files, const Criu__Mapping *mapping,
                         struct error *error)
{
    const struct resized_file *file = NULL;

    if (!(mapping->status & (MAPPING_FILE_PRIVATE | MAPPING_FILE_SHARED)))
        return 0;
    for (size_t i = 0; i < files->count && !file; i++)
        file = files->list[i].id == mapping->shared ? &files->list[i] : NULL;
    if (!file)
        return 0;
    if (mapping->protection & PROT_EXEC)
        return error_set(error, "file-changed", 0,
                         "%s has a different size, and the processes run code from it", file->name);
    if (lost_mapped_pages(file, mapping))
        return error_set(error, "file-changed", 0,
                         "%s has become shorter, and the processes have the lost part mapped",
                         file->name);
    return 0;
}

static int check_process_mappings(void *context, uint32_t process, struct error *error)
{
    const struct resized_files *files = context;
    CLEANUP(image_free_message) Criu__Memory *memory = NULL;
    int r = image_read_memory(files->request->images, process, &memory, error);

    for (size_t i = 0; r == 0 && i < memory->n_mappings; i++)
        r = check_mapping(files, memory->mappings[i], error);
    return r;
}

int criu_images_accept_sizes(const struct criu_sizes_request *request, struct error *error)
{
    CLEANUP(resized_files_done) struct resized_files files = {.request = request};
    CLEANUP(buffer_done) struct buffer out = BUFFER_INIT(IMAGE_MAXIMUM);
    int r = read_sizes(&files, &out, error);

    if (r == 0 && files.other_type)
        return error_set(error, "file-changed", 0, "%s is no longer a regular file",
                         files.other_type);
    if (r < 0 || !files.changed)
        return r;
    r = image_for_each_process(request->images, check_process_mappings, &files, error);
    return r < 0 ? r : image_replace_files(request->images, &out, error);
}
