/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/models.h"

#include <errno.h>
#include <inttypes.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/text.h"
#include "data/bulk/bulk.h"
#include "data/bulk/model-files.h"
#include "data/model/hub.h"

enum { PROBLEMS_BYTES_MAXIMUM = 65536 };

/* Returns the code of what is wrong with an opened file, and appends it to `problems`; or NULL. */
static const char *judge_model_file(const struct manifest_model *model, const char *path, int fd,
                                    struct buffer *problems)
{
    const bool absent = fd == -ENOENT || fd == -ENOTDIR;
    struct stat st = {0};

    if (fd >= 0 && fstat(fd, &st) < 0)
        fd = -errno;
    if (fd >= 0 && (uint64_t)st.st_size == model->bytes)
        return NULL;
    (void)buffer_printf(problems, "%s%s ", problems->length ? "; " : "", path);
    if (fd >= 0) {
        (void)buffer_printf(problems, "has %jd bytes, but had %" PRIu64, (intmax_t)st.st_size,
                            model->bytes);
        return "model-changed";
    }
    if (absent || fd == -EINVAL) {
        (void)buffer_printf(problems, "%s", absent ? "does not exist" : "is not a regular file");
        return "model-missing";
    }
    (void)buffer_printf(problems, "can't be opened (%s)", strerror(-fd));
    return "model-unreadable";
}

int models_open_paths(const struct manifest *manifest, const char *const *paths,
                      const struct file_opener *opener, struct model_files **ret_models,
                      struct error *error)
{
    CLEANUP(free_model_files) struct model_files *models = model_files_new();
    CLEANUP(buffer_done) struct buffer problems = BUFFER_INIT(PROBLEMS_BYTES_MAXIMUM);
    const char *first = NULL;
    int fds[MANIFEST_MODELS_MAXIMUM];
    int r = files_open_as(opener, paths, manifest->model_count, fds, error);

    if (r < 0)
        return r;
    for (size_t i = 0; i < manifest->model_count; i++) {
        const char *code;

        if (fds[i] == -ENOENT)
            fds[i] = hub_open_in_other_commit(opener, paths[i], manifest->models[i].bytes);
        code = judge_model_file(&manifest->models[i], paths[i], fds[i], &problems);
        first = first ? first : code;
        if (code)
            close_fd(&fds[i]);
        else
            model_files_add(models, fds[i], manifest->models[i].bytes, paths[i]);
    }
    if (first)
        return error_set(error, first, 0, "The snapshot needs its model files: %s", problems.data);
    *ret_models = STEAL_PTR(models);
    return 0;
}

int snapshot_open_models(struct snapshot *snapshot, const struct file_opener *opener,
                         struct error *error)
{
    const struct manifest *manifest = snapshot_contents(snapshot);
    const char *paths[MANIFEST_MODELS_MAXIMUM] = {0};
    struct model_files *models = NULL;
    int r;

    for (size_t i = 0; i < manifest->model_count; i++)
        paths[i] = manifest->models[i].path;
    r = models_open_paths(manifest, paths, opener, &models, error);
    if (r == 0)
        snapshot_set_models(snapshot, models);
    return r;
}

static int run_model_check(void *snapshot, const struct progress *progress, struct error *error)
{
    CLEANUP(free_bulk) struct bulk *bulk = NULL;
    int r = snapshot_open_bulk(snapshot, &bulk, error);

    (void)progress;
    return r < 0 ? r
                 : model_files_check_rest(bulk->models, snapshot_contents(snapshot), &bulk->index,
                                          error);
}

int snapshot_check_models_start(struct snapshot *snapshot, struct helper **ret_helper,
                                struct error *error)
{
    return helper_start(run_model_check, snapshot, HELPER_IS_SILENT, ret_helper, error);
}
