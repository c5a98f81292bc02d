/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/read/reader.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/param.h>

#include "base/basic/array.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "data/blob/file.h"
#include "data/copy/engine.h"
#include "data/copy/helper.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/pack/read/private.h"

/* What a restore without a cache may read ahead, for each processor. More is not needed, because
 * the processors limit the rate. */
enum { TEMPORARY_BYTES = 128 << 20, TEMPORARY_BYTES_MAXIMUM = 1 << 30 };

/* A read of the manifest or the table. Each is an object, and is treated as one chunk. */
struct object_read {
    struct blob_io io; /* has to be first */
    const char *name;
    const char *label;           /* with which it is encrypted */
    const struct object *object; /* NULL: it is not wanted */
    uint64_t maximum;
    struct chunk chunk;
    struct chunked_file file;
    struct pack_blob blob;
};

int pack_set_fail(struct pack_set *set, int result, struct error *error)
{
    (void)pthread_mutex_lock(&set->failing);
    error_done(&set->failure);
    error_move(&set->failure, error);
    set->failure_result = result;
    (void)pthread_mutex_unlock(&set->failing);
    return -EREMOTEIO;
}

static int explain_pack_failure(struct blobs *blobs, struct error *error)
{
    struct pack_set *set = (struct pack_set *)blobs;
    struct error copy;
    int r;

    (void)pthread_mutex_lock(&set->failing);
    copy = set->failure;
    copy.message = text_copy_or_null(copy.message);
    r = set->failure_result;
    (void)pthread_mutex_unlock(&set->failing);
    error_move(r < 0 ? error : NULL, &copy);
    return r;
}

/* --- the manifest and the table --- */

static int start_object_read(struct blob_queue *queue, struct object_read *read)
{
    const struct object *object = read->object;

    if (object->bytes > read->maximum + CIPHER_OVERHEAD_BYTES)
        return -EBADMSG;
    read->chunk = (struct chunk){.length = (uint32_t)object->bytes,
                                 .stored = (uint32_t)object->bytes,
                                 .form = CHUNK_PLAIN,
                                 .digest = object->digest};
    read->file = (struct chunked_file){.bytes = object->bytes, .chunks = &read->chunk, .count = 1};
    read->blob =
        (struct pack_blob){.base = {.blobs = queue->blobs, .fd = -1, .chunks = &read->file},
                           .packs = object,
                           .is_object = true};
    read->io = (struct blob_io){
        .blob = &read->blob.base, .length = object->bytes, .buffer = malloc(object->bytes + 1)};
    return read->io.buffer ? pack_queue_read(queue, &read->io) : -ENOMEM;
}

static void read_objects(struct pack_set *set, struct object_read *reads, size_t count)
{
    struct blob_queue *queue;
    struct blob_io *io;
    size_t pending = 0;

    (void)pack_queue_new(&set->base, BLOB_CACHED, (unsigned)count, &queue);
    for (size_t i = 0; i < count; i++) {
        int r = reads[i].object ? start_object_read(queue, &reads[i]) : 0;

        if (r == BLOB_PENDING)
            pending++;
        else
            reads[i].io.result = r;
    }
    while (pending > 0) {
        if (pack_queue_complete(queue, true, &io) == 0)
            pending--;
        else if (interrupt_check(NULL) < 0)
            pack_queue_cancel(queue);
    }
    pack_queue_free(queue);
}

/* Replaces the bytes of a read by their plain text. */
static int decrypt_object_read(const struct data_key *key, struct object_read *read)
{
    CLEANUP(free_ptr) char *encrypted = STEAL_PTR(read->io.buffer);
    const size_t length = read->io.length;

    if (length < CIPHER_OVERHEAD_BYTES)
        return -EBADMSG;
    read->io.length -= CIPHER_OVERHEAD_BYTES;
    read->io.buffer = malloc(read->io.length + 1);
    return read->io.buffer
               ? cipher_decrypt_object(key, read->label, encrypted, length, read->io.buffer)
               : -ENOMEM;
}

