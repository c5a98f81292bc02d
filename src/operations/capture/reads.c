/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/reads.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"
#include "data/model/fingerprint.h"
#include "data/model/lookup.h"
#include "host/compare/read-list.h"
#include "host/compare/table.h"
#include "host/files/path.h"
#include "host/reads/record.h"
#include "host/reads/recorder.h"
#include "host/reads/rules.h"
#include "host/state/file-uses.h"
#include "host/workload/own-files.h"
#include "operations/capture/start-check.h"
#include "operations/capture/start-record.h"
#include "operations/capture/steps.h"

enum { LARGE_BYTES = 1 << 20 };

#define PATHS_TOO_LONG "The paths that the workload has used are too long for a snapshot"

bool capture_reads_are_binding(const struct capture *capture)
{
    return capture->request->reads || hooks_are_chosen(&capture->request->hooks);
}

/* -ENOENT: the source has never had a recorder. */
static int ask_source_recorder(struct capture *capture, json_t **ret_record)
{
    const struct workload *workload = capture->source.workload;
    CLEANUP(free_ptr) char *path = NULL;
    CLEANUP(close_fd) int file = -1;

    if (capture->request->reads && capture->request->reads->socket_file < 0)
        return -ESRCH;
    if (capture->request->reads)
        return recorder_ask(capture->request->reads->socket_file, ret_record,
                            &capture->reads.session);
    if (!workload || workload->mode != WORKLOAD_OWN_PIDS)
        return -ENOENT;
    path = workload_path(capture->request->state, workload->name, RECORDER_SOCKET);
    file = open(path, O_PATH | O_NOFOLLOW | O_CLOEXEC);
    return file < 0 ? -errno : recorder_ask(file, ret_record, &capture->reads.session);
}

/* Takes `problem`. With the flag or the label, capture_start_record_check() refuses the start. */
static void note_missing_record(struct capture *capture, char *problem)
{
    capture->reads.problem = problem;
    if (!capture->before_hooks && capture_reads_are_binding(capture) &&
        !capture_start_record_is_required(capture))
        reporter_notef(
            capture->request->reporter,
            "%s, so a restore compares only its model and its open files [reads-unknown]", problem);
}

/* Returns a new reference, or NULL. */
static json_t *receive_source_record(struct capture *capture)
{
    json_auto_t *record = NULL;
    const int r = ask_source_recorder(capture, &record);

    if (r == -EOVERFLOW)
        note_missing_record(
            capture, text_format("The workload has read more than %d files, or too many at once",
                                 READ_LASTING_FILES_MAXIMUM));
    else if (r == -EFBIG)
        note_missing_record(capture, text_copy(PATHS_TOO_LONG));
    else if (r < 0 && r != -ENOENT)
        note_missing_record(
            capture,
            text_format("The recorder of the workload does not answer (%s)", strerror(-r)));
    else if (json_object_get(record, "problem"))
        note_missing_record(capture, text_copy(json_member_text(record, "problem")));
    return json_object_get(record, "files") ? json_incref(record) : NULL;
}

static json_t *index_by_real_path(const json_t *list)
{
    json_t *entries = json_object();

    for (size_t i = 0; i < json_array_size(list); i++) {
        CLEANUP(free_ptr) char *real = read_file_real_path(json_array_get(list, i));

        (void)json_object_set_nocheck(entries, real, json_array_get(list, i));
    }
    return entries;
}

/* A file is recorded when it is closed. One that is still open is compared as that, and a restore
 * may have to bring it back first. */
static void mark_files_in_use(struct capture *capture, json_t *uses)
{
    for (void *at = json_object_iter(uses); at; at = json_object_iter_next(uses, at)) {
        const char *real = json_object_iter_key(at);
        json_t *entry = json_object_get(capture->reads.files, real);

        if (entry && capture->reads.start)
            continue;
        if (!entry || file_uses_find(uses, real) & (FILE_USE_WRITTEN | FILE_USE_MAPPED_FOR_WRITING))
            (void)json_object_set_new_nocheck(capture->reads.files, real, json_object());
        else if (!json_object_get(entry, "changed") && !json_object_get(entry, "real"))
            (void)json_object_set_new(entry, "exempt", json_true());
    }
}

