/* SPDX-License-Identifier: Apache-2.0 */
#include "data/snapshot/copy.h"

#include <errno.h>

#include "base/basic/array.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "data/format/layout.h"
#include "data/format/manifest.h"
#include "data/keys/protection.h"
#include "data/snapshot/copy-version.h"
#include "data/snapshot/embedding.h"
#include "data/store/group.h"
#include "data/store/ops.h"
#include "data/store/store.h"

static int report_many_versions(struct error *error)
{
    return error_set(error, "out-of-memory", ENOMEM, "Too many snapshots");
}

/* The tag of a deleted version may stay (tag_remove()). A failure shows again in the copy. */
static bool may_be_version(struct store *store, const struct snapshot_name *name)
{
    return !store->ops->exists || store->ops->exists(store, name->id, name->version, NULL) != 0;
}

static int select_reference(const struct store_copy *copy, const char *reference,
                            struct store_page *selected, struct error *error)
{
    CLEANUP(store_page_done) struct store_page names = STORE_PAGE_INIT;
    CLEANUP(free_ptr) char *id = NULL, *version = NULL;
    const size_t before = selected->count;
    size_t newest;
    int r = reference ? snapshot_reference_parse(reference, &id, &version, error) : 0;

    if (r == 0)
        r = store_names(copy->source, id, &names, error);
    if (r < 0)
        return r;
    newest = names.count;
    while (!version && newest > 0 && !may_be_version(copy->source, &names.names[newest - 1]))
        newest--;
    for (size_t i = 0; i < newest; i++) {
        const struct snapshot_name *name = &names.names[i];
        bool wanted = version ? text_equal(name->version, version)
                              : i + 1 == newest || ((!id || copy->all_versions) &&
                                                    may_be_version(copy->source, name));

        if (wanted && store_page_add(selected, name->id, name->version) < 0)
            return report_many_versions(error);
    }
    if (selected->count > before)
        return 0;
    return id ? store_missing(copy->source, id, version, error)
              : error_set(error, "snapshot-missing", ENOENT,
                          "There are no snapshots in '%s'. Name two stores, and then the snapshots",
                          store_name(copy->source));
}

static bool report_has_version(const struct copy_report *report, const char *id,
                               const char *version)
{
    for (size_t i = 0; i < report->count; i++) {
        if (text_equal(report->versions[i].id, id) &&
            text_equal(report->versions[i].version, version))
            return true;
    }
    return false;
}

static int add_to_report(struct copy_report *report, const char *id, const char *version,
                         struct error *error)
{
    if (ARRAY_GROW(report->versions, report->count) < 0)
        return report_many_versions(error);
    report->versions[report->count++] =
        (struct copied_version){.id = text_copy(id), .version = text_copy(version)};
    return 0;
}

/* Adds the other members of the group of the last entry, if it has one. */
static int add_members(const struct store_copy *copy, struct copy_report *report,
                       struct error *error)
{
    const struct copied_version *last = &report->versions[report->count - 1];
    CLEANUP(original_done) struct original original = {0};
    struct group_record group = {0};
    int r = original_open_or_outline(copy, copy->source, last->id, last->version, &original, error);

    if (r == 0)
        r = group_record_read(original.manifest ? original.manifest->json : original.outline.json,
                              &group, error);
    if (r == 0)
        r = group_check_snapshots(copy->source, &group, error);
    for (unsigned rank = 0; r == 0 && rank < group.member.size; rank++) {
        CLEANUP(free_ptr) char *id = group_member_id(group.name, rank);
        const char *version = json_string_value(json_array_get(group.versions, rank));

        if (!report_has_version(report, id, version))
            r = add_to_report(report, id, version, error);
    }
    return r;
}

/* Whether the fault is with this version, so that others can still be copied. */
static bool is_about_one_version(const struct error *error)
{
    static const char *const codes[] = {"snapshot-damaged", "snapshot-manifest", "snapshot-extents",
                                        "snapshot-chunks",  "snapshot-version",  "snapshot-exists",
                                        "snapshot-missing", "group-incomplete",  "model-missing",
                                        "model-changed",    "model-unreadable",  NULL};

    return error_is_one_of(error, codes) || error_is_untrusted(error) || error_is_locked(error) ||
           error_is(error, "copy-unprotected");
}

/* A refusal may be that of the destination, which the next version would meet, too. */
static bool may_copy_others(const struct store_copy *copy, const struct copied_version *failed)
{
    CLEANUP(snapshot_list_done) struct snapshot_list list = SNAPSHOT_LIST_INIT;

    if (!transfer_error_is_refusal(&failed->error))
        return is_about_one_version(&failed->error);
    (void)store_list(copy->source, failed->id, &list, NULL);
    for (size_t i = 0; i < list.count; i++) {
        if (text_equal(list.entries[i].version, failed->version))
            return list.entries[i].state == SNAPSHOT_UNREADABLE;
    }
    return false;
}

static int open_entry(const struct store_copy *copy, struct copied_version *entry,
                      struct original *original)
{
    int r = original_open_or_outline(copy, copy->source, entry->id, entry->version, original,
                                     &entry->error);

    if (r == 0 && copy->self_contained && original->manifest->model_count > 0)
        r = embedding_new(original->blobs, original->manifest, &original->embedding, &entry->error);
    return r < 0 ? r : original_check_protection(copy, original, &entry->error);
}

