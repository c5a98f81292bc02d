/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/embedding.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/bulk/load.h"
#include "data/bulk/model-files.h"
#include "data/format/layout.h"
#include "data/snapshot/models.h"

/* --- the plan --- */

/* The checksum of an extent that refers to a file is that of a plain one, so it stays. */
static int plan_index(struct embedding *embedding, uint64_t *ret_bytes, struct error *error)
{
    const struct extent_index *index = &embedding->bulk->index;
    const size_t shard = index->shards.count;
    uint64_t sizes[MANIFEST_SHARDS_MAXIMUM + 1] = {0};

    embedding->extents = calloc(index->count + 1, sizeof *embedding->extents);
    if (!embedding->extents)
        return error_set(error, "out-of-memory", ENOMEM, "The snapshot has too many extents");
    memcpy(sizes, index->shards.sizes, shard * sizeof *sizes);
    for (size_t i = 0; i < index->count; i++) {
        struct extent *extent = &embedding->extents[i];

        *extent = index->extents[i];
        if (extent->form != EXTENT_MODEL)
            continue;
        extent->form = EXTENT_PLAIN;
        extent->shard = (uint32_t)shard;
        extent->offset = sizes[shard];
        sizes[shard] += extent->length;
    }
    *ret_bytes = sizes[shard];
    return extent_index_format(embedding->extents, index->count,
                               &(struct extent_shards){.sizes = sizes, .count = shard + 1},
                               &embedding->index, error);
}

/* Gives the index its new checksum, and adds the shard. */
static json_t *embedded_files_json(const struct manifest *original, const struct digest *index_sum,
                                   const char *shard, uint64_t bytes)
{
    json_t *files = json_array();
    size_t position = 0;

    for (size_t i = 0; i < original->file_count; i++) {
        const struct manifest_file *file = &original->files[i];
        char sum[DIGEST_HEX_LENGTH + 1];

        digest_to_hex(file == original->bulk_index ? index_sum : &file->digest, sum);
        (void)json_array_append_new(files, json_build("{ss sI ss*}", "path", file->path, "bytes",
                                                      (json_int_t)file->bytes, "sum",
                                                      file->shard ? NULL : sum));
        position += strcmp(file->path, shard) < 0;
    }
    (void)json_array_insert_new(files, position,
                                json_build("{ss sI}", "path", shard, "bytes", (json_int_t)bytes));
    return files;
}

static int plan_manifest(struct embedding *embedding, const struct digest *index_sum,
                         uint64_t bytes, struct error *error)
{
    const struct manifest *original = embedding->original;
    CLEANUP(free_ptr) char *shard = text_format(BULK_DIRECTORY "/%zu", original->shard_count);
    json_t *json = json_deep_copy(original->json), *bulk = json_object_get(json, "bulk");
    const uint64_t total = original->bytes + bytes;
    const bool asleep =
        json_is_true(json_object_get(json_object_get(json, "hooks"), MANIFEST_HOOKS_ASLEEP));

    (void)json_object_set_new(json, "format",
                              json_integer(asleep ? MANIFEST_FORMAT_ASLEEP : MANIFEST_FORMAT_BULK));
    (void)json_object_del(json, "models");
    (void)json_object_del(bulk, "referred");
    (void)json_array_append_new(json_object_get(bulk, "shards"), json_string(shard));
    (void)json_object_set_new(json, "bytes", json_integer((json_int_t)total));
    (void)json_object_set_new(json, "files",
                              embedded_files_json(original, index_sum, shard, bytes));
    embedding->text = json ? json_dumps(json, JSON_INDENT(1)) : NULL;
    json_decref(json);
    if (!embedding->text)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for the manifest");
    return manifest_parse(embedding->text, strlen(embedding->text), &embedding->manifest, error);
}

int embedding_new(struct blobs *blobs, const struct manifest *manifest,
                  struct embedding **ret_embedding, struct error *error)
{
    CLEANUP(free_embedding) struct embedding *embedding = allocate(sizeof *embedding);
    struct digest index_sum;
    uint64_t bytes = 0;
    int r = bulk_open(blobs, blobs, manifest, &embedding->bulk, error);

    embedding->original = manifest;
    if (r == 0)
        r = plan_index(embedding, &bytes, error);
    if (r == 0)
        r = bulk_index_digest(embedding->index, manifest->bulk_index->bytes, &index_sum, error);
    if (r == 0)
        r = plan_manifest(embedding, &index_sum, bytes, error);
    if (r == 0)
        *ret_embedding = STEAL_PTR(embedding);
    return r;
}

/* --- the model files --- */

/* Keeps the first path that exists, unless a later one is the first with the right size. Frees
 * `path` otherwise. */
static void consider_model_path(char *path, uint64_t bytes, char **best)
{
    struct stat st;

    if ((*best && stat(*best, &st) == 0 && (uint64_t)st.st_size == bytes) || stat(path, &st) < 0 ||
        (*best && (uint64_t)st.st_size != bytes)) {
        free(path);
        return;
    }
    free(*best);
    *best = path;
}