struct read_check {
    const json_t *document;
    const struct file_opener *opener;
    struct read_findings *findings; /* shared with the helper */
};

void free_read_findings(struct read_findings **findings)
{
    if (*findings)
        helper_memory_free(*findings, sizeof **findings);
}

static int run_read_check(void *context, const struct progress *progress, struct error *error)
{
    const struct read_check *check = context;

    (void)progress;
    return read_files_compare(check->document, check->opener, check->findings, error);
}

int capture_reads_compare(const json_t *document, const struct file_opener *opener,
                          struct read_findings **ret_findings, struct error *error)
{
    *ret_findings = helper_memory(sizeof **ret_findings);
    if (!*ret_findings)
        return error_set(error, "out-of-memory", ENOMEM, "Can't compare the files that were read");
    return helper_run(run_read_check, &(struct read_check){document, opener, *ret_findings}, NULL,
                      error);
}

int capture_reads_take(struct capture *capture, const struct file_opener *opener,
                       struct error *error)
{
    CLEANUP(free_read_findings) struct read_findings *findings = NULL;
    json_auto_t *record = receive_source_record(capture), *only_files = NULL, *uses = NULL;
    json_t *list = json_object_get(record, "files");
    int r;

    if (!record || capture->before_hooks)
        return 0;
    only_files = json_build("{sO}", "files", list);
    r = json_array_size(list) > 0 ? capture_reads_compare(only_files, opener, &findings, error) : 0;
    if (r < 0)
        return r;
    for (size_t i = 0; findings && i < json_array_size(list); i++) {
        const enum file_difference difference = findings->differences[i];
        json_t *entry = json_array_get(list, i);

        if (difference != DIFFERENCE_NONE && json_object_get(record, "paths"))
            (void)json_object_set_new(entry, "differs", json_true());
        if (difference == DIFFERENCE_CHANGED || difference == DIFFERENCE_DOUBTFUL)
            (void)json_object_set_new(entry, "changed",
                                      json_boolean(difference == DIFFERENCE_CHANGED));
    }
    capture->reads.files = index_by_real_path(list);
    uses = file_uses_read(&capture->source.tree, &capture->source.connections.outputs);
    if (json_object_get(record, "paths")) {
        capture->reads.start = json_incref(record);
        capture->reads.paths = index_by_real_path(json_object_get(record, "paths"));
        capture_start_record_prepare(capture, opener->root, uses);
    }
    mark_files_in_use(capture, uses);
    return 0;
}

/* A complete record also has the files that the start has only written or looked at. */
static bool has_one_of_facts(const json_t *entry, unsigned facts)
{
    return !json_object_get(entry, "facts") || capture_start_record_facts(entry) & facts;
}

enum read_history capture_reads_find(const struct capture_reads *reads, int root, int fd)
{
    CLEANUP(free_ptr) char *real = reads->files && fd >= 0 ? model_real_path(root, fd) : NULL;
    const json_t *entry = json_object_get(reads->files, real);

    if (!entry || !has_one_of_facts(entry, FACT_READ | FACT_READ_BACK | FACT_OPEN))
        return HISTORY_UNKNOWN;
    if (!fingerprint_exists(entry))
        return HISTORY_USED;
    /* For a model, a write between the samples is enough. */
    return json_object_get(entry, "changed") ? HISTORY_CHANGED : HISTORY_READ;
}

json_t *capture_reads_list_large(const struct capture_reads *reads, const char *folder)
{
    json_t *paths = json_array(), *entry;
    const char *real;

    json_object_foreach(reads->files, real, entry)
    {
        if (json_integer_value(json_object_get(entry, "bytes")) >= LARGE_BYTES &&
            has_one_of_facts(entry, FACT_READ | FACT_READ_BACK) &&
            (!folder[1] || path_is_within(real, folder)))
            (void)json_array_append_new(paths, json_string(real));
    }
    return paths;
}

