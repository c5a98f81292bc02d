/* SPDX-License-Identifier: Apache-2.0 */
/* The object store: chooses the snapshots whose chunks a new one may share. */
#include <stdlib.h>

#include "data/pack/write/packer.h"
#include "data/store/object-keys.h"

enum {
    OWN_VERSIONS = 3, /* of the same id; of each other id only the newest counts */
    TAGS_READ = 64,
    SEARCH_SECONDS = 120,
};

struct candidate {
    const struct snapshot_name *name;
    size_t likeness; /* how much of the id's beginning is the same; SIZE_MAX: all */
    size_t position; /* among the sorted names */
    const struct tag *tag;
};

static int compare_likeness(const void *left, const void *right)
{
    const struct candidate *a = left, *b = right;

    if (a->likeness != b->likeness)
        return a->likeness > b->likeness ? -1 : 1;
    return (a->position < b->position) - (a->position > b->position);
}

static int compare_promise(const void *left, const void *right)
{
    const struct candidate *a = left, *b = right;
    const int64_t first = a->tag->artifact.date, second = b->tag->artifact.date;

    if (a->likeness == SIZE_MAX || b->likeness == SIZE_MAX || first == second)
        return compare_likeness(left, right);
    return first > second ? -1 : 1;
}

static size_t measure_likeness(const char *a, const char *b)
{
    size_t length = 0;

    while (a[length] && a[length] == b[length])
        length++;
    return a[length] == b[length] ? SIZE_MAX : length;
}

/* Only a document shows its date, and a store may have too many to read. Then similar ids are the
 * best guess. Returns the number of candidates. */
static size_t choose_candidates(const struct store_page *page, const char *id,
                                struct candidate *candidates)
{
    size_t count = 0;

    for (size_t i = 0; i < page->count; i++) {
        const size_t likeness = measure_likeness(id, page->names[i].id);
        const size_t later = i + (likeness == SIZE_MAX ? OWN_VERSIONS : 1);

        if (later >= page->count || !text_equal(page->names[later].id, page->names[i].id))
            candidates[count++] = (struct candidate){&page->names[i], likeness, i, NULL};
    }
    qsort(candidates, count, sizeof *candidates, compare_likeness);
    return count < TAGS_READ ? count : TAGS_READ;
}

int object_find_parents(struct object_store *store, const char *id, const struct data_key *key,
                        struct parent_list *list, struct error *error)
{
    CLEANUP(store_page_done) struct store_page page = STORE_PAGE_INIT;
    CLEANUP(tag_list_done) struct tag_list tags = TAG_LIST_INIT;
    CLEANUP(free_ptr) struct candidate *candidates = NULL;
    const unsigned former = object_limit_wait(store, SEARCH_SECONDS);
    int r = store_names(&store->store, NULL, &page, error);
    const struct keyring *keyring;
    size_t count;

    if (r == 0)
        r = object_keyring(store, &keyring, error);
    candidates = allocate((page.count + 1) * sizeof *candidates);
    count = choose_candidates(&page, id, candidates);
    for (size_t i = 0; r == 0 && i < count; i++) {
        char *name;

        r = version_tag(store, candidates[i].name->id, candidates[i].name->version, &name, error);
        if (r == 0)
            tag_list_add(&tags, name);
    }
    if (r == 0)
        r = tags_read_available(store, &tags, error);
    (void)object_limit_wait(store, former);
    if (r < 0)
        return r;
    for (size_t i = 0; i < tags.count; i++)
        candidates[i].tag = &tags.tags[i];
    qsort(candidates, tags.count, sizeof *candidates, compare_promise);
    for (size_t i = 0; i < tags.count && list->count < PARENTS_MAXIMUM; i++) {
        if (tag_is_shareable(store, candidates[i].tag, key))
            list->parents[list->count++] = artifact_objects(&candidates[i].tag->artifact);
    }
    return 0;
}
