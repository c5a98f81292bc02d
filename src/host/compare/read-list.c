/* SPDX-License-Identifier: Apache-2.0 */
#include "host/compare/read-list.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/json-shape.h"
#include "base/basic/text.h"
#include "data/model/fingerprint.h"
#include "host/compare/compare.h"

enum { DEPTH_MAXIMUM = 8, VALUES_MAXIMUM = 8 << 20 };

/* Of the sentences in a finding. Further files are only counted. */
enum { REFUSED_BYTES = 3000, SAMPLED_BYTES = 512 };

bool read_files_fit(const char *text, size_t length)
{
    return length <= READ_DOCUMENT_MAXIMUM &&
           json_shape(text, length, DEPTH_MAXIMUM, VALUES_MAXIMUM) == JSON_SHAPE_SOUND;
}

int read_files_load(int fd, json_t **ret_document, struct error *error)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", fd), *text = NULL;
    json_auto_t *document = NULL;
    const json_t *files;
    size_t length = 0;
    int r = file_read(AT_FDCWD, link, READ_DOCUMENT_MAXIMUM, &text, &length);

    if (r < 0 && r != -EFBIG)
        return error_set(error, "snapshot-read", r, "Can't read " READ_FILES_NAME);
    document = r < 0 || !read_files_fit(text, length) ? NULL : json_loadb(text, length, 0, NULL);
    files = json_object_get(document, "files");
    if (!json_is_array(files) || json_array_size(files) > READ_FILES_MAXIMUM ||
        json_array_size(json_object_get(document, "paths")) > READ_PATHS_MAXIMUM)
        return error_set(error, "snapshot-manifest", EBADMSG, READ_FILES_NAME " is invalid");
    *ret_document = json_incref(document);
    return 0;
}

char *read_file_real_path(const json_t *entry)
{
    const json_t *real = json_object_get(entry, "real");

    return json_read_name(real ? real : json_object_get(entry, "path"));
}

json_t *read_file_unknown(void)
{
    return json_build("{ss}", "digest", "");
}

enum file_expectation read_entry_expectation(const json_t *entry, bool is_file)
{
    const char *type = json_member_text(entry, "type");

    if (is_file)
        return fingerprint_exists(entry) ? EXPECT_FINGERPRINT : EXPECT_FILE;
    if (text_equal(type, READ_TYPE_FILE))
        return json_object_get(entry, "log")         ? EXPECT_SAME_LOG
               : json_object_get(entry, "libraries") ? EXPECT_LIBRARIES
                                                     : EXPECT_FILE;
    return text_equal(type, READ_TYPE_NONE)     ? EXPECT_ABSENCE
           : text_equal(type, READ_TYPE_FOLDER) ? EXPECT_FOLDER
           : text_equal(type, READ_TYPE_LINK)   ? EXPECT_LINK
                                                : EXPECT_UNKNOWN;
}

static enum file_origin choose_origin(const json_t *entry)
{
    return json_object_get(entry, "rewritten")  ? FILE_WAS_REWRITTEN
           : json_object_get(entry, "own")      ? FILE_WAS_WRITTEN
           : json_object_get(entry, "unopened") ? FILE_WAS_LOOKED_AT
                                                : FILE_WAS_READ;
}

/* A complete record has entries of their own for the links. Any other does not show what the
 * program would do without a file. */
static int add_read_rows(struct file_table *table, const json_t *list, bool are_files,
                         bool is_complete, struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < json_array_size(list); i++) {
        const json_t *entry = json_array_get(list, i);
        const enum file_expectation expects = read_entry_expectation(entry, are_files);
        CLEANUP(free_ptr) char *path = json_read_name(json_object_get(entry, "path"));

        if (!path || *path != '/')
            return error_set(error, "snapshot-manifest", EBADMSG,
                             READ_FILES_NAME " has an invalid path");
        r = file_table_add(
            table,
            (struct file_row){
                .path = STEAL_PTR(path),
                .real = are_files ? json_read_name(json_object_get(entry, "real")) : NULL,
                .follows_path = !is_complete,
                .saved = entry,
                .origin = choose_origin(entry),
                .expects = expects,
                .if_missing = is_complete && !json_object_get(entry, "optional") ? EFFECT_REFUSE
                                                                                 : EFFECT_NONE,
                .if_doubtful = is_complete ? EFFECT_REFUSE : EFFECT_NOTE_SAMPLED,
                .if_changed = EFFECT_REFUSE,
                .may_be_denied =
                    !is_complete || expects == EXPECT_ABSENCE || json_object_get(entry, "rights")},
            error);
    }
    return r;
}

int read_files_compare(const json_t *document, const struct file_opener *opener,
                       struct read_findings *ret_findings, struct error *error)
{
    const json_t *paths = json_object_get(document, "paths");
    CLEANUP(file_table_done)
    struct file_table table = {.root = opener->root, .exempt = json_object_get(document, "exempt")};
    CLEANUP(free_ptr) char *refused = NULL, *sampled = NULL;
    int r = add_read_rows(&table, json_object_get(document, "files"), true, paths != NULL, error);

    if (r == 0)
        r = add_read_rows(&table, paths, false, true, error);
    if (r == 0)
        r = file_table_compare_as(&table, opener, error);
    if (r < 0)
        return r;
    for (size_t i = 0; i < table.count && i < sizeof ret_findings->differences; i++)
        ret_findings->differences[i] = (unsigned char)table.rows[i].difference;
    refused = file_table_format(&table, EFFECT_REFUSE, REFUSED_BYTES);
    sampled = file_table_format(&table, EFFECT_NOTE_SAMPLED, SAMPLED_BYTES);
    ret_findings->is_binding = json_is_true(json_object_get(document, "binding"));
    (void)snprintf(ret_findings->refused, sizeof ret_findings->refused, "%s",
                   refused ? refused : "");
    (void)snprintf(ret_findings->sampled, sizeof ret_findings->sampled, "%s",
                   sampled ? sampled : "");
    return 0;
}
