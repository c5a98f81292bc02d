/* SPDX-License-Identifier: Apache-2.0 */
#include "store-memory.h"

#include <errno.h>
#include <inttypes.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/text.h"
#include "data/blob/blob.h"
#include "data/format/layout.h"
#include "data/store/gc.h"
#include "data/store/ops.h"
#include "fixture.h"

enum { PAGE_NAMES = 2 };

struct object {
    char *path;
    char *data;
    size_t length;
};

/* A version exists for others once it has a manifest.sum. */
struct group {
    char *id;
    char *version;
    struct object *objects;
    size_t count;
    unsigned users; /* readers, and the writer */
    bool dead;      /* its writer is */
};

struct memory_store {
    struct store store;
    struct group **groups;
    size_t count;
    bool fails;
    struct group boards; /* all entries, as KIND/BOARD/NAME */
};

struct memory_version {
    struct store_version version;
    struct group *group;
};

struct memory_upload {
    struct store_upload upload;
    struct group *group;
    bool committed;
};

static struct object *find_object(const struct group *group, const char *path)
{
    for (size_t i = 0; i < group->count; i++) {
        if (text_equal(group->objects[i].path, path))
            return &group->objects[i];
    }
    return NULL;
}

static void remove_object(struct group *group, const char *path)
{
    struct object *object = find_object(group, path);

    if (!object)
        return;
    free(object->path);
    free(object->data);
    *object = group->objects[--group->count];
}

static int write_object(struct group *group, const char *path, uint64_t offset, const void *data,
                        size_t length)
{
    struct object *object = find_object(group, path);
    char *grown;

    if (offset > 0 && (!object || object->length != offset))
        return -EINVAL; /* parts come in order */
    if (!object) {
        object = realloc(group->objects, (group->count + 1) * sizeof *object);
        if (!object)
            return -ENOMEM;
        group->objects = object;
        object += group->count++;
        *object = (struct object){.path = text_copy(path)};
    }
    grown = realloc(object->data, (size_t)offset + length + 1);
    if (!grown)
        return -ENOMEM;
    memcpy(grown + offset, data, length);
    object->data = grown;
    object->length = (size_t)offset + length;
    return 0;
}

static bool is_published(const struct group *group)
{
    return find_object(group, SNAPSHOT_MANIFEST_SUM) != NULL;
}

static struct group *find_group(const struct memory_store *store, const char *id,
                                const char *version)
{
    for (size_t i = 0; i < store->count; i++) {
        struct group *group = store->groups[i];

        if (text_equal(group->id, id) && text_equal(group->version, version) && is_published(group))
            return group;
    }
    return NULL;
}

static struct group *add_group(struct memory_store *store, const char *id, const char *version)
{
    struct group *group = allocate(sizeof *group);
    struct group **grown = realloc(store->groups, (store->count + 1) * sizeof(struct group *));

    if (!grown)
        abort();
    *group = (struct group){.id = text_copy(id), .version = text_copy(version)};
    store->groups = grown;
    grown[store->count++] = group;
    return group;
}

static void remove_group(struct memory_store *store, const struct group *group)
{
    size_t i = 0;
    struct group *found;

    while (store->groups[i] != group)
        i++;
    found = store->groups[i];
    store->groups[i] = store->groups[--store->count];
    while (found->count > 0)
        remove_object(found, found->objects[0].path);
    free(found->objects);
    free(found->id);
    free(found->version);
    free(found);
}

/* `after` is the number of groups that were looked at. */
static int memory_list(struct store *base, const char *id, const char *after,
                       struct store_page *page, struct error *error)
{
    const struct memory_store *store = (const struct memory_store *)base;
    uint64_t i = 0;

    if (after && text_to_uint64(after, &i) < 0)
        return error_set(error, "snapshot-read", EINVAL, "A page that nobody gave");
    for (int names = 0; i < store->count && names < PAGE_NAMES; i++) {
        const struct group *group = store->groups[i];

        if (!is_published(group) || (id && !text_equal(group->id, id)))
            continue;
        if (store_page_add(page, group->id, group->version) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many snapshots");
        names++;
    }
    if (i < store->count)
        page->next = text_format("%" PRIu64, i);
    return 0;
}

static int memory_open(struct store *base, const char *id, const char *version,
                       struct store_version **ret_version, struct error *error)
{
    struct group *group = find_group((struct memory_store *)base, id, version);
    struct memory_version *opened;

    if (!group)
        return store_missing(base, id, version, error);
    opened = allocate(sizeof *opened);
    *opened = (struct memory_version){.version = {.store = base, .directory = -1}, .group = group};
    group->users++;
    *ret_version = &opened->version;
    return 0;
}

static void memory_close(struct store_version *version)
{
    ((struct memory_version *)version)->group->users--;
    free(version);
}

static int memory_stat(struct store_version *version, const char *path, struct store_stat *ret_stat,
                       struct error *error)
{
    const struct group *group = ((struct memory_version *)version)->group;
    struct store_stat all = {0};

