/* SPDX-License-Identifier: Apache-2.0 */
/* Shows the record of the files that a workload has used (host/compare/read-list.h). */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "data/blob/blob.h"
#include "data/format/manifest.h"
#include "data/snapshot/snapshot.h"
#include "host/compare/read-list.h"
#include "programs/snapshotctl/inspect.h"
#include "programs/snapshotctl/output.h"

static bool entry_has_member(const json_t *entry, const char *member)
{
    return json_object_get(entry, member) != NULL;
}

/* `*ret_document` is NULL if the snapshot has no such file. */
static int load_record_part(const struct snapshot *snapshot, const char *name,
                            json_t **ret_document, struct error *error)
{
    const struct manifest_file *file = manifest_find(snapshot_contents(snapshot), name);
    CLEANUP(close_blob) struct blob *blob = NULL;
    CLEANUP(free_ptr) char *text = NULL;
    size_t length = 0;
    int r;

    *ret_document = NULL;
    if (!file)
        return 0;
    text = file->bytes <= READ_DOCUMENT_MAXIMUM ? malloc(file->bytes + 1) : NULL;
    r = text ? blob_open(snapshot_blobs(snapshot), name, &blob) : -EFBIG;
    if (r == 0)
        r = blob_read(blob, 0, text, file->bytes, &length);
    if (r < 0)
        return blobs_report(snapshot_blobs(snapshot), name, r, error);
    *ret_document = read_files_fit(text, length) ? json_loadb(text, length, 0, NULL) : NULL;
    return *ret_document ? 0 : error_set(error, "snapshot-damaged", EBADMSG, "%s is invalid", name);
}

static const char *describe_expected_folder(const json_t *entry)
{
    if (!entry_has_member(entry, "names"))
        return "a folder";
    if (entry_has_member(entry, "endings"))
        return "same names of a kind";
    return entry_has_member(entry, "modules") ? "same modules" : "same names";
}

static const char *describe_expectation(const json_t *entry, enum file_expectation expects)
{
    switch (expects) {
    case EXPECT_ABSENCE:
        return "missing";
    case EXPECT_FOLDER:
        return describe_expected_folder(entry);
    case EXPECT_LINK:
        return "same target";
    case EXPECT_FILE:
        return entry_has_member(entry, "created") ? "not another's"
               : entry_has_member(entry, "bytes") ? "same size"
                                                  : "a file";
    case EXPECT_FINGERPRINT:
        if (!*json_member_text(entry, "digest"))
            return "missing";
        if (!entry_has_member(entry, "samples"))
            return "same contents";
        return !entry_has_member(entry, "timed")  ? "same samples"
               : entry_has_member(entry, "whole") ? "same contents"
                                                  : "same samples and time";
    case EXPECT_SAME_LOG:
        return "not rotated";
    case EXPECT_LIBRARIES:
        return "same libraries";
    default:
        return "missing";
    }
}

static const char *describe_use(const json_t *entry, enum file_expectation expects)
{
    if (expects == EXPECT_ABSENCE)
        return entry_has_member(entry, "own") ? "looked for or removed" : "looked for";
    if (expects == EXPECT_UNKNOWN)
        return "looked for, and created";
    if (entry_has_member(entry, "rights"))
        return "access denied";
    if (entry_has_member(entry, "names"))
        return "listed";
    if (entry_has_member(entry, "own"))
        return expects == EXPECT_FOLDER || expects == EXPECT_LINK ? "created" : "written";
    if (expects == EXPECT_LINK)
        return "followed";
    return expects == EXPECT_LIBRARIES ||
                   (expects == EXPECT_FINGERPRINT && !entry_has_member(entry, "unopened"))
               ? "read"
               : "looked at";
}

static void add_path_row(json_t *rows, const char *path, const char *expected, const char *why)
{
    (void)json_object_set_new_nocheck(rows, path,
                                      json_build("{so ss so sb}", "path", json_text(path),
                                                 "expected", expected, "why", json_text(why),
                                                 "optional", 0));
}

static void add_present_rows(json_t *rows, const char *folder, const json_t *names)
{
    for (size_t i = 0; i < json_array_size(names); i++) {
        CLEANUP(free_ptr) char *name = json_read_name(json_array_get(names, i));
        CLEANUP(free_ptr) char *path = text_format("%s/%s", folder, name ? name : "");

        add_path_row(rows, path, "a file", "looked at, in an installed package");
    }
}

static void add_entry_rows(json_t *rows, const json_t *document, const char *list_name)
{
    const json_t *list = json_object_get(document, list_name);

    for (size_t i = 0; i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);
        const enum file_expectation expects =
            read_entry_expectation(entry, text_equal(list_name, "files"));
        const char *expected = describe_expectation(entry, expects);
        CLEANUP(free_ptr) char *path = read_file_real_path(entry);

        if (!path)
            continue;
        add_path_row(rows, path, expected, describe_use(entry, expects));
        if (entry_has_member(entry, "optional") && !text_equal(expected, "missing"))
            (void)json_object_set_new(json_object_get(rows, path), "optional", json_true());
        add_present_rows(rows, path, json_object_get(entry, "present"));
    }
}

