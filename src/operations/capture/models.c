/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/models.h"

#include <fcntl.h>
#include <string.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/format/manifest.h"
#include "data/model/lookup.h"
#include "data/model/refer.h"
#include "data/store/tree.h"
#include "host/engine/model-paths.h"
#include "operations/capture/access.h"
#include "operations/capture/loaded-models.h"
#include "operations/capture/model-choice.h"
#include "operations/capture/model-speed.h"
#include "operations/capture/steps.h"

/* A note reports that less than this part of the tensors was found. A folder may have the same
 * model in two forms. */
enum { EXPECTED_PART = 4 };

/* Returns `path` as an absolute one for this process, or NULL if it has ended. */
static char *absolute_for_process(pid_t pid, int root, const char *path)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/%d/cwd", (int)pid), *directory = NULL;
    CLEANUP(close_fd) int fd = -1;

    if (path[0] == '/')
        return text_copy(path);
    fd = open(link, O_PATH | O_DIRECTORY | O_CLOEXEC);
    directory = fd < 0 ? NULL : model_real_path(root, fd);
    return directory ? text_format("%s/%s", text_equal(directory, "/") ? "" : directory, path)
                     : NULL;
}

/* Outside a container, a relative path is the caller's, like all others of a command line. A shell
 * leaves the "~" of --model=~/PATH as it is. */
static char *absolute_named_path(const struct capture_source *source, int root, const char *path)
{
    const char *home = source->container ? NULL : getenv("HOME");

    if (home && home[0] == '/' && text_starts_with(path, "~/"))
        return text_format("%s%s", home, path + 1);
    return absolute_for_process(source->container ? capture_source_main(source)->pid : getpid(),
                                root, path);
}

static int open_named_models(struct capture *capture, const struct file_opener *opener,
                             bool records, struct error *error)
{
    int r = 0;

    for (const char *const *path = capture->request->models; r == 0 && *path; path++) {
        CLEANUP(free_ptr)
        char *absolute = absolute_named_path(&capture->source, opener->root, *path);

        if (!absolute || !**path)
            return error_set(error, "model-path", EINVAL, "Name the model '%s' by an absolute path",
                             *path);
        r = model_set_add_path(&capture->models.set, opener, absolute, NULL, error);
        if (r == 0 && records)
            capture_record_named_model(capture, opener, absolute);
    }
    return r;
}

/* A script may have changed its directory before it started the engine. -ENOENT: not there. */
static int list_candidate(const struct process_tree *tree, const struct file_opener *opener,
                          const char *path, const char *revision, struct model_listing *listing,
                          struct error *error)
{
    CLEANUP(free_ptr) char *tried = NULL;
    int r = -ENOENT;

    for (size_t i = tree->count; r == -ENOENT && i > 0; i--) {
        CLEANUP(free_ptr)
        char *absolute = absolute_for_process(tree->processes[i - 1].pid, opener->root, path);

        if (!absolute || text_equal(absolute, tried))
            continue;
        model_listing_done(listing);
        r = model_listing_read(listing, opener, absolute, revision, error);
        if (r == -ENAMETOOLONG || (r == 0 && listing->count == 0))
            r = -ENOENT;
        free(tried);
        tried = STEAL_PTR(absolute);
    }
    return r;
}

/* Lists the first of `paths` that has files. -ENOENT: none has. */
static int list_candidates(const struct capture *capture, const struct file_opener *opener,
                           const json_t *paths, const char *revision, struct model_listing *listing,
                           struct error *error)
{
    int r = -ENOENT;

    for (size_t i = 0; r == -ENOENT && i < json_array_size(paths); i++)
        r = list_candidate(&capture->source.tree, opener,
                           json_string_value(json_array_get(paths, i)), revision, listing, error);
    return r;
}

/* A file that can't be searched, such as a pointer of Git LFS, does not cost the others. */
static void open_listed_weights(struct capture_models *models, struct model_listing *listing)
{
    for (size_t i = 0; i < listing->count; i++) {
        struct listed_file *file = &listing->files[i];
        CLEANUP(error_done) struct error failure = ERROR_INIT;
        CLEANUP(free_ptr) char *path = model_listing_path(listing, file);

        if (file->fd >= 0 && (file->form || text_equal(path, listing->path)) &&
            model_set_add_file(&models->set, path, steal_fd(&file->fd), &failure) < 0 &&
            !models->unused)
            models->unused = text_copy(failure.message);
    }
    if (models->set.count == 0 && !models->unused)
        models->unused =
            text_format("%s has no tensors in safetensors or GGUF files", listing->path);
}

