/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/loaded-models.h"

#include "base/basic/json-build.h"
#include "data/model/lookup.h"
#include "data/model/record.h"
#include "operations/capture/model-age.h"
#include "operations/capture/model-choice.h"
#include "operations/capture/steps.h"

void capture_note_unchecked_model(struct capture *capture, const char *reason)
{
    similar_notes_add(&capture->models.unchecked, "A restore won't notice a newer model: %s",
                      reason);
}

/* `start`: NULL if a file may have any age. */
static enum model_file_origin find_file_origin(const struct capture *capture, int root,
                                               const struct model_listing *listing,
                                               const struct listed_file *file,
                                               const struct engine_start *start)
{
    CLEANUP(free_ptr) char *path = model_listing_path(listing, file);
    CLEANUP(free_ptr) char *real = model_real_path(root, file->fd);

    if (file->fd < 0)
        return MODEL_FILE_GIVEN;
    if (!real || capture_model_file_is_own(capture, real, file->fd))
        return MODEL_FILE_OWN;
    if (start && (path_is_newer_than(root, path, start->usec) ||
                  path_is_newer_than(root, real, start->usec)))
        return MODEL_FILE_LATE;
    return MODEL_FILE_GIVEN;
}

static void record_listing(struct capture *capture, int root, const struct model_listing *listing,
                           const char *revision, const struct engine_start *start)
{
    enum model_file_origin origins[LISTED_FILES_MAXIMUM];
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    struct capture_models *models = &capture->models;
    json_t *record = NULL;

    if (json_array_size(models->records) == MODEL_RECORDS_MAXIMUM) {
        capture_note_unchecked_model(capture, "the engine has too many adapters");
        return;
    }
    for (size_t i = 0; i < listing->count; i++) {
        origins[i] = find_file_origin(capture, root, listing, &listing->files[i], start);
        if (!start || origins[i] != MODEL_FILE_LATE)
            continue;
        similar_notes_add(start->is_sure ? &models->late : &models->unchecked,
                          "%s/%s is newer than the engine, which may have an earlier version%s",
                          listing->folder, listing->files[i].name,
                          start->is_sure ? ", so a restore that finds it is refused" : "");
        if (!start->is_sure)
            origins[i] = MODEL_FILE_GIVEN;
    }
    if (model_record_new(listing, origins, revision, &record, &failure) < 0)
        capture_note_unchecked_model(capture, failure.message);
    if (!record)
        return;
    models->records = models->records ? models->records : json_array();
    (void)json_array_append_once(models->records, record);
}

void capture_record_engine_model(struct capture *capture, const struct file_opener *opener,
                                 const struct model_listing *listing, const char *revision)
{
    const struct engine_start start = engine_start_of(&capture->source.tree);

    /* An engine downloads into a Hugging Face cache by itself, but into no other folder. */
    record_listing(capture, opener->root, listing, revision, listing->commit ? NULL : &start);
}

void capture_record_named_model(struct capture *capture, const struct file_opener *opener,
                                const char *path)
{
    CLEANUP(model_listing_done) struct model_listing listing = {0};
    CLEANUP(error_done) struct error failure = ERROR_INIT;

    if (model_listing_read(&listing, opener, path, NULL, &failure) < 0)
        capture_note_unchecked_model(capture, failure.message);
    else
        record_listing(capture, opener->root, &listing, NULL, NULL);
}