/* `reasons`: a member of READ_EXCUSES_NAME. */
static void add_excuse_rows(json_t *rows, json_t *reasons, bool are_ignored)
{
    const char *reason;
    json_t *paths;

    json_object_foreach(reasons, reason, paths)
    {
        for (size_t i = 0; i < json_array_size(paths); i++) {
            CLEANUP(free_ptr) char *path = json_read_name(json_array_get(paths, i));
            json_t *row = json_object_get(rows, path);

            if (path && are_ignored)
                add_path_row(rows, path, "anything", reason);
            else if (json_is_true(json_object_get(row, "optional")))
                (void)json_object_set_new(
                    row, "why", json_sprintf("%s; %s", json_member_text(row, "why"), reason));
        }
    }
}

static int compare_path_rows(const void *a, const void *b)
{
    return strcmp(json_member_text(*(json_t *const *)a, "path"),
                  json_member_text(*(json_t *const *)b, "path"));
}

static json_t *sort_path_rows(json_t *rows)
{
    CLEANUP(free_ptr) json_t **sorted = allocate((json_object_size(rows) + 1) * sizeof(json_t *));
    json_t *list = json_array();
    size_t count = 0;

    for (void *at = json_object_iter(rows); at; at = json_object_iter_next(rows, at))
        sorted[count++] = json_object_iter_value(at);
    qsort((void *)sorted, count, sizeof(json_t *), compare_path_rows);
    for (size_t i = 0; i < count; i++)
        (void)json_array_append(list, sorted[i]);
    return list;
}

static void add_other_input(json_t *inputs, const char *input, const char *use)
{
    (void)json_array_append_new(
        inputs, json_build("{so so}", "input", json_text(input), "why", json_text(use)));
}

static json_t *list_other_inputs(const json_t *start, const json_t *machine)
{
    json_t *inputs = json_array();

    if (json_is_true(json_object_get(start, "memory_limit")))
        add_other_input(inputs, "the memory limit", "read");
    for (size_t i = 0; i < json_array_size(machine); i++) {
        const json_t *name = json_array_get(machine, i);
        CLEANUP(free_ptr) char *use = json_read_name(json_object_get(name, "use"));
        CLEANUP(free_ptr) char *why = text_format("used in %s", use ? use : "");
        CLEANUP(free_ptr)
        char *input = text_format("the host name or address %s", json_member_text(name, "name"));

        add_other_input(inputs, input, why);
    }
    return inputs;
}

int inspect_reads_describe(const struct snapshot *snapshot, json_t **ret_record,
                           struct error *error)
{
    const json_t *start = json_object_get(snapshot_manifest(snapshot), START_RECORD_MEMBER);
    json_auto_t *files = NULL, *first = NULL, *excuses = NULL, *rows = json_object();
    int r = load_record_part(snapshot, READ_FILES_NAME, &files, error);

    if (r == 0 && !files)
        return error_set(error, "reads-unknown", 0,
                         "%s@%s has no record of the files that its workload has used",
                         snapshot_id(snapshot), snapshot_version(snapshot));
    if (r == 0)
        r = load_record_part(snapshot, READ_FIRST_NAME, &first, error);
    if (r == 0)
        r = load_record_part(snapshot, READ_EXCUSES_NAME, &excuses, error);
    if (r < 0)
        return r;
    add_entry_rows(rows, files, "files");
    add_entry_rows(rows, files, "paths");
    add_entry_rows(rows, first, "files");
    add_entry_rows(rows, first, "paths");
    add_excuse_rows(rows, json_object_get(excuses, "ignored"), true);
    add_excuse_rows(rows, json_object_get(excuses, "optional"), false);
    *ret_record = json_build("{ss ss sb so so}", "id", snapshot_id(snapshot), "version",
                             snapshot_version(snapshot), "complete", start != NULL, "paths",
                             sort_path_rows(rows), "inputs",
                             list_other_inputs(start, json_object_get(files, "machine")));
    return 0;
}

void inspect_reads_print(FILE *stream, const json_t *record)
{
    const json_t *paths = json_object_get(record, "paths");
    const json_t *inputs = json_object_get(record, "inputs");
    struct table *table = table_new("EXPECTED|WHY|PATH");

    for (size_t i = 0; i < json_array_size(paths); i++) {
        const json_t *row = json_array_get(paths, i);

        table_add(table, text_format("%s%s", json_member_text(row, "expected"),
                                     json_is_true(json_object_get(row, "optional")) ? ", or missing"
                                                                                    : ""));
        table_add(table, text_copy(json_member_text(row, "why")));
        table_add(table, text_copy(json_member_text(row, "path")));
    }
    table_print(table, stream);
    table_free(table);
    if (json_array_size(paths) == 0)
        (void)fputs("The record has no paths.\n", stream);
    for (size_t i = 0; i < json_array_size(inputs); i++) {
        const json_t *row = json_array_get(inputs, i);
        CLEANUP(free_ptr)
        char *line = text_format("A restore also compares %s, which the start has %s.",
                                 json_member_text(row, "input"), json_member_text(row, "why"));

        print_safe(stream, line);
        (void)fputc('\n', stream);
    }
}