static int check_object_read(struct pack_set *set, struct object_read *read)
{
    struct error error = ERROR_INIT;
    const bool decrypts = read->io.result == 0 && set->key;
    const int r = decrypts ? decrypt_object_read(set->key, read) : read->io.result;

    if (r == -ENOMEM)
        return pack_set_fail(
            set, error_set(&error, "out-of-memory", ENOMEM, "Can't read %s", read->name), &error);
    if (!blobs_show_damage(&set->base, r))
        return r;
    (void)error_set(&error, "snapshot-damaged", 0, "%s %s (the object %s)", read->name,
                    decrypts       ? "can't be decrypted with the key of the snapshot"
                    : r == -ENOENT ? "is missing in the store"
                                   : "does not match its SHA-256",
                    sha256_to_hex(&read->object->digest).text);
    return pack_set_fail(set, -EBADMSG, &error);
}

static int accept_manifest(struct pack_set *set, struct object_read *read)
{
    int r = check_object_read(set, read);

    if (r < 0)
        return r;
    set->sum = manifest_sum(read->io.buffer, read->io.length);
    if (!set->sum)
        return -ENOMEM;
    set->manifest_bytes = read->io.length;
    set->manifest = STEAL_PTR(read->io.buffer);
    return 0;
}

static int accept_table(struct pack_set *set, struct object_read *read)
{
    struct error error = ERROR_INIT;
    int r = check_object_read(set, read);

    if (r < 0)
        return r;
    r = chunk_table_parse(read->io.buffer, read->io.length, set->objects, &set->table, &error);
    if (r < 0)
        return pack_set_fail(set, r, &error);
    set->base.table = &set->table;
    return 0;
}

/* Loads what is wanted and not there yet. Each file would ask for the table again, so its failure
 * is remembered. */
static int load_metadata(struct pack_set *set, bool manifest, bool table)
{
    struct object_read reads[] = {{.name = "'" SNAPSHOT_MANIFEST "'",
                                   .label = LAYER_MANIFEST,
                                   .maximum = MANIFEST_BYTES_MAXIMUM},
                                  {.name = "The table of chunks",
                                   .label = LAYER_CHUNKS,
                                   .maximum = CHUNK_TABLE_BYTES_MAXIMUM}};
    int r = 0;

    (void)pthread_mutex_lock(&set->loading);
    if (manifest && !set->manifest)
        reads[0].object = &set->objects->manifest;
    if (table && !set->base.table && set->table_result == 0)
        reads[1].object = &set->objects->chunks;
    if (reads[0].object || reads[1].object)
        read_objects(set, reads, 2);
    if (reads[0].object)
        r = accept_manifest(set, &reads[0]);
    if (r == 0 && reads[1].object)
        set->table_result = accept_table(set, &reads[1]);
    if (r == 0 && table)
        r = set->table_result;
    (void)pthread_mutex_unlock(&set->loading);
    free(reads[0].io.buffer);
    free(reads[1].io.buffer);
    return r;
}

/* --- the cache --- */

static void use_cache(struct pack_set *set, struct cache *cache)
{
    if (cache_folder(cache) < 0 || !(set->ahead = helper_memory(sizeof *set->ahead)))
        return;
    set->base.cache = cache;
    set->entries = blobs_of_directory(cache_folder(cache));
}

static bool has_cached_ranges(struct cache *cache, const struct object *pack,
                              const struct range_set *used)
{
    CLEANUP(cache_entry_close) struct cache_entry entry = {.fd = -1};

    if (used->count > 0 && cache_entry_find(cache, pack, &entry) < 0)
        return false;
    for (size_t i = 0; i < used->count; i++) {
        if (!range_set_has(&entry.present, used->ranges[i]))
            return false;
    }
    return true;
}

const struct object *packs_find_uncached(const struct blobs *blobs)
{
    const struct object *packs = ((const struct pack_set *)blobs)->objects->packs;
    CLEANUP(used_ranges_done) struct used_ranges used = {0};

    if (used_ranges_find(blobs, 0, &used) < 0)
        return packs;
    for (size_t i = 0; i < used.count; i++) {
        if (!has_cached_ranges(blobs->cache, &packs[i], &used.packs[i]))
            return &packs[i];
    }
    return NULL;
}