    for (size_t i = 0; i < group->count; i++) {
        if (!path || text_equal(path, group->objects[i].path))
            all.bytes += group->objects[i].length;
    }
    if (path && !find_object(group, path))
        return error_set(error, "snapshot-damaged", ENOENT, "Can't read '%s'", path);
    all.occupied = all.bytes;
    *ret_stat = all;
    return 0;
}

struct memory_blobs {
    struct blobs blobs;
    const struct group *group;
};

struct memory_blob {
    struct blob blob;
    const struct object *object;
};

static int open_memory_blob(struct blobs *blobs, const char *path, struct blob **ret_blob)
{
    const struct object *object = find_object(((struct memory_blobs *)blobs)->group, path);
    struct memory_blob *blob;

    if (!object)
        return -ENOENT;
    blob = allocate(sizeof *blob);
    *blob = (struct memory_blob){.blob = {.blobs = blobs, .fd = -1}, .object = object};
    *ret_blob = &blob->blob;
    return 0;
}

static void close_memory_blob(struct blob *blob)
{
    free(blob);
}

static int memory_queue_new(struct blobs *blobs, enum blob_access access, unsigned depth,
                            struct blob_queue **ret_queue)
{
    (void)access;
    (void)depth;
    *ret_queue = allocate(sizeof **ret_queue);
    (*ret_queue)->blobs = blobs;
    return 0;
}

static void memory_queue_free(struct blob_queue *queue)
{
    free(queue);
}

static int read_memory_blob(struct blob_queue *queue, struct blob_io *io)
{
    const struct object *object = ((struct memory_blob *)io->blob)->object;
    size_t left = io->offset < object->length ? object->length - (size_t)io->offset : 0;

    (void)queue;
    io->done = io->length < left ? io->length : left;
    if (io->done > 0)
        memcpy(io->buffer, object->data + io->offset, io->done);
    return 0;
}

static int complete_nothing(struct blob_queue *queue, bool wait, struct blob_io **ret_io)
{
    (void)queue;
    (void)wait;
    (void)ret_io;
    return -EAGAIN;
}

static void memory_blobs_free(struct blobs *blobs)
{
    free(blobs);
}

static struct blobs *memory_blobs(struct store_version *version)
{
    static const struct blob_ops ops = {.open = open_memory_blob,
                                        .close = close_memory_blob,
                                        .queue_new = memory_queue_new,
                                        .queue_free = memory_queue_free,
                                        .read = read_memory_blob,
                                        .complete = complete_nothing,
                                        .free = memory_blobs_free};
    struct memory_blobs *blobs = allocate(sizeof *blobs);

    *blobs = (struct memory_blobs){.blobs = {.ops = &ops, .remote = true},
                                   .group = ((struct memory_version *)version)->group};
    return &blobs->blobs;
}

static int memory_board_put(const struct board *board, const char *name, const char *text)
{
    struct group *boards = &((struct memory_store *)board->store)->boards;
    CLEANUP(free_ptr) char *path = text_format("%d/%s/%s", (int)board->kind, board->name, name);

    remove_object(boards, path);
    return text ? write_object(boards, path, 0, text, strlen(text) + 1) : 0;
}

static void memory_board_list(const struct board *board, const char *const *names, size_t count,
                              char **ret_texts)
{
    for (size_t i = 0; i < count; i++) {
        CLEANUP(free_ptr)
        char *path = text_format("%d/%s/%s", (int)board->kind, board->name, names[i]);
        const struct object *object =
            find_object(&((struct memory_store *)board->store)->boards, path);

        ret_texts[i] = object ? text_copy(object->data) : NULL;
    }
}

static uint64_t next_version(const struct memory_store *store, const char *id)
{
    uint64_t latest = 0, version;

    for (size_t i = 0; i < store->count; i++) {
        if (text_equal(store->groups[i]->id, id) &&
            snapshot_version_parse(store->groups[i]->version, &version) == 0 && version > latest)
            latest = version;
    }
    return latest + 1;
}

static int memory_put(struct store_upload *base, const char *path, uint64_t offset,
                      const void *data, size_t length, struct error *error)
{
    int r = write_object(((struct memory_upload *)base)->group, path, offset, data, length);

    return r < 0 ? error_set(error, "snapshot-write", r, "Can't write '%s'", path) : 0;
}

static int memory_begin(struct store *base, const char *id, const char *version,
                        struct store_upload **ret_upload, struct error *error)
{
    struct memory_store *store = (struct memory_store *)base;
    struct memory_upload *upload;

    if (version && find_group(store, id, version))
        return error_set(error, "snapshot-exists", 0, "There is a snapshot '%s@%s' already", id,
                         version);
    upload = allocate(sizeof *upload);
    upload->upload = (struct store_upload){
        .store = base,
        .version = version ? text_copy(version) : text_format("%" PRIu64, next_version(store, id)),
        .directory = -1,
        .put = memory_put};
    upload->group = add_group(store, id, upload->upload.version);
    upload->group->users = 1;
    *ret_upload = &upload->upload;
    return 0;
}

static int memory_publish(struct store_upload *base, const char *manifest, const char *sum,
                          struct error *error)
{
    struct memory_upload *upload = (struct memory_upload *)base;
    const struct memory_store *store = (const struct memory_store *)base->store;

