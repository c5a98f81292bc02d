/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/renewed.h"

#include <sys/stat.h>

#include "host/criu/images/message.h"

static bool accept_any_size(Criu__FileEntry *entry, void *context)
{
    const char *const *prefix = *(const char *const **)context;

    while (entry->regular && *prefix && !text_starts_with(entry->regular->name, *prefix))
        prefix++;
    if (!entry->regular || !*prefix)
        return false;
    entry->regular->has_size = entry->regular->has_mode = false;
    return true;
}

int criu_images_accept_renewed(int directory, const char *const *prefixes, struct error *error)
{
    return image_edit_files(directory, accept_any_size, &prefixes, error);
}

static bool expect_file_mode(Criu__FileEntry *entry, void *context)
{
    const struct criu_file_mode *known = *(const struct criu_file_mode **)context;
    Criu__RegularFile *file = entry->regular;

    while (file && known->name && !text_equal(file->name, known->name))
        known++;
    if (!file || !known->name || file->mode == (S_IFREG | known->mode))
        return false;
    file->mode = S_IFREG | known->mode;
    return true;
}

int criu_images_expect_modes(int directory, const struct criu_file_mode *modes, struct error *error)
{
    return image_edit_files(directory, expect_file_mode, &modes, error);
}