static uint64_t count_bytes_of_copy(const struct original *original)
{
    const json_int_t outlined =
        json_integer_value(json_object_get(original->outline.json, "bytes"));

    if (original_is_locked(original))
        return outlined > 0 ? (uint64_t)outlined : 0;
    return (original->embedding ? original->embedding->manifest : original->manifest)->bytes;
}

static int compare_with_destination(const struct store_copy *copy, struct copied_version *entry)
{
    CLEANUP(original_done) struct original original = {0}, there = {0};
    struct error *error = &entry->error;
    int r = open_entry(copy, entry, &original);

    if (r < 0)
        return r;
    entry->bytes = count_bytes_of_copy(&original);
    r = original_open_or_outline(copy, copy->destination, entry->id, entry->version, &there, error);
    if (r < 0 && error_is(error, "snapshot-missing")) {
        error_done(error);
        return 0;
    }
    if (r < 0 && !is_about_one_version(error))
        return r;
    if (r < 0 || !original_is_present_as(copy, &original, &there))
        return error_set(error, "snapshot-exists", EEXIST, "'%s' has %s snapshot of this name",
                         store_name(copy->destination),
                         r == 0                      ? "another"
                         : error_is_untrusted(error) ? "an untrusted"
                                                     : "an unreadable");
    entry->outcome = COPY_PRESENT;
    return 0;
}

static int copy_entry(const struct store_copy *copy, struct copied_version *entry)
{
    CLEANUP(original_done) struct original original = {0};
    int r;

    if (entry->outcome == COPY_PRESENT || copy->dry_run)
        return 0;
    r = open_entry(copy, entry, &original);
    if (r == 0 && original.embedding)
        r = embedding_open_models(original.embedding, copy->models, &entry->error);
    return r < 0 ? r : original_copy(copy, &original, &entry->error);
}

static void fail_entry(struct copied_version *entry, int result)
{
    entry->outcome = COPY_FAILED;
    entry->result =
        error_wrap(&entry->error, result, "Can't copy %s@%s", entry->id, entry->version);
}

/* A part of a group is of no use. The first `copied` members are in the destination. They stay if
 * another attempt can complete the group. */
static void fail_members(const struct store_copy *copy, struct copied_version *members,
                         size_t count, size_t copied, const struct copied_version *cause)
{
    for (size_t i = 0; i < count; i++) {
        struct copied_version *entry = &members[i];
        CLEANUP(free_ptr) char *reference = text_format("%s@%s", entry->id, entry->version);

        if (entry->outcome != COPY_DONE || (i < copied && !is_about_one_version(&cause->error)))
            continue;
        if (i < copied)
            (void)store_delete(copy->destination, reference, NULL);
        fail_entry(entry,
                   error_set(&entry->error, "group-incomplete", 0,
                             "%s@%s of its group was not copied", cause->id, cause->version));
    }
}

/* Copies a version with its group. Returns whether to continue with others. */
static bool copy_members(const struct store_copy *copy, struct copied_version *members,
                         size_t count)
{
    size_t compared = 0, copied = 0;
    struct copied_version *cause;
    int r = 0;

    while (compared < count && (r = compare_with_destination(copy, &members[compared])) == 0)
        compared++;
    while (r == 0 && copied < count && (r = copy_entry(copy, &members[copied])) == 0)
        copied++;
    if (r == 0)
        return true;
    cause = &members[compared < count ? compared : copied];
    fail_entry(cause, r);
    fail_members(copy, members, count, copied, cause);
    return may_copy_others(copy, cause);
}

/* Copies the last entry. Returns whether to continue with others. */
static bool copy_last_entry(const struct store_copy *copy, struct copy_report *report)
{
    const size_t first = report->count - 1;
    struct error failure = ERROR_INIT;
    int r = interrupt_check(&failure);
    struct copied_version *members;

    if (r == 0)
        r = add_members(copy, report, &failure);
    members = &report->versions[first];
    if (r == 0)
        return copy_members(copy, members, report->count - first);
    error_move(&members->error, &failure);
    fail_entry(members, r);
    fail_members(copy, members, report->count - first, 0, members);
    return may_copy_others(copy, members);
}

int store_copy_run(const struct store_copy *copy, struct copy_report *report, struct error *error)
{
    CLEANUP(store_page_done) struct store_page selected = STORE_PAGE_INIT;
    int r = copy->reference_count ? 0 : select_reference(copy, NULL, &selected, error);

    for (size_t i = 0; r == 0 && i < copy->reference_count; i++)
        r = select_reference(copy, copy->references[i], &selected, error);
    for (size_t i = 0; r == 0 && i < selected.count; i++) {
        const struct snapshot_name *name = &selected.names[i];

        if (report_has_version(report, name->id, name->version))
            continue;
        r = add_to_report(report, name->id, name->version, error);
        if (r == 0 && !copy_last_entry(copy, report))
            break;
    }
    return r;
}

void copy_report_done(struct copy_report *report)
{
    for (size_t i = 0; i < report->count; i++) {
        free(report->versions[i].id);
        free(report->versions[i].version);
        error_done(&report->versions[i].error);
    }
    free(report->versions);
    *report = COPY_REPORT_INIT;
}
