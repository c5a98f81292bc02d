/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/record.h"

#include <errno.h>
#include <sys/param.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "data/model/fingerprint.h"
#include "data/model/hub.h"

/* A node that has never read the model needs some hundredths of a second for these bytes, or for
 * the samples of files that are named by their checksum. Other files have a sample for each tensor,
 * as long as a manifest has room for them. */
enum { WHOLE_BYTES = 32 << 20, SAMPLES_OF_BLOBS = 1024, SAMPLES_OF_MODEL = 1 << 18 };
enum { SAMPLES_OF_FILE_MINIMUM = 8 };

struct model_budget {
    struct fingerprint_budget first, whole;
    size_t weights; /* the number of such files */
};

static int take_model_fingerprint(json_t *entry, const struct listed_file *file,
                                  struct model_budget *budget)
{
    CLEANUP(free_ptr) char *blob = hub_blob_name(file->fd);
    int r;

    budget->first.samples =
        MAX((blob ? SAMPLES_OF_BLOBS : SAMPLES_OF_MODEL) / MAX(budget->weights, 1),
            SAMPLES_OF_FILE_MINIMUM);
    r = fingerprint_take(entry, file->fd, file->form != NULL, &budget->first);
    if (r == 0 && fingerprint_needs_whole(entry))
        fingerprint_add_whole(entry, file->fd, &budget->whole);
    return r;
}

static int describe_listed_file(json_t *entry, const struct listed_file *file,
                                enum model_file_origin origin, struct model_budget *budget)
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
    return file->fd < 0 ? file->fd : take_model_fingerprint(entry, file, budget);
}

int model_record_new(const struct model_listing *listing, const enum model_file_origin *origins,
                     const char *revision, json_t **ret_record, struct error *error)
{
    struct model_budget budget = {{.whole_bytes = WHOLE_BYTES}, fingerprint_budget_for_whole(), 0};
    json_auto_t *files = json_array();
    bool compares = false;

    for (size_t i = 0; i < listing->count; i++)
        budget.weights += listing->files[i].form != NULL;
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