/* A folder may stand for any folder of the path, because the parts of a model often have equal
 * names in several subfolders. A file may have another name only if there is no doubt. */
static char *locate_model(const struct manifest *manifest, size_t number,
                          const char *const *locations)
{
    const struct manifest_model *model = &manifest->models[number];
    char *best = NULL;

    for (; locations && *locations; locations++) {
        struct stat st;

        if (stat(*locations, &st) == 0 && S_ISDIR(st.st_mode)) {
            const char *end = model->path;

            do
                consider_model_path(text_format("%s%s", *locations, end), model->bytes, &best);
            while ((end = strchr(end + 1, '/')));
        } else if (manifest->model_count == 1 ||
                   text_equal(basename(*locations), basename(model->path))) {
            consider_model_path(text_copy(*locations), model->bytes, &best);
        }
    }
    return best ? best : text_copy(model->path);
}

int embedding_open_models(struct embedding *embedding, const char *const *locations,
                          struct error *error)
{
    const struct manifest *manifest = embedding->original;
    CLEANUP(close_fd) int root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
    char *paths[MANIFEST_MODELS_MAXIMUM] = {0};
    int r;

    if (root < 0)
        return error_set(error, "system", errno, "Can't open the root directory");
    for (size_t i = 0; i < manifest->model_count; i++) {
        CLEANUP(free_ptr) char *found = locate_model(manifest, i, locations);
        char *absolute = found[0] == '/' ? NULL : realpath(found, NULL);

        paths[i] = absolute ? absolute : STEAL_PTR(found);
    }
    r = models_open_paths(manifest, (const char *const *)paths,
                          &(struct file_opener){.root = root, .user_namespace = -1},
                          &embedding->models, error);
    embedding->bulk->models = embedding->models;
    for (size_t i = 0; i < manifest->model_count; i++)
        free(paths[i]);
    return r;
}

/* --- the files --- */

struct embedding_job {
    const struct embedding *embedding;
    int directory, shard;
};

static int report_embedding_error(int number, struct error *error)
{
    return error_set(error, snapshot_write_code(number), number,
                     "Can't write the weights to the copy");
}

static int accept_model_extent(void *context, const struct extent *extent, struct error *error)
{
    (void)context;
    (void)error;
    return extent->form == EXTENT_MODEL;
}

static int compare_extent_keys(const void *a, const void *b)
{
    return extent_compare(a, b);
}

static int write_model_extent(void *context, const struct extent *extent, const void *data,
                              struct error *error)
{
    const struct embedding_job *job = context;
    const struct extent *planned =
        bsearch(extent, job->embedding->extents, job->embedding->bulk->index.count, sizeof *extent,
                compare_extent_keys);
    int r = file_write_at(job->shard, data, extent->length, planned->offset);

    return r < 0 ? report_embedding_error(r, error) : 0;
}

static int write_embedded_index(const struct embedding_job *job)
{
    const struct manifest_file *file = job->embedding->manifest->bulk_index;
    CLEANUP(close_fd) int folder = -1;
    CLEANUP(close_fd) int fd = file_open_beneath(job->directory, file->path, O_WRONLY, 0);
    int r = fd < 0 ? fd : file_write_at(fd, job->embedding->index, file->bytes, 0);

    if (r < 0)
        return r;
    folder = file_open_beneath(job->directory, BULK_DIRECTORY, O_RDONLY | O_DIRECTORY, 0);
    if (folder < 0)
        return folder;
    return fsync(job->shard) < 0 || fsync(fd) < 0 || fsync(folder) < 0 ? -errno : 0;
}

static int embed_in_leaf(void *context, const struct progress *progress, struct error *error)
{
    const struct embedding_job *job = context;
    const struct bulk *bulk = job->embedding->bulk;
    int r = model_files_check_rest(bulk->models, job->embedding->original, &bulk->index, error);

    if (r == 0)
        r = bulk_load(bulk,
                      &(struct bulk_load){.filter = accept_model_extent,
                                          .sink.write = write_model_extent,
                                          .context = context,
                                          .access = BLOB_CACHED,
                                          .progress = progress},
                      error);
    if (r < 0)
        return r;
    r = write_embedded_index(job);
    return r < 0 ? report_embedding_error(r, error) : 0;
}

int embedding_write(const struct embedding *embedding, int directory,
                    const struct progress *progress, struct error *error)
{
    const struct manifest *manifest = embedding->manifest;
    CLEANUP(close_fd)
    int shard = file_open_beneath(directory, manifest->shards[manifest->shard_count - 1]->path,
                                  O_WRONLY | O_CREAT | O_TRUNC, 0600);

    if (shard < 0)
        return report_embedding_error(shard, error);
    return helper_run(embed_in_leaf, &(struct embedding_job){embedding, directory, shard}, progress,
                      error);
}

void embedding_free(struct embedding *embedding)
{
    if (!embedding)
        return;
    bulk_free(embedding->bulk);
    model_files_free(embedding->models);
    manifest_free(embedding->manifest);
    free(embedding->text);
    free(embedding->extents);
    free(embedding->index);
    free(embedding);
}
