/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/aliases.h"

#include <stdlib.h>

#include "base/basic/text.h"
#include "host/criu/images/message.h"
#include "host/criu/images/remapped.h"

struct aliased_files {
    const json_t *aliases;
    struct unlinked_files unlinked;
};

static bool use_file_alias(Criu__FileEntry *entry, void *context)
{
    const struct aliased_files *files = context;
    Criu__RegularFile *file = entry->regular;
    const char *alias =
        file ? json_string_value(json_object_get(files->aliases, file->name)) : NULL;

    if (!alias || unlinked_files_contain(&files->unlinked, entry->id))
        return false;
    free(file->name);
    file->name = text_copy(alias);
    return true;
}

int criu_images_use_aliases(int directory, const json_t *aliases, struct error *error)
{
    struct aliased_files files = {.aliases = aliases};
    int r = unlinked_files_read(directory, &files.unlinked);

    r = r < 0 ? error_set(error, "criu-images", r, "Can't decode remap-fpath.img")
              : image_edit_files(directory, use_file_alias, &files, error);
    unlinked_files_done(&files.unlinked);
    return r;
}
