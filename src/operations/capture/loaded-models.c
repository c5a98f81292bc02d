/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/loaded-models.h"

#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/model/lookup.h"
#include "data/model/record.h"
#include "host/compare/compare.h"
#include "operations/capture/model-age.h"
#include "operations/capture/model-choice.h"
#include "operations/capture/steps.h"

#include <fcntl.h>

void capture_note_unchecked_model(struct capture *capture, const char *reason)
{
    similar_notes_add(&capture->models.unchecked, "A restore won't notice a newer model: %s",
                      reason);
}

/* Whether the record has a file of this form of weights, or with NULL of any. */
static bool is_form_read(const struct model_listing *listing, const enum read_history *history,
                         const char *form)
{
    for (size_t i = 0; i < listing->count; i++)
        if (history[i] != HISTORY_UNKNOWN && listing->files[i].form &&
            (!form || text_equal(form, listing->files[i].form)))
            return true;
    return false;
}

/* A model of which the record has no weights may be on a mount that is not watched, or a link may
 * have led the engine to another one. A rank of a pipeline reads only some files of its form. */
static bool is_file_unread(const struct model_listing *listing, const enum read_history *history,
                           size_t i)
{
    const char *form = listing->files[i].form;

    return history[i] == HISTORY_UNKNOWN && is_form_read(listing, history, NULL) &&
           !(form && is_form_read(listing, history, form));
}

/* For a file that the record says nothing about. `start`: NULL if it may have any age. */
static enum model_file_origin guess_file_origin(struct capture_models *models, int root,
                                                const char *path, const char *real,
                                                const struct engine_start *start)
{
    if (!start || !(path_is_newer_than(root, path, start->usec) ||
                    path_is_newer_than(root, real, start->usec)))
        return MODEL_FILE_GIVEN;
    similar_notes_add(start->is_sure ? &models->late : &models->unchecked,
                      "%s is newer than the engine, which may have an earlier version%s", path,
                      start->is_sure ? ", so a restore that finds it is refused" : "");
    return start->is_sure ? MODEL_FILE_LATE : MODEL_FILE_GIVEN;
}

static void find_file_origins(struct capture *capture, int root,
                              const struct model_listing *listing, const struct engine_start *start,
                              enum model_file_origin *ret_origins)
{
    enum read_history history[LISTED_FILES_MAXIMUM];

    for (size_t i = 0; i < listing->count; i++)
        history[i] = capture_reads_find(&capture->reads, root, listing->files[i].fd);
    for (size_t i = 0; i < listing->count; i++) {
        const struct listed_file *file = &listing->files[i];
        CLEANUP(free_ptr) char *path = model_listing_path(listing, file);
        CLEANUP(free_ptr) char *real = model_real_path(root, file->fd);

        ret_origins[i] = MODEL_FILE_GIVEN;
        if (file->fd < 0)
            continue;
        if (!real || capture_model_file_is_own(capture, real, file->fd) ||
            is_file_unread(listing, history, i)) {
            ret_origins[i] = MODEL_FILE_EXEMPT;
        } else if (history[i] == HISTORY_CHANGED) {
            ret_origins[i] = MODEL_FILE_LATE;
            similar_notes_add(
                &capture->models.late,
                "%s has changed since the engine read it, so a restore that finds it is refused",
                path);
        } else if (history[i] != HISTORY_READ) {
            ret_origins[i] = guess_file_origin(&capture->models, root, path, real, start);
        }
    }
}

/* The record of a model replaces its files in the list of read files. It also follows the branch of
 * a Hugging Face cache, whose commit may change without changing the model. */
static void exempt_recorded_files(struct capture *capture, int root,
                                  const struct model_listing *listing)
{
    CLEANUP(free_ptr) char *path = text_format("%s/refs", listing->path);
    CLEANUP(close_fd)
    int branches = listing->commit ? file_open_in_root(root, path, O_PATH, 0) : -1;

    capture_reads_exempt(&capture->reads, root, branches);
    capture_reads_exempt_listing(&capture->reads, root, listing->path);
    for (size_t i = 0; i < listing->count; i++)
        capture_reads_exempt(&capture->reads, root, listing->files[i].fd);
}

/* Returns a new array. A stamp has to be older than the fingerprint that it stands for. */
static json_t *list_model_stamps(const struct model_listing *listing)
{
    json_t *stamps = json_array();

    for (size_t i = 0; i < listing->count; i++) {
        CLEANUP(free_ptr) char *path = model_listing_path(listing, &listing->files[i]);
        json_t *stamp = file_describe_stamp(listing->files[i].fd, path);

        (void)json_array_append_new(stamps, stamp ? stamp : json_null());
    }
    return stamps;
}

static void record_listing(struct capture *capture, int root, const struct model_listing *listing,
                           const char *revision, const struct engine_start *start)
{
    enum model_file_origin origins[LISTED_FILES_MAXIMUM];
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    struct capture_models *models = &capture->models;
    json_auto_t *stamps = list_model_stamps(listing);
    json_t *record = NULL;

    if (json_array_size(models->records) == MODEL_RECORDS_MAXIMUM) {
        capture_note_unchecked_model(capture, "the engine has too many adapters");
        return;
    }
    find_file_origins(capture, root, listing, start, origins);
    if (model_record_new(listing, origins, revision, &record, &failure) < 0)
        capture_note_unchecked_model(capture, failure.message);
    if (!record)
        return;
    for (size_t i = 0; i < listing->count; i++)
        if (json_is_string(json_array_get(stamps, i)))
            (void)json_object_set(json_array_get(json_object_get(record, "files"), i), "stamp",
                                  json_array_get(stamps, i));
    exempt_recorded_files(capture, root, listing);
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