    if (find_group(store, upload->group->id, base->version))
        return error_set(error, "snapshot-exists", 0, "Can't publish '%s@%s'", upload->group->id,
                         base->version);
    if (write_object(upload->group, SNAPSHOT_MANIFEST, 0, manifest, strlen(manifest)) < 0 ||
        write_object(upload->group, SNAPSHOT_MANIFEST_SUM, 0, sum, strlen(sum)) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Can't write the manifest");
    if (store->fails) {
        remove_object(upload->group, SNAPSHOT_MANIFEST_SUM);
        return error_set(error, "snapshot-write", EIO, "The connection broke");
    }
    upload->committed = true;
    return 0;
}

static void memory_free_upload(struct store_upload *base)
{
    struct memory_upload *upload = (struct memory_upload *)base;

    upload->group->users--;
    if (!upload->committed)
        remove_group((struct memory_store *)base->store, upload->group);
    free(base->version);
    free(upload);
}

static int memory_remove(struct store *base, const char *id, const char *version,
                         struct error *error)
{
    struct memory_store *store = (struct memory_store *)base;
    const struct group *group = find_group(store, id, version);

    if (!group)
        return store_missing(base, id, version, error);
    if (group->users > 0)
        return error_set(error, "snapshot-busy", EBUSY, "Can't delete '%s@%s'", id, version);
    remove_group(store, group);
    return 0;
}

static int memory_collect(struct store *base, const char *id, bool dry_run,
                          struct gc_result *result, struct error *error)
{
    struct memory_store *store = (struct memory_store *)base;

    for (size_t i = store->count; i > 0; i--) {
        const struct group *group = store->groups[i - 1];
        struct gc_item item = {.kind = GC_STAGING};

        if (!group->dead || (id && !text_equal(group->id, id)))
            continue;
        item.id = text_copy(group->id);
        item.version = text_copy(group->version);
        item.path = text_format("%s/%s/%s", base->name, group->id, group->version);
        if (gc_result_add(result, &item) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many snapshots");
        if (!dry_run)
            remove_group(store, group);
    }
    return 0;
}

static void memory_free(struct store *base)
{
    struct memory_store *store = (struct memory_store *)base;

    while (store->count > 0)
        remove_group(store, store->groups[0]);
    while (store->boards.count > 0)
        remove_object(&store->boards, store->boards.objects[0].path);
    free(store->boards.objects);
    free(store->groups);
    free(store);
}

static const struct store_ops memory_ops = {
    .list = memory_list,
    .lease = memory_open,
    .stat = memory_stat,
    .blobs = memory_blobs,
    .release = memory_close,
    .begin = memory_begin,
    .publish = memory_publish,
    .free_upload = memory_free_upload,
    .remove = memory_remove,
    .collect = memory_collect,
    .board_put = memory_board_put,
    .board_list = memory_board_list,
    .free = memory_free,
};

static struct store *kind_open(void)
{
    struct memory_store *store = allocate(sizeof *store);

    store->store = (struct store){
        .ops = &memory_ops, .name = text_copy("memory://test"), .scratch = fixture_root()};
    return &store->store;
}

/* What was copied or staged here must have gone with its owner. */
static void kind_close(struct store *store)
{
    char *scratch = STEAL_PTR(store->scratch);

    if (fixture_count("%s", scratch) != 0)
        abort();
    fixture_root_remove(scratch);
    store_free(store);
}

static size_t kind_count(const struct store *store)
{
    const struct memory_store *memory = (const struct memory_store *)store;
    size_t count = memory->count + memory->boards.count;

    for (size_t i = 0; i < memory->count; i++)
        count += memory->groups[i]->count;
    return count;
}

static void kind_damage(struct store *store, const char *id, const char *version, const char *path)
{
    const struct group *group = find_group((struct memory_store *)store, id, version);

    find_object(group, path)->data[0] ^= 1;
}

static void kind_plant(struct store *store, const char *id, const char *version)
{
    struct group *group = add_group((struct memory_store *)store, id, version);

    if (write_object(group, SNAPSHOT_MANIFEST_SUM, 0, "", 0) < 0)
        abort();
}

static void kind_abandon(struct store *store, const char *id)
{
    CLEANUP(free_ptr)
    char *version = text_format("%" PRIu64, next_version((struct memory_store *)store, id));
    struct group *group = add_group((struct memory_store *)store, id, version);

    group->dead = true;
    if (write_object(group, "criu/pages-1.img", 0, "x", 1) < 0)
        abort();
}

static void kind_fail_commit(struct store *store, bool fail)
{
    ((struct memory_store *)store)->fails = fail;
}

const struct store_kind memory_store_kind = {
    .name = "store in memory",
    .open = kind_open,
    .close = kind_close,
    .count = kind_count,
    .damage = kind_damage,
    .plant = kind_plant,
    .abandon = kind_abandon,
    .fail_commit = kind_fail_commit,
};
