/* SPDX-License-Identifier: Apache-2.0 */
/* Lists and deletes the snapshots of a store. */
#include <errno.h>
#include <inttypes.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/text.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/store/group.h"
#include "data/store/ops.h"
#include "data/store/store.h"
#include "data/store/version.h"

const char *snapshot_state_name(enum snapshot_state state)
{
    static const char *const names[] = {
        [SNAPSHOT_COMPLETE] = "complete",
        [SNAPSHOT_DAMAGED] = "damaged",
        [SNAPSHOT_UNSUPPORTED] = "unsupported",
    };

    return names[state];
}

int store_page_add(struct store_page *page, const char *id, const char *version)
{
    uint64_t number;

    if (snapshot_id_check(id, NULL) < 0 || snapshot_version_parse(version, &number) < 0)
        return 0;
    if (ARRAY_GROW(page->names, page->count) < 0)
        return -ENOMEM;
    page->names[page->count++] =
        (struct snapshot_name){.id = text_copy(id), .version = text_copy(version)};
    return 0;
}

void store_page_done(struct store_page *page)
{
    for (size_t i = 0; i < page->count; i++) {
        free(page->names[i].id);
        free(page->names[i].version);
    }
    free(page->names);
    free(page->next);
    *page = STORE_PAGE_INIT;
}

int store_missing(const struct store *store, const char *id, const char *version,
                  struct error *error)
{
    return error_set(error, "snapshot-missing", ENOENT, "There is no snapshot '%s%s%s' in '%s'", id,
                     version ? "@" : "", version ? version : "", store->name);
}

static int compare_versions(const void *a, const void *b)
{
    const struct snapshot_name *left = a, *right = b;
    int order = strcmp(left->id, right->id);

    if (order)
        return order;
    /* Versions have no leading zeros, so the longer one is the greater number. */
    if (strlen(left->version) != strlen(right->version))
        return strlen(left->version) < strlen(right->version) ? -1 : 1;
    return strcmp(left->version, right->version);
}

/* Reads all pages, and sorts the names. */
static int read_all_pages(struct store *store, const char *id, struct store_page *ret_names,
                          struct error *error)
{
    CLEANUP(store_page_done) struct store_page page = STORE_PAGE_INIT;

    do {
        CLEANUP(free_ptr) char *after = STEAL_PTR(page.next);
        int r = store->ops->list(store, id, after, &page, error);

        if (r < 0)
            return r;
    } while (page.next);
    if (page.count)
        qsort(page.names, page.count, sizeof *page.names, compare_versions);
    *ret_names = page;
    page = STORE_PAGE_INIT;
    return 0;
}

/* Reads the names of all versions of a snapshot, which must exist. */
static int read_versions(struct store *store, const char *id, struct store_page *ret_names,
                         struct error *error)
{
    int r = read_all_pages(store, id, ret_names, error);

    return r == 0 && ret_names->count == 0 ? store_missing(store, id, NULL, error) : r;
}

int store_newest(struct store *store, const char *id, char **ret_version, struct error *error)
{
    CLEANUP(store_page_done) struct store_page names = STORE_PAGE_INIT;
    int r = read_versions(store, id, &names, error);

    if (r < 0)
        return r;
    *ret_version = STEAL_PTR(names.names[names.count - 1].version);
    return 0;
}

int store_has(struct store *store, const char *id, const char *version, struct error *error)
{
    CLEANUP(store_page_done) struct store_page names = STORE_PAGE_INIT;
    int r = read_all_pages(store, id, &names, error);

    for (size_t i = 0; r == 0 && i < names.count; i++) {
        if (text_equal(names.names[i].version, version))
            return 1;
    }
    return r;
}

static void entry_done(struct snapshot_entry *entry)
{
    free(entry->id);
    free(entry->version);
    free(entry->problem);
    free(entry->created);
    json_decref(entry->container);
}

/* Checks names and sizes, but not the contents. Files that this user may not read are not
 * damaged. */
