/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/outputs.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "host/criu/images/message.h"
#include "host/criu/images/open-descriptors.h"

/* CRIU's key of a file is its name without the first character. */
static const char output_name[] = ":stdout", errors_name[] = ":stderr";

struct output_list {
    int directory;
    const struct criu_output *outputs;
    size_t count;
};

const char *criu_output_key(int stream)
{
    return (stream == STDERR_FILENO ? errors_name : output_name) + 1;
}

bool criu_is_output_name(const char *name)
{
    return text_equal(name, output_name) || text_equal(name, errors_name);
}

static const struct criu_output *find_output(const struct output_list *list, uint32_t file)
{
    for (size_t i = 0; i < list->count; i++) {
        if (list->outputs[i].file == file)
            return &list->outputs[i];
    }
    return NULL;
}

static int append_output_entry(struct buffer *image, uint32_t id, int stream)
{
    Criu__FileOwner nobody = CRIU__FILE_OWNER__INIT;
    Criu__OutputFile file = CRIU__OUTPUT_FILE__INIT;
    Criu__OutputEntry entry = CRIU__OUTPUT_ENTRY__INIT;

    file.id = entry.id = id;
    file.flags = O_WRONLY;
    file.owner = &nobody;
    file.name = (char *)(uintptr_t)(stream == STDERR_FILENO ? errors_name : output_name);
    entry.type = FILE_KIND_REGULAR;
    entry.file = &file;
    return image_append_message(image, &entry.base);
}

static int replace_output_entries(const struct output_list *list, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(buffer_done) struct buffer out = BUFFER_INIT(IMAGE_MAXIMUM);
    CLEANUP(image_free_message) Criu__FileEntry *entry = NULL;
    int more = 0, r = image_open(list->directory, "files.img", MAGIC_FILES, &image, error);

    if (r < 0)
        return r;
    r = buffer_append(&out, image.data, image.at);
    for (size_t start = image.at; r == 0 && (more = image_next_file(&image, &entry)) > 0;
         start = image.at) {
        const struct criu_output *output = find_output(list, entry->id);

        if (output)
            r = append_output_entry(&out, entry->id, output->stream);
        else if (!entry->regular || !entry->regular->external) /* the name of a replaced FIFO */
            r = buffer_append(&out, image.data + start, image.at - start);
    }
    if (r < 0 || more < 0)
        return error_set(error, "criu-images", r < 0 ? r : more, "Can't decode files.img");
    return image_replace_files(list->directory, &out, error);
}

/* A descriptor refers to its file by the id and the kind. */
static int retype_output_descriptors(void *context, uint32_t process, struct error *error)
{
    const struct output_list *list = context;
    CLEANUP(image_free_message) Criu__KernelIds *ids = NULL;
    CLEANUP(image_free_message) Criu__Descriptor *entry = NULL;
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(buffer_done) struct buffer out = BUFFER_INIT(IMAGE_MAXIMUM);
    CLEANUP(free_ptr) char *name = NULL;
    int more = 0, r = image_read_ids(list->directory, process, &ids, error);

    if (r < 0)
        return r;
    name = text_format("fdinfo-%u.img", ids->files);
    if (faccessat(list->directory, name, F_OK, 0) < 0)
        return 0;
    r = image_open(list->directory, name, MAGIC_DESCRIPTORS, &image, error);
    if (r < 0)
        return r;
    r = buffer_append(&out, image.data, image.at);
    while (r == 0 &&
           (more = image_next_message(&image, &criu__descriptor__descriptor, &entry)) > 0) {
        if (find_output(list, entry->id))
            entry->type = FILE_KIND_REGULAR;
        r = image_append_message(&out, &entry->base);
    }
    if (r < 0 || more < 0)
        return error_set(error, "criu-images", r < 0 ? r : more, "Can't decode %s", name);
    return image_write_file(list->directory, name, out.data, out.length, error);
}

int criu_images_replace_outputs(int directory, const struct criu_output *outputs, size_t count,
                                struct error *error)
{
    struct output_list list = {directory, outputs, count};
    int r = replace_output_entries(&list, error);

    return r < 0 ? r : image_for_each_process(directory, retype_output_descriptors, &list, error);
}
