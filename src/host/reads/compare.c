/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/compare.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-shape.h"
#include "base/basic/text.h"
#include "data/copy/thread-pool.h"
#include "data/model/fingerprint.h"
#include "host/reads/compare-paths.h"
#include "host/state/digest-cache.h"
#include "host/state/file-digests.h"

enum { THREADS = 8, FILES_OF_THREAD = 64 }; /* on a new machine, they wait for the disk */
enum { DEPTH_MAXIMUM = 8, VALUES_MAXIMUM = 8 << 20 };

struct read_comparison {
    const json_t *files, *paths, *exempt;
    int root;
    unsigned char *verdicts;
    atomic_size_t next;
};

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

json_t *read_file_stamp(int fd, const char *real)
{
    char hex[DIGEST_HEX_LENGTH + 1];
    struct digest stamp;
    struct stat st;

    if (fstat(fd, &st) < 0 || !file_stamp(fd, real, &st, &stamp))
        return NULL;
    digest_to_hex(&stamp, hex);
    return json_string(hex);
}

bool read_file_has_stamp(const json_t *entry, int fd, const char *real, const struct stat *st)
{
    const char *former = json_string_value(json_object_get(entry, "stamp"));
    char hex[DIGEST_HEX_LENGTH + 1];
    struct digest stamp;

    if (!former || !file_stamp(fd, real, st, &stamp))
        return false;
    digest_to_hex(&stamp, hex);
    return text_equal(hex, former);
}

static enum read_verdict judge_open_failure(int result, bool is_complete)
{
    if (result == -EACCES && is_complete)
        return READ_UNREADABLE;
    return result == -ENOENT || result == -ENOTDIR || result == -EINVAL || result == -ELOOP ||
                   result == -EACCES
               ? READ_ABSENT
               : READ_UNREADABLE;
}

/* A complete record has entries of their own for the links. */
static enum read_verdict judge_read_file(const json_t *entry, int root, bool is_complete)
{
    CLEANUP(free_ptr) char *real = read_file_real_path(entry);
    CLEANUP(free_ptr)
    char *path =
        is_complete ? text_copy_or_null(real) : json_read_name(json_object_get(entry, "path"));
    CLEANUP(close_fd) int handle = -1, fd = -1;
    json_auto_t *inode = NULL;
    struct stat st;
    int r;

    if (!path || !real || !fingerprint_exists(entry))
        return READ_ABSENT;
    handle = file_find_regular(root, path, &st);
    if (handle == -ENOENT && !text_equal(path, real))
        handle = file_find_regular(root, real, &st);
    if (handle < 0)
        return judge_open_failure(handle, is_complete);
    inode = json_object_get(entry, "database") ? json_sprintf("%ju", (uintmax_t)st.st_ino) : NULL;
    if (inode && !json_equal(inode, json_object_get(entry, "database")))
        return READ_REPLACED;
    if (read_file_has_stamp(entry, handle, real, &st))
        return READ_SAME;
    fd = file_reopen(handle);
    if (fd == -EACCES && json_object_get(entry, "unopened"))
        return READ_SAME;
    if (fd < 0)
        return judge_open_failure(fd, is_complete);
    fingerprint_read_ahead(entry, fd);
    r = fingerprint_matches(entry, fd);
    if (r <= 0)
        return r < 0 ? READ_UNREADABLE : READ_CHANGED;
    if (json_object_get(entry, "timed") && !fingerprint_has_time_of(entry, fd))
        return READ_SAMPLED;
    return fingerprint_may_miss_write(entry, fd) ? READ_SAMPLED : READ_SAME;
}

static enum read_verdict judge_read_entry(const struct read_comparison *comparison, size_t index)
{
    const size_t files = json_array_size(comparison->files);
    CLEANUP(free_ptr) char *difference = NULL;

    if (index < files)
        return judge_read_file(json_array_get(comparison->files, index), comparison->root,
                               comparison->paths != NULL);
    difference = read_path_find_difference(json_array_get(comparison->paths, index - files),
                                           comparison->exempt, comparison->root);
    return difference ? READ_CHANGED : READ_SAME;
}

static size_t count_read_entries(const struct read_comparison *comparison)
{
    return json_array_size(comparison->files) + json_array_size(comparison->paths);
}

static int judge_next_files(void *context, unsigned thread, const atomic_bool *stop,
                            struct error *error)
{
    struct read_comparison *comparison = context;

    (void)thread;
    (void)stop;
    (void)error;
    for (size_t i; (i = atomic_fetch_add(&comparison->next, 1)) < count_read_entries(comparison);)
        comparison->verdicts[i] = (unsigned char)judge_read_entry(comparison, i);
    return 0;
}

// NOLINTNEXTLINE(readability-non-const-parameter): the threads write to it
int read_files_compare(const json_t *document, const struct file_opener *opener,
                       unsigned char *ret_verdicts, struct error *error)
{
    struct read_comparison comparison = {.files = json_object_get(document, "files"),
                                         .paths = json_object_get(document, "paths"),
                                         .exempt = json_object_get(document, "exempt"),
                                         .root = opener->root,
                                         .verdicts = ret_verdicts};
    const size_t threads = 1 + count_read_entries(&comparison) / FILES_OF_THREAD;
    int r = opener->user ? file_opener_assume_rights(opener) : 0;

    if (r < 0)
        return error_set(error, "system", r, "Can't open files with the rights of the workload");
    return parallel_run(threads < THREADS ? (unsigned)threads : THREADS, judge_next_files,
                        &comparison, error);
}
