/* SPDX-License-Identifier: Apache-2.0 */
#include "host/compare/models.h"

#include <errno.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/model/fingerprint.h"
#include "data/model/record.h"
#include "host/compare/compare.h"

enum { MESSAGE_BYTES = 1024, SAMPLED_BYTES = 512 }; /* further files are only counted */

struct model_changes {
    json_t *refused, *sampled;   /* for file_table_collect() */
    struct similar_notes absent; /* models of which the target has no weights or no file */
    bool has_files;              /* of any model */
};

/* One model of the snapshot, and what the target has at its path. */
struct model_pair {
    const struct model_comparison *request;
    json_t *saved; /* the entries by their names */
    struct model_listing now;
    struct file_table table;
    struct model_changes *changes;
};

static void model_changes_done(struct model_changes *changes)
{
    json_decref(changes->refused);
    json_decref(changes->sampled);
}

static void model_pair_done(struct model_pair *pair)
{
    file_table_done(&pair->table);
    json_decref(pair->saved);
    model_listing_done(&pair->now);
}

static int add_model_row(struct model_pair *pair, const char *name, const int *fd,
                         enum file_expectation expects, struct error *error)
{
    return file_table_add(&pair->table,
                          (struct file_row){.path = text_format("%s/%s", pair->now.folder, name),
                                            .fd = fd,
                                            .saved = json_object_get(pair->saved, name),
                                            .origin = FILE_IS_OF_MODEL,
                                            .expects = expects,
                                            .if_missing = EFFECT_REFUSE,
                                            .if_doubtful = EFFECT_NOTE_SAMPLED,
                                            .if_changed = EFFECT_REFUSE},
                          error);
}

static bool is_compared_elsewhere(const struct model_pair *pair, const struct listed_file *file)
{
    const json_t *elsewhere = pair->request->compared_elsewhere;
    CLEANUP(free_ptr) char *path = model_listing_path(&pair->now, file);
    CLEANUP(free_ptr) char *real = model_real_path(pair->request->opener->root, file->fd);

    return json_object_get(elsewhere, path) || json_object_get(elsewhere, real);
}

static int add_content_rows(struct model_pair *pair, struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < pair->now.count; i++) {
        const struct listed_file *file = &pair->now.files[i];
        const json_t *entry = json_object_get(pair->saved, file->name);

        if (json_is_true(json_object_get(entry, "late"))) {
            r = add_model_row(pair, file->name, &file->fd, EXPECT_UNKNOWN, error);
        } else if (fingerprint_exists(entry) && !is_compared_elsewhere(pair, file)) {
            CLEANUP(free_ptr) char *path = model_listing_path(&pair->now, file);
            json_auto_t *stamp = file_describe_stamp(file->fd, path);

            if (json_equal(stamp, json_object_get(entry, "stamp")))
                continue;
            fingerprint_read_ahead(entry, file->fd);
            r = add_model_row(pair, file->name, &file->fd, EXPECT_FINGERPRINT, error);
        }
    }
    return r;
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
static int add_name_rows(struct model_pair *pair, struct error *error)
{
    static const int missing = -ENOENT;
    json_auto_t *forms = list_saved_forms(pair), *absent = json_copy(pair->saved);
    const bool had_weights = json_object_size(forms) > 0;
    bool has_weights = false, shares_form = false;
    int r = 0;

    for (size_t i = 0; i < pair->now.count; i++) {
        const char *form = pair->now.files[i].form;

        has_weights |= form != NULL;
        shares_form |= form && json_is_true(json_object_get(forms, form));
    }
    if (pair->now.count == 0 || (had_weights && !has_weights)) {
        similar_notes_add(&pair->changes->absent,
                          "%s has no weights, so the copy keeps those of its source",
                          pair->now.folder);
        return 0;
    }
    for (size_t i = 0; r == 0 && i < pair->now.count; i++) {
        const struct listed_file *file = &pair->now.files[i];
        const bool counts =
            file->form ? had_weights && (!shares_form || json_object_get(forms, file->form))
                       : file->decisive;

        if (json_object_del(absent, file->name) < 0 && counts)
            r = add_model_row(pair, file->name, &file->fd, EXPECT_ABSENCE, error);
    }
    for (void *at = json_object_iter(absent); r == 0 && at;
         at = json_object_iter_next(absent, at)) {
        const json_t *entry = json_object_iter_value(at);
        CLEANUP(free_ptr) char *form = json_read_name(json_object_get(entry, "form"));

        if (fingerprint_exists(entry) &&
            json_is_true(form ? json_object_get(forms, form) : json_object_get(entry, "decisive")))
            r = add_model_row(pair, json_object_iter_key(at), &missing, EXPECT_FILE, error);
    }
    return r;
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

static int collect_model_changes(const struct model_pair *pair, struct error *error)
{
    for (size_t i = 0; i < pair->table.count; i++) {
        const struct file_row *row = &pair->table.rows[i];

        if (row->difference == DIFFERENCE_UNREADABLE)
            return error_set(error, "model-unreadable", 0, "The model file %s",
                             json_string_value(json_object_get(row->findings, row->path)));
    }
    file_table_collect(&pair->table, EFFECT_REFUSE, pair->changes->refused);
    file_table_collect(&pair->table, EFFECT_NOTE_SAMPLED, pair->changes->sampled);
    return 0;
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
    r = add_content_rows(&pair, error);
    /* A commit has the same files everywhere, but a cache has only those that were asked for. */
    if (r == 0 && !(commit && text_equal(commit, pair.now.commit)))
        r = add_name_rows(&pair, error);
    if (r == 0)
        r = file_table_compare(&pair.table, error);
    return r < 0 ? r : collect_model_changes(&pair, error);
}

int model_records_compare(const json_t *records, const struct model_comparison *request,
                          struct error *error)
{
    CLEANUP(model_changes_done)
    struct model_changes changes = {.refused = json_object(), .sampled = json_object()};
    CLEANUP(free_ptr) char *refused = NULL, *sampled = NULL;
    struct reporter *reporter;
    int r = 0;

    if (json_array_size(records) > MODEL_RECORDS_MAXIMUM)
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "The manifest has too many " MODEL_RECORD_MEMBER);
    for (size_t i = 0; r == 0 && i < json_array_size(records); i++)
        r = compare_model_record(json_array_get(records, i), request, &changes, error);
    refused = file_findings_join(changes.refused, MESSAGE_BYTES);
    sampled = file_findings_join(changes.sampled, SAMPLED_BYTES);
    reporter = r == 0 && !refused ? request->reporter : NULL;
    if (sampled)
        reporter_notef(reporter, "%s [file-sampled]", sampled);
    /* A target without any of the files is what a snapshot with its weights is for. */
    similar_notes_report(&changes.absent, changes.has_files ? reporter : NULL, "model-unchecked");
    if (r < 0 || !refused)
        return r;
    return error_set(error, "model-changed", 0,
                     "The model or its settings have changed since the checkpoint: %s", refused);
}
