/* SPDX-License-Identifier: Apache-2.0 */
/* Files that processes have open and that have a name. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file-kinds.h"
#include "base/basic/text.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/images.h"
#include "host/criu/images/message.h"

void criu_files_free(struct criu_file *files, size_t count)
{
    for (size_t i = 0; i < count; i++)
        free(files[i].name);
    free(files);
}

/* Returns false for files without an absolute name. */
static bool file_describe(const Criu__FileEntry *entry, struct criu_file *ret)
{
    const Criu__UnixSocket *socket = entry->unix_socket;

    if (entry->regular) {
        *ret = (struct criu_file){
            .name = text_copy(entry->regular->name),
            .written = (entry->regular->flags & O_ACCMODE) != O_RDONLY,
            .opened = !(entry->regular->flags & O_PATH),
            .read = !(entry->regular->flags & (O_PATH | O_WRONLY)),
            .has_build_id = entry->regular->n_build_id > 0,
            .appended = (entry->regular->flags & O_ACCMODE) != O_RDONLY &&
                        entry->regular->flags & O_APPEND && file_may_be_log(entry->regular->name),
            .updated = (entry->regular->flags & (O_ACCMODE | O_APPEND)) == O_RDWR,
            .output = image_file_is_output(entry->regular)};
    } else if (socket && socket->name.len > 0 && socket->name.data[0] != 0) {
        CLEANUP(free_ptr) char *name = strndup((const char *)socket->name.data, socket->name.len);

        *ret = (struct criu_file){
            .name = text_format("%s%s%s", socket->directory ? socket->directory : "",
                                socket->directory ? "/" : "", name ? name : ""),
            .socket = true};
    } else {
        return false;
    }
    if (ret->name[0] == '/')
        return true;
    free(ret->name);
    return false;
}

static int compare_file_names(const void *a, const void *b)
{
    return strcmp(((const struct criu_file *)a)->name, ((const struct criu_file *)b)->name);
}

const struct criu_file *criu_files_find(const struct criu_file *files, size_t count,
                                        const char *name)
{
    const struct criu_file wanted = {.name = (char *)(uintptr_t)name};

    return bsearch(&wanted, files, count, sizeof *files, compare_file_names);
}

/* Sorts the files by name and keeps one entry for each. It describes everything that any process
 * does with the file. */
static size_t merge_equal_names(struct criu_file *files, size_t count)
{
    size_t kept = 0;

    if (count > 0)
        qsort(files, count, sizeof *files, compare_file_names);
    for (size_t i = 0; i < count; i++) {
        if (kept > 0 && text_equal(files[kept - 1].name, files[i].name)) {
            files[kept - 1].written |= files[i].written;
            files[kept - 1].opened |= files[i].opened;
            files[kept - 1].read |= files[i].read;
            files[kept - 1].has_build_id |= files[i].has_build_id;
            files[kept - 1].socket &= files[i].socket;
            files[kept - 1].appended |= files[i].appended;
            files[kept - 1].updated |= files[i].updated;
            files[kept - 1].appended &= !files[kept - 1].updated;
            files[kept - 1].output &= files[i].output;
            free(files[i].name);
        } else {
            files[kept++] = files[i];
        }
    }
    return kept;
}

static int read_open_files(struct image *image, struct criu_file **files, size_t *count)
{
    CLEANUP(image_free_message) Criu__FileEntry *entry = NULL;
    struct criu_file file;
    int more;

    while ((more = image_next_file(image, &entry)) > 0) {
        if (!file_describe(entry, &file))
            continue;
        if (ARRAY_GROW(*files, *count) < 0) {
            free(file.name);
            return -ENOMEM;
        }
        (*files)[(*count)++] = file;
    }
    return more;
}

int criu_images_files(int directory, struct criu_file **ret_files, size_t *ret_count,
                      struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    struct criu_file *files = NULL;
    size_t count = 0;
    int r = image_open(directory, "files.img", MAGIC_FILES, &image, NULL);

    if (r == 0)
        r = read_open_files(&image, &files, &count);
    if (r < 0) {
        criu_files_free(files, count);
        return error_set(error, "criu-protocol", r, "Can't read files.img");
    }
    *ret_count = merge_equal_names(files, count);
    *ret_files = files;
    return 0;
}