static int check_files(struct store_version *version, const struct manifest *manifest,
                       struct error *error)
{
    for (size_t i = 0; i < manifest->file_count; i++) {
        const struct manifest_file *file = &manifest->files[i];
        struct store_stat size = {.bytes = file->bytes};
        struct error failure = ERROR_INIT;
        int r = version->store->ops->stat(version, file->path, &size, &failure);
        bool damaged = r < 0 && error_is(&failure, "snapshot-damaged");

        error_done(&failure);
        if (damaged)
            return error_set(error, "snapshot-damaged", r, "'%s' is missing", file->path);
        if (r == 0 && size.bytes != file->bytes)
            return error_set(error, "snapshot-damaged", EBADMSG,
                             "'%s' has %" PRIu64 " bytes instead of %" PRIu64, file->path,
                             size.bytes, file->bytes);
    }
    return 0;
}

/* Describes an entry by its manifest. */
static int describe_entry(struct store *store, struct snapshot_entry *entry, struct error *error)
{
    CLEANUP(close_version) struct store_version *version = NULL;
    CLEANUP(free_manifest) struct manifest *manifest = NULL;
    struct store_stat size = {0};
    struct group_record group;
    int r = store->ops->lease(store, entry->id, entry->version, &version, error);

    if (r < 0)
        return r;
    r = version_manifest(version, &manifest, error);
    if (r == 0) {
        entry->bytes = manifest->bytes;
        entry->container = json_incref(json_object_get(manifest->json, "container"));
        r = check_files(version, manifest, error);
        if (r == 0)
            r = group_record_read(manifest->json, &group, error);
        if (r == 0)
            r = group_check_snapshots(store, &group, error);
        entry->orphaned = r < 0 && error_is(error, "group-incomplete");
        /* Garbage collection also removes orphaned snapshots, and needs their age. */
        if (r == 0 || entry->orphaned)
            entry->created = text_copy(manifest->created);
    } else if (store->ops->stat(version, NULL, &size, NULL) == 0) {
        entry->bytes = size.bytes;
    }
    return error_wrap(error, r, "%s/%s/versions/%s", store->name, entry->id, entry->version);
}

/* Adds a version to the list, unless it was deleted in the meantime. */
static int list_version(struct store *store, const struct snapshot_name *name,
                        struct snapshot_list *list)
{
    struct snapshot_entry entry = {.id = text_copy(name->id), .version = text_copy(name->version)};
    struct error error = ERROR_INIT;
    int r = describe_entry(store, &entry, &error);
    bool gone = r < 0 && error_is(&error, "snapshot-missing");

    if (r < 0) {
        entry.state =
            error_is(&error, "snapshot-version") ? SNAPSHOT_UNSUPPORTED : SNAPSHOT_DAMAGED;
        entry.problem = STEAL_PTR(error.message);
    }
    error_done(&error);
    r = gone ? 0 : ARRAY_GROW(list->entries, list->count);
    if (gone || r < 0)
        entry_done(&entry);
    else
        list->entries[list->count++] = entry;
    return r;
}

int store_list(struct store *store, const char *id, struct snapshot_list *ret_list,
               struct error *error)
{
    CLEANUP(store_page_done) struct store_page names = STORE_PAGE_INIT;
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;
    int r = id ? snapshot_id_check(id, error) : 0;

    if (r < 0)
        return r;
    r = read_all_pages(store, id, &names, error);
    if (r < 0)
        return r;
    for (size_t i = 0; i < names.count; i++) {
        if (list_version(store, &names.names[i], &list) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many snapshots");
    }
    *ret_list = list;
    list = SNAPSHOT_LIST_INIT;
    return 0;
}

void snapshot_list_done(struct snapshot_list *list)
{
    for (size_t i = 0; i < list->count; i++)
        entry_done(&list->entries[i]);
    free(list->entries);
    *list = SNAPSHOT_LIST_INIT;
}

static int delete_all(struct store *store, const char *id, struct error *error)
{
    CLEANUP(store_page_done) struct store_page names = STORE_PAGE_INIT;
    int r = read_versions(store, id, &names, error);

    for (size_t i = 0; r >= 0 && i < names.count; i++)
        r = store->ops->remove(store, id, names.names[i].version, error);
    return r;
}

int store_delete(struct store *store, const char *reference, struct error *error)
{
    CLEANUP(free_ptr) char *id = NULL;
    CLEANUP(free_ptr) char *version = NULL;
    int r = snapshot_reference_parse(reference, &id, &version, error);

    if (r < 0)
        return r;
    return version ? store->ops->remove(store, id, version, error) : delete_all(store, id, error);
}