/* Adds the files with tensors that the engine has read below `path`. A profile can't always tell
 * which those are, as for one quantization of many, or for a model that a script names. */
static void open_read_weights(struct capture *capture, const struct file_opener *opener,
                              const char *path, struct model_set *set)
{
    CLEANUP(close_fd) int folder = file_open_in_root(opener->root, path, O_PATH, 0);
    CLEANUP(free_ptr) char *real = folder < 0 ? NULL : model_real_path(opener->root, folder);
    json_auto_t *paths = real ? capture_reads_list_large(&capture->reads, real) : NULL;

    for (size_t i = 0; i < json_array_size(paths) && i < MANIFEST_MODELS_MAXIMUM; i++) {
        const char *file = json_string_value(json_array_get(paths, i));
        int fd = -1;

        if (files_open_as(opener, &file, 1, &fd, NULL) == 0 && fd >= 0)
            (void)model_set_add_file(set, file, fd, NULL);
    }
}

static bool has_read_weights(const struct capture *capture, int root,
                             const struct model_listing *listing)
{
    for (size_t i = 0; i < listing->count; i++)
        if (listing->files[i].form &&
            capture_reads_find(&capture->reads, root, listing->files[i].fd) != HISTORY_UNKNOWN)
            return true;
    return false;
}

/* Returns why the model was not found, or NULL. */
static char *open_engine_model(struct capture *capture, const struct file_opener *opener,
                               const json_t *model, bool refers)
{
    CLEANUP(model_listing_done) struct model_listing listing = {0};
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    struct model_set read = {0};
    const char *name = json_string_value(json_object_get(model, "name"));
    const char *revision = json_string_value(json_object_get(model, "revision"));
    int r = list_candidates(capture, opener, json_object_get(model, "paths"), revision, &listing,
                            &failure);

    if (r < 0 || !has_read_weights(capture, opener->root, &listing))
        open_read_weights(capture, opener, r < 0 ? "/" : listing.path, &read);
    if (read.count > 0) { /* the list of read files has them, so a restore compares them */
        if (refers)
            capture->models.set = read;
        else
            model_set_done(&read);
        return NULL;
    }
    /* A URL may contain a password, so it is never shown. */
    if (r < 0 && (!name || strstr(name, "://")))
        return text_copy("the command line of the engine names no model file");
    if (r < 0)
        return r == -ENOENT ? text_format("found no files of the model %.200s", name)
                            : text_copy(failure.message);
    capture_record_engine_model(capture, opener, &listing, revision);
    if (refers)
        open_listed_weights(&capture->models, &listing);
    return NULL;
}

/* `files`: from profile_model_files(). */
static void record_engine_files(struct capture *capture, const struct file_opener *opener,
                                const json_t *files)
{
    for (size_t i = 0; i < json_array_size(files); i++) {
        CLEANUP(model_listing_done) struct model_listing listing = {0};
        CLEANUP(error_done) struct error failure = ERROR_INIT;
        int r =
            list_candidates(capture, opener, json_array_get(files, i), NULL, &listing, &failure);

        if (r == 0)
            capture_record_engine_model(capture, opener, &listing, NULL);
        else if (r != -ENOENT)
            capture_note_unchecked_model(capture, failure.message);
    }
}

/* Sets what profile_model_paths() and profile_model_files() return, if a profile applies. */
static void find_engine_models(const struct capture *capture, json_t **ret_model,
                               json_t **ret_files)
{
    const struct hooks_options *options = &capture->request->hooks;
    json_auto_t *profile = NULL;
    struct hook_target target;

    /* The hooks have reported an invalid profile. */
    if (capture->before_hooks || !hooks_are_chosen(options) ||
        hooks_find_profile(options, capture->source.root, &target, &profile, NULL) < 0 || !profile)
        return;
    *ret_model = profile_model_paths(profile, &target);
    *ret_files = profile_model_files(profile, &target);
}

