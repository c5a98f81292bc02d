/* SPDX-License-Identifier: Apache-2.0 */
/* The model files that the snapshot refers to or is valid for: they are the target's, and are read
 * with its rights. */
#include "data/snapshot/models.h"

#include "base/basic/text.h"
#include "data/model/record.h"
#include "host/compare/models.h"
#include "host/compare/opened.h"
#include "operations/restore/steps.h"

/* The files that the snapshot refers to, and those that the processes have open or mapped. */
static json_t *list_compared_files(const struct restore *restore)
{
    const struct manifest *manifest = snapshot_contents(restore->snapshot);
    json_t *paths = opened_files_list_required(manifest->json);

    for (size_t i = 0; !restore->options->skip_verify && i < manifest->model_count; i++)
        (void)json_object_set_new(paths, manifest->models[i].path, json_true());
    return paths;
}

static int compare_loaded_models(const struct restore *restore, const struct file_opener *opener,
                                 struct error *error)
{
    const json_t *records =
        json_object_get(snapshot_manifest(restore->snapshot), MODEL_RECORD_MEMBER);
    json_auto_t *compared = records ? list_compared_files(restore) : NULL;
    const struct model_comparison request = {
        .opener = opener, .compared_elsewhere = compared, .reporter = restore->options->reporter};
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    int r = model_records_compare(records, &request, &failure);

    if (r < 0 && restore->any_files && text_starts_with(failure.code, "model-")) {
        reporter_notef(request.reporter, "%s [file-differs]", failure.message);
        return 0;
    }
    error_move(r < 0 ? error : NULL, &failure);
    return r;
}

int restore_open_models(struct restore *restore, int user_namespace, struct error *error)
{
    const struct file_opener opener = {
        .root = restore->present.root, .user = restore->creator, .user_namespace = user_namespace};
    /* A rehearsal shows that the processes can be restored, not that they are wanted. */
    int r = restore->ops->release ? compare_loaded_models(restore, &opener, error) : 0;

    if (r == 0 && restore->ops->release)
        r = restore_reads_start(restore, &opener, error);
    if (r < 0 || snapshot_contents(restore->snapshot)->model_count == 0)
        return r;
    r = snapshot_open_models(restore->snapshot, &opener, error);
    return r < 0 ? r : snapshot_check_models_start(restore->snapshot, &restore->model_check, error);
}

/* Usually the processes run while their device memory is still loaded. But a model file may be
 * another one by now, and then they must not. */
int restore_await_models(struct restore *restore, struct error *error)
{
    const struct progress progress = phases_progress(restore->options->reporter);
    int r;

    if (!restore->model_check)
        return 0;
    r = helper_finish(restore->model_check, NULL, error);
    return r < 0 || !restore->device_memory.load
               ? r
               : device_load_await(restore->device_memory.load, &progress, error);
}
