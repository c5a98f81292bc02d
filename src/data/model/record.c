/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/record.h"

#include <errno.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "data/model/fingerprint.h"
#include "data/model/lookup.h"

/* A node that has never read the model needs some hundredths of a second for either. */
enum { WHOLE_BYTES = 32 << 20, SAMPLES_OF_MODEL = 1024, SAMPLES_OF_FILE_MINIMUM = 8 };

enum { NAMED_MAXIMUM = 8 }; /* files in a message */

struct model_changes {
    struct buffer text;
    size_t count;
    struct similar_notes written; /* files that may have changed */
    struct similar_notes absent;  /* models of which the target has no weights or no file */
    bool has_files;               /* of any model */
};

/* One model of the snapshot, and what the target has at its path. */
struct model_pair {
    const struct model_comparison *request;
    json_t *saved; /* the entries by their names */
    struct model_listing now;
    struct model_changes *changes;
};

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

static int refuse_unreadable(const struct model_listing *listing, const struct listed_file *file,
                             int result, struct error *error)
{
    return error_set(error, "model-unreadable", result, "Can't read the model file %s/%s",
                     listing->folder, file->name);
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
            return refuse_unreadable(listing, file, r, error);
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

static void model_changes_done(struct model_changes *changes)
{
    buffer_done(&changes->text);
}

static void model_pair_done(struct model_pair *pair)
{
    json_decref(pair->saved);
    model_listing_done(&pair->now);
}

static void add_model_change(const struct model_pair *pair, const char *name, const char *change)
{
    struct model_changes *changes = pair->changes;

    if (changes->count++ < NAMED_MAXIMUM)
        (void)buffer_printf(&changes->text, "%s%s/%s %s", changes->count > 1 ? "; " : "",
                            pair->now.folder, name, change);
}

/* Returns the entry with which the contents of a file are compared here, or NULL. */
static const json_t *find_compared_entry(const struct model_pair *pair,
                                         const struct listed_file *file)
{
    const json_t *entry = json_object_get(pair->saved, file->name);
    const json_t *elsewhere = pair->request->compared_elsewhere;
    CLEANUP(free_ptr) char *path = model_listing_path(&pair->now, file);
    CLEANUP(free_ptr) char *real = model_real_path(pair->request->opener->root, file->fd);

    if (!fingerprint_exists(entry) || json_object_get(elsewhere, path) ||
        json_object_get(elsewhere, real))
        return NULL;
    return entry;
}

static int compare_model_contents(const struct model_pair *pair, struct error *error)
{
    const struct model_listing *now = &pair->now;
    const json_t *entries[LISTED_FILES_MAXIMUM];

    for (size_t i = 0; i < now->count; i++) {
        entries[i] = find_compared_entry(pair, &now->files[i]);
        fingerprint_read_ahead(entries[i], now->files[i].fd);
    }
    for (size_t i = 0; i < now->count; i++) {
        const struct listed_file *file = &now->files[i];
        int r = interrupt_check(error);

        if (r < 0)
            return r;
        if (json_is_true(json_object_get(json_object_get(pair->saved, file->name), "late"))) {
            add_model_change(pair, file->name, "is newer than the saved engine");
            continue;
        }
        if (!entries[i])
            continue;
        r = file->fd < 0 ? file->fd : fingerprint_matches(entries[i], file->fd);
        if (r < 0)
            return refuse_unreadable(now, file, r, error);
        if (r == 0)
            add_model_change(pair, file->name, "has other contents");
        else if (fingerprint_may_miss_write(entries[i], file->fd))
            similar_notes_add(&pair->changes->written,
                              "Only samples of %s/%s were compared, although it was written to "
                              "after the checkpoint",
                              now->folder, file->name);
    }
    return 0;
}

/* Returns an object whose keys are the forms of the saved weights. A value says whether the target
 * has that form, too. */
static json_t *list_saved_forms(const struct model_pair *pair)
{
    json_t *forms = json_object();

    for (void *at = json_object_iter(pair->saved); at;
         at = json_object_iter_next(pair->saved, at)) {
        CLEANUP(free_ptr)
        char *form = json_read_name(json_object_get(json_object_iter_value(at), "form"));

        if (form)
            (void)json_object_set_new_nocheck(forms, form, json_false());
    }
    for (size_t i = 0; i < pair->now.count; i++) {
        const char *form = pair->now.files[i].form;

        if (form && json_object_get(forms, form))
            (void)json_object_set_new_nocheck(forms, form, json_true());
    }
    return forms;
}

/* A download may leave out a form of the weights that the engine does not need. So files count as
 * added or removed only in forms that both sides have, unless there is no such form. */
static void compare_model_names(const struct model_pair *pair)
{
    json_auto_t *forms = list_saved_forms(pair), *absent = json_copy(pair->saved);
    const bool had_weights = json_object_size(forms) > 0;
    bool has_weights = false, shares_form = false;

    for (size_t i = 0; i < pair->now.count; i++) {
        const char *form = pair->now.files[i].form;

        has_weights |= form != NULL;
        shares_form |= form && json_is_true(json_object_get(forms, form));
    }
    if (pair->now.count == 0 || (had_weights && !has_weights)) {
        similar_notes_add(&pair->changes->absent,
                          "%s has no weights, so the copy keeps those of its source",
                          pair->now.folder);
        return;
    }
    for (size_t i = 0; i < pair->now.count; i++) {
        const struct listed_file *file = &pair->now.files[i];
        const bool counts =
            file->form ? had_weights && (!shares_form || json_object_get(forms, file->form))
                       : file->decisive;

        if (json_object_del(absent, file->name) < 0 && counts)
            add_model_change(pair, file->name, "is new");
    }
    for (void *at = json_object_iter(absent); at; at = json_object_iter_next(absent, at)) {
        const json_t *entry = json_object_iter_value(at);
        CLEANUP(free_ptr) char *form = json_read_name(json_object_get(entry, "form"));

        if (fingerprint_exists(entry) &&
            json_is_true(form ? json_object_get(forms, form) : json_object_get(entry, "decisive")))
            add_model_change(pair, json_object_iter_key(at), "is missing");
    }
}

static json_t *index_saved_files(const json_t *files)
{
    json_t *by_name = json_object();

    for (size_t i = 0; i < json_array_size(files); i++) {
        json_t *entry = json_array_get(files, i);
        CLEANUP(free_ptr) char *name = json_read_name(json_object_get(entry, "name"));

        if (name)
            (void)json_object_set_nocheck(by_name, name, entry);
    }
    return by_name;
}

static int compare_model_record(const json_t *record, const struct model_comparison *request,
                                struct model_changes *changes, struct error *error)
{
    CLEANUP(free_ptr) char *path = json_read_name(json_object_get(record, "path"));
    CLEANUP(free_ptr) char *revision = json_read_name(json_object_get(record, "revision"));
    CLEANUP(free_ptr) char *commit = json_read_name(json_object_get(record, "commit"));
    CLEANUP(model_pair_done) struct model_pair pair = {.request = request, .changes = changes};
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    int r;

    if (!path || path[0] != '/')
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest has an invalid " MODEL_RECORD_MEMBER);
    r = model_listing_read(&pair.now, request->opener, path, revision, &failure);
    if (r == -ENOENT) {
        similar_notes_add(&changes->absent, "%s is missing, but the copy still has it", path);
        return 0;
    }
    if (error_is(&failure, "model-path"))
        return error_set(error, "model-unreadable", 0, "%s", failure.message);
    if (r < 0) {
        error_move(error, &failure);
        return r;
    }
    changes->has_files |= pair.now.count > 0;
    pair.saved = index_saved_files(json_object_get(record, "files"));
    r = compare_model_contents(&pair, error);
    /* A commit has the same files everywhere, but a cache has only those that were asked for. */
    if (r == 0 && !(commit && text_equal(commit, pair.now.commit)))
        compare_model_names(&pair);
    return r;
}

int model_records_compare(const json_t *records, const struct model_comparison *request,
                          struct error *error)
{
    CLEANUP(model_changes_done) struct model_changes changes = {.text = BUFFER_INIT(1 << 20)};
    struct reporter *reporter;
    int r = 0;

    if (json_array_size(records) > MODEL_RECORDS_MAXIMUM)
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest has too many " MODEL_RECORD_MEMBER);
    for (size_t i = 0; r == 0 && i < json_array_size(records); i++)
        r = compare_model_record(json_array_get(records, i), request, &changes, error);
    reporter = r == 0 && changes.count == 0 ? request->reporter : NULL;
    similar_notes_report(&changes.written, reporter, "file-sampled");
    /* A target without any of the files is what a snapshot with its weights is for. */
    similar_notes_report(&changes.absent, changes.has_files ? reporter : NULL, "model-unchecked");
    if (r < 0 || changes.count == 0)
        return r;
    return error_set(error, "model-changed", 0,
                     "The model or its settings have changed since the checkpoint: %s%s",
                     changes.text.data ? changes.text.data : "",
                     changes.count > NAMED_MAXIMUM ? "; and more" : "");
}