static int prepare_pack_set(struct blobs *blobs, enum blobs_purpose purpose, struct error *error)
{
    struct pack_set *set = (struct pack_set *)blobs;
    int r;

    if (purpose == BLOBS_PREFETCH)
        cache_accept_slowness(set->node_cache);
    if (purpose != BLOBS_VERIFY)
        use_cache(set, set->node_cache);
    set->protection = cache_protect(blobs->cache, set->objects, false);
    r = load_metadata(set, true, true);
    if (r < 0) {
        int explained = blobs_explain(blobs, r, error);

        return explained ? explained
                         : error_set(error, "snapshot-read", r, "Can't read the snapshot");
    }
    set->trusts_store =
        purpose == BLOBS_RESTORE && !blobs->is_signed && transfer_has_one_origin(set->transfer);
    set->avoids_disk = purpose == BLOBS_RESTORE && blobs->cache && pack_set_prefers_store(set);
    blobs->cached = blobs->cache && !set->avoids_disk && !packs_find_uncached(blobs);
    if (purpose == BLOBS_RESTORE && !blobs->cache) {
        const uint64_t wanted = (uint64_t)copy_threads(0) * TEMPORARY_BYTES;
        const uint64_t affordable = blobs_affordable_memory(blobs);

        set->temporary =
            cache_open_temporary(MIN(MIN(wanted, TEMPORARY_BYTES_MAXIMUM), affordable));
        use_cache(set, set->temporary);
    }
    if (blobs->cache && !blobs->cached)
        whole_packs_choose(set);
    return 0;
}

static void yield_pack_reads_ahead(struct blobs *blobs)
{
    const struct pack_set *set = (const struct pack_set *)blobs;

    if (set->ahead)
        set->ahead->yields = true;
    /* Nobody would read what the loads add. */
    cache_limit_temporary(set->temporary, 0);
}

/* The cache is read like a directory once it has everything. */
static unsigned count_pack_threads(const struct blob *blob, enum blob_access access)
{
    const struct pack_set *set = (const struct pack_set *)blob->blobs;
    const struct chunked_file *file = blob->chunks;
    CLEANUP(close_blob) struct blob *entry = NULL;
    size_t middle = file ? file->count / 2 : 0;

    if (!set->base.cached || !file)
        return 0;
    while (middle < file->count && file->chunks[middle].form == CHUNK_ZERO)
        middle++;
    if (middle == file->count ||
        blob_open(set->entries,
                  sha256_to_hex(&set->objects->packs[file->chunks[middle].pack].digest).text,
                  &entry) < 0)
        return 0;
    /* The log at the end of the entry is in the page cache in any case. */
    return blob_file_threads(entry, file->chunks[middle].offset, access);
}

/* --- the set --- */

static int open_pack_blob(struct blobs *blobs, const char *path, struct blob **ret_blob)
{
    struct pack_set *set = (struct pack_set *)blobs;
    const bool is_sum = text_equal(path, SNAPSHOT_MANIFEST_SUM);
    const bool is_manifest = is_sum || text_equal(path, SNAPSHOT_MANIFEST);
    struct pack_blob blob = {.base = {.blobs = blobs, .fd = -1}, .packs = set->objects->packs};
    int r = load_metadata(set, is_manifest, !is_manifest);

    if (r < 0)
        return r;
    if (is_manifest) {
        blob.data = is_sum ? set->sum : set->manifest;
        blob.length = is_sum ? strlen(set->sum) : set->manifest_bytes;
    } else if (!(blob.base.chunks = chunk_table_find(&set->table, path))) {
        return -ENOENT;
    }
    *ret_blob = memcpy(allocate(sizeof blob), &blob, sizeof blob);
    return 0;
}

static void close_pack_blob(struct blob *blob)
{
    free(blob);
}

