/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/record.h"

#include <errno.h>
#include <sys/param.h>

#include "base/basic/json-build.h"
#include "data/model/fingerprint.h"

/* A node that has never read the model needs some hundredths of a second for either. */
enum { WHOLE_BYTES = 32 << 20, SAMPLES_OF_MODEL = 1024, SAMPLES_OF_FILE_MINIMUM = 8 };

static int describe_listed_file(json_t *entry, const struct listed_file *file,
                                enum model_file_origin origin, struct fingerprint_budget *budget)
{
    if (file->form)
        (void)json_object_set_new(entry, "form", json_build_name(file->form));
    if (file->decisive)
        (void)json_object_set_new(entry, "decisive", json_true());
    /* The engine has not read a file that it may not open. */
    if (origin == MODEL_FILE_EXEMPT || file->fd == -EACCES)
        return 0;
    if (origin == MODEL_FILE_LATE)
        (void)json_object_set_new(entry, "late", json_true());
    return file->fd < 0 ? file->fd : fingerprint_take(entry, file->fd, file->form != NULL, budget);
}

int model_record_new(const struct model_listing *listing, const enum model_file_origin *origins,
                     const char *revision, json_t **ret_record, struct error *error)
{
    struct fingerprint_budget budget = {.whole_bytes = WHOLE_BYTES};
    json_auto_t *files = json_array();
    size_t weights = 0;
    bool compares = false;

    for (size_t i = 0; i < listing->count; i++)
        weights += listing->files[i].form != NULL;
    budget.samples = MAX(SAMPLES_OF_MODEL / MAX(weights, 1), SAMPLES_OF_FILE_MINIMUM);
    for (size_t i = 0; i < listing->count; i++) {
        const struct listed_file *file = &listing->files[i];
        json_auto_t *entry = json_build("{so}", "name", json_build_name(file->name));
        int r = describe_listed_file(entry, file, origins[i], &budget);

        if (r < 0)
            return error_set(error, "model-unreadable", r, "Can't read the model file %s/%s",
                             listing->folder, file->name);
        compares |= fingerprint_exists(entry);
        (void)json_array_append(files, entry);
    }
    *ret_record =
        compares
            ? json_build("{so so* so* sO}", "path", json_build_name(listing->path), "revision",
                         revision ? json_build_name(revision) : NULL, "commit",
                         listing->commit ? json_build_name(listing->commit) : NULL, "files", files)
            : NULL;
    return 0;
}