int capture_models_open(struct capture *capture, struct error *error)
{
    CLEANUP(workload_access_done) struct workload_access access = WORKLOAD_ACCESS_INIT;
    const bool named = capture->request->models && capture->request->models[0];
    const bool refers = !named && !capture->request->skip_engine_model;
    json_auto_t *model = NULL, *files = NULL;
    CLEANUP(free_ptr) char *problem = NULL;
    int r;

    if (capture->before_hooks && !named)
        return 0;
    find_engine_models(capture, &model, &files);
    r = workload_access_read(capture_source_main(&capture->source)->pid, &access,
                             named ? error : NULL);
    if (r == 0 && (r = capture_reads_take(capture, &access.opener, error)) < 0)
        return r;
    if (!named && !model && json_array_size(files) == 0)
        return 0;
    if (r < 0)
        problem = text_copy("can't read the root directory of the workload");
    else if (model)
        problem = open_engine_model(capture, &access.opener, model, refers);
    /* A name may stand for more than the engine has loaded, so the profile's knowledge is better.
     */
    if (r == 0 && named)
        r = open_named_models(capture, &access.opener,
                              !capture->before_hooks && (!model || problem), error);
    if (problem && refers)
        capture->models.unused = text_format("%s, so a restore won't notice a newer one", problem);
    else if (problem && !named)
        capture_note_unchecked_model(capture, problem);
    if (r == 0) {
        record_engine_files(capture, &access.opener, files);
        capture->models.are_named = named;
        capture_models_choose(capture, access.opener.root, named);
    }
    similar_notes_report(&capture->models.unchecked, capture->request->reporter, "model-unchecked");
    similar_notes_report(&capture->models.late, capture->request->reporter, "model-changed");
    return named ? r : 0;
}

static void note_few_weights(const struct capture *capture, const struct found_weights *weights)
{
    const struct model_set *set = &capture->models.set;
    const uint64_t all = model_set_tensor_bytes(set);
    CLEANUP(free_ptr) char *found_text = text_bytes(weights->found), *all_text = text_bytes(all);

    if (weights->referred < all / EXPECTED_PART || weights->referred == 0)
        reporter_notef(capture->request->reporter,
                       "Found %s of the %s of tensors in %s%s in the memory of the workload%s "
                       "[model-unused]",
                       found_text, all_text, set->files[0].path,
                       set->count > 1 ? " and other files" : "",
                       weights->found > 0 && weights->referred == 0
                           ? ". That is too little to refer to, so it is stored"
                           : "");
}

static void note_unused_model(const struct capture *capture, const char *reason)
{
    reporter_notef(capture->request->reporter,
                   "Weights are stored in the snapshot: %s [model-unused]", reason);
}

int capture_models_filter(struct capture *capture, struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    struct capture_models *models = &capture->models;
    int r;

    if (models->set.count == 0 || !snapshot_writer_stream(capture->snapshot.writer))
        return 0;
    r = models->are_named ? 0 : capture_models_compare_speeds(capture, error);
    if (r < 0 || models->set.count == 0)
        return r;
    models->search_bytes = 2 * model_set_tensor_bytes(&models->set);
    r = snapshot_writer_filter(capture->snapshot.writer, &models->set, &failure);
    if (error_is(&failure, "model-changed")) {
        capture_models_give_up(models, text_copy(failure.message));
        return 0;
    }
    error_move(r < 0 ? error : NULL, &failure);
    return r;
}

void capture_models_give_up(struct capture_models *models, char *reason)
{
    free(models->unused);
    models->unused = reason;
    model_set_done(&models->set);
}

int capture_models_refer(struct capture *capture, struct error *error)
{
    const struct progress progress = phases_progress(capture->request->reporter);
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    CLEANUP(tree_done) struct tree tree = TREE_INIT;
    struct capture_models *models = &capture->models;
    struct found_weights weights = {0};
    int r;

    if (models->unused)
        note_unused_model(capture, models->unused);
    if (models->set.count == 0)
        return 0;
    phases_next(&capture->phases, "find weights");
    /* The files are read twice and written once. They shrink, which must not take back the time
     * that they have earned. */
    (void)tree_read(snapshot_writer_directory(capture->snapshot.writer), &tree, NULL);
    models->search_bytes = 4 * tree_allocated(&tree) + 2 * model_set_tensor_bytes(&models->set);
    r = snapshot_writer_refer(capture->snapshot.writer, &models->set, &progress, &weights,
                              &failure);
    if (r == 0) {
        note_few_weights(capture, &weights);
        if (models->referred && weights.referred > 0)
            reporter_notef(capture->request->reporter,
                           "Weights stay in the model's files: %s [model-referred]",
                           models->referred);
    } else if (error_is(&failure, "model-changed")) { /* the bulk data is as before */
        note_unused_model(capture, failure.message);
        r = 0;
    } else {
        error_move(error, &failure);
    }
    model_set_done(&models->set);
    return r;
}

void capture_models_done(struct capture_models *models)
{
    model_set_done(&models->set);
    json_decref(models->records);
    free(models->unused);
    free(models->referred);
    *models = (struct capture_models){0};
}
