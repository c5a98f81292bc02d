/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/digests.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/basic/cleanup.h"
#include "base/basic/file-kinds.h"
#include "base/basic/json-build.h"
#include "host/state/enter.h"
#include "host/state/file-uses.h"
#include "host/state/kinds.h"
#include "operations/capture/steps.h"

/* A file that was written to so recently will change again before the freeze. */
enum { BUSY_SECONDS = 2 };

static int read_source_files(const struct capture *capture, struct file_digests *list,
                             struct error *error)
{
    const struct progress progress = phases_progress(capture->request->reporter);
    const struct file_digests_options options = {.root = capture->digests.root,
                                                 .stall_seconds = capture_timeout(capture->request),
                                                 .progress = &progress};

    return file_digests_read(list, &options, error);
}

static int compare_digest_paths(const void *a, const void *b)
{
    return strcmp(((const struct file_digest *)a)->path, ((const struct file_digest *)b)->path);
}

static int add_early_file(struct capture_digests *digests,
                          const struct file_identities_request *request, const char *path,
                          struct error *error)
{
    const unsigned uses = file_uses_find(request->uses, path);
    CLEANUP(close_fd) int fd = -1;
    enum file_reading reading;
    struct stat st;

    if (!(uses & (FILE_USE_READ | FILE_USE_MAPPED)) || uses & FILE_USE_MAPPED_FOR_WRITING ||
        (uses & FILE_USE_WRITTEN && file_may_be_log(path)) || !file_needs_checksum(request, path))
        return 0;
    fd = file_find_regular(digests->root, path, &st);
    if (fd < 0 || (uses & FILE_USE_WRITTEN && st.st_mtim.tv_sec > time(NULL) - BUSY_SECONDS))
        return 0;
    reading = file_is_sampled(uses, st.st_size) ? FILE_READ_SAMPLES : FILE_READ_UNLESS_KNOWN;
    digests->early_bytes += file_reading_bytes(reading, st.st_size);
    return file_digests_add(&digests->early, path, reading, error);
}

static int read_early_files(struct capture *capture, struct error *error)
{
    struct capture_digests *digests = &capture->digests;
    json_auto_t *uses = file_uses_read(&capture->source.tree, &capture->source.connections.outputs);
    const struct file_identities_request request =
        capture_describe_files(capture, digests->root, uses);
    int r = 0;

    for (void *at = json_object_iter(uses); r == 0 && at; at = json_object_iter_next(uses, at))
        r = add_early_file(digests, &request, json_object_iter_key(at), error);
    if (r < 0 || digests->early.count == 0)
        return r;
    qsort(digests->early.files, digests->early.count, sizeof *digests->early.files,
          compare_digest_paths);
    return read_source_files(capture, &digests->early, error);
}

int capture_digests_begin(struct capture *capture, struct error *error)
{
    capture->digests.root = open_root_of(capture->source.namespace_pid);
    if (capture->digests.root < 0)
        return error_set(error, "process-gone", errno, "Can't open the root directory");
    return capture->request->leave_running ? 0 : read_early_files(capture, error);
}

static bool set_early_checksum(const struct file_digests *early, json_t *identity, char *path)
{
    const struct file_digest wanted = {.path = path};
    const struct file_digest *file = early->count > 0 ? bsearch(&wanted, early->files, early->count,
                                                                sizeof wanted, compare_digest_paths)
                                                      : NULL;

    return file && file_identity_set_checksum(identity, file);
}

/* Appends the file to `late` and its entry to `waiting`, if it still needs to be read. */
static int add_late_file(struct capture_digests *digests, json_t *identity,
                         struct file_digests *late, json_t *waiting, struct error *error)
{
    const enum file_reading reading = file_identity_reading(identity);
    CLEANUP(free_ptr) char *path = json_read_name(json_object_get(identity, "path"));
    CLEANUP(close_fd) int fd = -1;
    struct stat st;

    if (!json_is_null(json_object_get(identity, "checksum")))
        return 0;
    (void)json_object_del(identity, "checksum");
    if (!path || set_early_checksum(&digests->early, identity, path))
        return 0;
    /* The contents of the checkpoint are gone if the source has continued to write. */
    fd = file_find_regular(digests->root, path, &st);
    if (fd < 0 || !file_identity_matches(identity, &st))
        return 0;
    if (json_array_append(waiting, identity) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Can't list the files of the workload");
    digests->late_bytes += file_reading_bytes(reading, st.st_size);
    return file_digests_add(late, path, reading, error);
}

int capture_digests_finish(struct capture *capture, struct error *error)
{
    const char *const members[] = {state_opened_files.name, state_written_files.name};
    CLEANUP(file_digests_done) struct file_digests late = {0};
    json_auto_t *waiting = json_array();
    struct similar_notes unread = {0};
    int r = 0;

    for (size_t i = 0; i < sizeof members / sizeof members[0]; i++) {
        const json_t *list = json_object_get(capture->extra_state.members, members[i]);

        for (size_t j = 0; r == 0 && j < json_array_size(list); j++)
            r = add_late_file(&capture->digests, json_array_get(list, j), &late, waiting, error);
    }
    if (r == 0)
        r = read_source_files(capture, &late, error);
    for (size_t i = 0; r == 0 && i < late.count; i++) {
        const struct file_digest *file = &late.files[i];

        if (!file_identity_set_checksum(json_array_get(waiting, i), file) && file->result < 0 &&
            file->result != -ESTALE && file->result != -ENOENT)
            similar_notes_add(&unread,
                              "Can't read %s (%s), so a restore compares only its size and time",
                              file->path, strerror(-file->result));
    }
    similar_notes_report(&unread, capture->request->reporter, "file-unread");
    return r;
}

void capture_digests_done(struct capture_digests *digests)
{
    close_fd(&digests->root);
    file_digests_done(&digests->early);
}