static void free_pack_set(struct blobs *blobs)
{
    struct pack_set *set = (struct pack_set *)blobs;

    close_fd(&set->protection);
    blobs_free(set->entries);
    cache_free(set->temporary);
    helper_memory_free(set->ahead, sizeof *set->ahead);
    helper_memory_free(set->faults, (set->objects->pack_count + 1) * sizeof *set->faults);
    chunk_table_done(&set->table);
    error_done(&set->failure);
    free((void *)set->ways);
    free(set->manifest);
    free(set->sum);
    free(set);
}

struct blobs *blobs_of_packs(struct transfer *transfer, struct cache *cache,
                             const struct snapshot_objects *objects, const struct data_key *key)
{
    static const struct blob_ops ops = {.prepare = prepare_pack_set,
                                        .yield_ahead = yield_pack_reads_ahead,
                                        .explain = explain_pack_failure,
                                        .name_damage = pack_faults_describe,
                                        .open = open_pack_blob,
                                        .close = close_pack_blob,
                                        .threads = count_pack_threads,
                                        .queue_new = pack_queue_new,
                                        .queue_free = pack_queue_free,
                                        .read = pack_queue_read,
                                        .is_saturated = pack_queue_is_saturated,
                                        .complete = pack_queue_complete,
                                        .cancel = pack_queue_cancel,
                                        .free = free_pack_set};
    struct pack_set *set = allocate(sizeof *set);

    *set =
        (struct pack_set){.base = {.ops = &ops, .remote = true},
                          .transfer = transfer,
                          .objects = objects,
                          .key = key,
                          .node_cache = cache,
                          .protection = -1,
                          .faults = helper_memory((objects->pack_count + 1) * sizeof *set->faults),
                          .loading = PTHREAD_MUTEX_INITIALIZER,
                          .failing = PTHREAD_MUTEX_INITIALIZER};
    return &set->base;
}

/* --- the ranges that a snapshot uses in its packs --- */

struct pack_run {
    uint32_t pack;
    struct byte_range range;
};

static int compare_pack_runs(const void *left, const void *right)
{
    const uint64_t a = ((const struct pack_run *)left)->range.start;
    const uint64_t b = ((const struct pack_run *)right)->range.start;

    return (a > b) - (a < b);
}

/* The runs are sorted first, so that each one is added at the end of its set. */
int used_ranges_find(const struct blobs *blobs, uint64_t gap, struct used_ranges *used)
{
    const struct chunk_table *table = blobs->table;
    CLEANUP(free_ptr) struct pack_run *runs = NULL;
    size_t count = 0;

    used->count = ((const struct pack_set *)blobs)->objects->pack_count;
    used->packs = allocate((used->count + 1) * sizeof *used->packs);
    for (size_t i = 0; i < table->chunk_count; i++) {
        const struct chunk *chunk = &table->chunks[i];

        if (chunk->form == CHUNK_ZERO)
            continue;
        if (count == 0 || runs[count - 1].pack != chunk->pack ||
            runs[count - 1].range.end != chunk->offset) {
            if (ARRAY_GROW(runs, count) < 0)
                return -ENOMEM;
            runs[count++] = (struct pack_run){chunk->pack, {.start = chunk->offset}};
        }
        runs[count - 1].range.end = chunk->offset + chunk->stored;
    }
    if (count > 0)
        qsort(runs, count, sizeof *runs, compare_pack_runs);
    for (size_t i = 0; i < count; i++) {
        struct range_set *set = &used->packs[runs[i].pack];
        struct byte_range range = runs[i].range;

        if (set->count > 0 && range.start <= set->ranges[set->count - 1].end + gap)
            range.start = set->ranges[set->count - 1].start;
        if (range_set_change(set, range, true) < 0)
            return -ENOMEM;
    }
    return 0;
}

void used_ranges_done(struct used_ranges *used)
{
    for (size_t i = 0; i < used->count; i++)
        range_set_done(&used->packs[i]);
    free(used->packs);
    *used = (struct used_ranges){0};
}