void capture_reads_exempt(struct capture_reads *reads, int root, int fd)
{
    CLEANUP(free_ptr) char *real = reads->files && fd >= 0 ? model_real_path(root, fd) : NULL;
    json_t *files = real ? reads->files : NULL, *entry = json_object_get(files, real);

    (void)json_object_set_new(json_object_get(reads->paths, real), "exempt", json_true());
    if (entry)
        (void)json_object_set_new(entry, "exempt", json_true());
    for (void *at = entry ? NULL : json_object_iter(files); at;
         at = json_object_iter_next(files, at))
        if (path_is_within(json_object_iter_key(at), real))
            (void)json_object_set_new(json_object_iter_value(at), "exempt", json_true());
}

void capture_reads_exempt_listing(struct capture_reads *reads, int root, const char *folder)
{
    CLEANUP(close_fd) int fd = reads->paths ? file_open_in_root(root, folder, O_PATH, 0) : -1;
    CLEANUP(free_ptr) char *real = fd < 0 ? NULL : model_real_path(root, fd);

    (void)json_object_del(json_object_get(reads->paths, real), "names");
}

static json_t *describe_counted_files(const struct capture *capture)
{
    struct similar_notes changed = {0};
    json_t *list = json_array(), *entry;
    const char *real;

    json_object_foreach(capture->reads.files, real, entry)
    {
        CLEANUP(free_ptr) char *path = json_read_name(json_object_get(entry, "path"));

        if (!fingerprint_exists(entry) || json_object_get(entry, "exempt") ||
            own_files_contain(capture->created.own.saved, real))
            continue;
        if (json_is_true(json_object_get(entry, "changed")) && capture_reads_are_binding(capture))
            similar_notes_add(&changed, READ_FILE_CHANGED_NOTE, path);
        (void)json_object_del(entry, "changed");
        if (!capture_reads_are_binding(capture)) /* so it has no hash of the whole file */
            (void)json_object_del(entry, "timed");
        (void)json_array_append(list, entry);
    }
    similar_notes_report(&changed, capture->request->reporter, "file-changed");
    return json_build("{s{sb so}}", READ_FILES_NAME, "binding",
                      (int)capture_reads_are_binding(capture), "files", list);
}

static int save_read_document(struct capture *capture, const char *name, const json_t *document,
                              struct error *error)
{
    CLEANUP(free_ptr) char *text = json_dumps(document, JSON_COMPACT);
    CLEANUP(close_fd) int fd = -1;
    int r;

    if (text && !read_files_fit(text, strlen(text)))
        return error_set(error, "reads-unknown", 0, PATHS_TOO_LONG);
    fd = file_open_beneath(snapshot_writer_directory(capture->snapshot.writer), name,
                           O_WRONLY | O_CREAT | O_EXCL, 0600);
    r = fd < 0 ? fd : !text ? -ENOMEM : file_write_all(fd, text, strlen(text));
    return r < 0 ? error_set(error, r == -ENOSPC ? "disk-full" : "snapshot-write", r,
                             "Can't write %s", name)
                 : 0;
}

int capture_reads_save(struct capture *capture, struct error *error)
{
    json_auto_t *documents = NULL;
    int r = 0;

    if (!capture->reads.files)
        return 0;
    documents = capture->reads.start ? capture_start_record_describe(capture)
                                     : describe_counted_files(capture);
    for (void *at = json_object_iter(documents); r == 0 && at;
         at = json_object_iter_next(documents, at))
        r = save_read_document(capture, json_object_iter_key(at), json_object_iter_value(at),
                               error);
    return r;
}

void capture_reads_done(struct capture_reads *reads)
{
    json_decref(STEAL_PTR(reads->files));
    json_decref(STEAL_PTR(reads->start));
    json_decref(STEAL_PTR(reads->paths));
    json_decref(STEAL_PTR(reads->patterns));
    json_decref(STEAL_PTR(reads->databases));
    free(STEAL_PTR(reads->problem));
    close_fd(&reads->session);
}
