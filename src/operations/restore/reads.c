/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/restore/reads.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>

#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/reads/compare-paths.h"
#include "host/reads/compare.h"
#include "operations/restore/steps.h"

/* A text is empty if no file is like that. */
struct read_findings {
    bool is_binding;
    char changed[4 * PATH_MAX], sampled[4 * PATH_MAX];
};

struct read_job {
    const struct restore_reads *reads;
    const struct file_opener *opener;
};

static void store_finding(char *buffer, size_t size, struct similar_notes *notes)
{
    CLEANUP(free_ptr) char *text = similar_notes_take(notes);

    (void)snprintf(buffer, size, "%s", text ? text : "");
}

static void note_read_verdict(const json_t *entry, enum read_verdict verdict, bool is_complete,
                              struct similar_notes *changed, struct similar_notes *sampled)
{
    CLEANUP(free_ptr)
    char *path = verdict == READ_SAME ? NULL : json_read_name(json_object_get(entry, "path"));

    if (!path)
        return;
    if (verdict == READ_CHANGED || (verdict == READ_SAMPLED && is_complete))
        similar_notes_add(changed, "%s has changed since the workload %s it", path,
                          json_object_get(entry, "own")        ? "wrote"
                          : json_object_get(entry, "unopened") ? "looked at"
                                                               : "read");
    else if (verdict == READ_REPLACED)
        similar_notes_add(changed, "The open database %s has been replaced", path);
    else if (verdict == READ_UNREADABLE)
        similar_notes_add(changed, "%s can't be read to compare it", path);
    else if (verdict == READ_SAMPLED)
        similar_notes_add(sampled,
                          "Only samples of %s were compared, although it was written to after "
                          "the workload read it",
                          path);
    else if (is_complete && !json_object_get(entry, "optional"))
        similar_notes_add(changed, "%s is gone", path);
}

/* The line of a cold start has room for one difference. */
static void note_first_other_path(const json_t *document, const unsigned char *verdicts, int root,
                                  struct similar_notes *changed)
{
    const json_t *paths = json_object_get(document, "paths");

    for (size_t i = 0; changed->count == 0 && i < json_array_size(paths); i++) {
        const json_t *entry = json_array_get(paths, i);
        CLEANUP(free_ptr) char *difference = NULL;

        if (verdicts[i] == READ_SAME)
            continue;
        difference = read_path_find_difference(entry, json_object_get(document, "exempt"), root);
        similar_notes_add(changed, "%s", difference ? difference : "A file has just changed");
    }
}

static int compare_listed_reads(void *context, const struct progress *progress, struct error *error)
{
    const struct read_job *job = context;
    struct read_findings *findings = job->reads->findings;
    struct similar_notes changed = {0}, sampled = {0};
    CLEANUP(free_ptr) unsigned char *verdicts = allocate(READ_FILES_MAXIMUM + READ_PATHS_MAXIMUM);
    static json_t *document; /* it ends with this helper, because freeing it takes long */
    int r = read_files_load(job->reads->fd, &document, error);
    const json_t *files = json_object_get(document, "files");
    const bool is_complete = json_object_get(document, "paths") != NULL;

    (void)progress;
    if (r == 0)
        r = read_files_compare(document, job->opener, verdicts, error);
    if (r < 0)
        return r;
    for (size_t i = 0; i < json_array_size(files) && !(is_complete && changed.count > 0); i++)
        note_read_verdict(json_array_get(files, i), verdicts[i], is_complete, &changed, &sampled);
    note_first_other_path(document, verdicts + json_array_size(files), job->opener->root, &changed);
    findings->is_binding = json_is_true(json_object_get(document, "binding"));
    store_finding(findings->changed, sizeof findings->changed, &changed);
    store_finding(findings->sampled, sizeof findings->sampled, &sampled);
    return 0;
}

int restore_reads_start(struct restore *restore, const struct file_opener *opener,
                        struct error *error)
{
    struct restore_reads *reads = &restore->reads;
    const json_t *start =
        json_object_get(snapshot_manifest(restore->snapshot), START_RECORD_MEMBER);
    int fd, r;

    if (!start && restore->options->replaces_start)
        return error_set(
            error, "reads-unknown", 0,
            "The snapshot has no complete record of the files that its start has used");
    fd = snapshot_open_file(restore->snapshot, READ_FILES_NAME);
    if (fd == -ENOENT && !start) /* Stasis has not started the source */
        return 0;
    if (fd < 0)
        return error_set(error, "snapshot-read", fd, "Can't open " READ_FILES_NAME);
    reads->fd = fd;
    reads->findings = helper_memory(sizeof *reads->findings);
    if (!reads->findings)
        return error_set(error, "out-of-memory", ENOMEM, "Can't compare the files that were read");
    r = helper_start(compare_listed_reads, &(struct read_job){reads, opener}, HELPER_IS_SILENT,
                     &reads->helper, error);
    return r == 0 && json_is_true(json_object_get(start, "open"))
               ? restore_reads_finish(restore, error)
               : r;
}

bool restore_reads_are_compared(const struct restore_reads *reads)
{
    return reads->helper && helper_poll(reads->helper, NULL) == 1;
}

int restore_reads_finish(struct restore *restore, struct error *error)
{
    const struct read_findings *findings = restore->reads.findings;
    struct reporter *reporter = restore->options->reporter;
    int r;

    if (!restore->reads.helper)
        return 0;
    r = helper_finish(restore->reads.helper, NULL, error);
    helper_free(STEAL_PTR(restore->reads.helper));
    if (r < 0)
        return r;
    if (findings->changed[0] && findings->is_binding && !restore->any_files)
        return error_set(error, "file-changed", 0, "%s", findings->changed);
    if (findings->changed[0])
        reporter_notef(reporter, "%s [file-differs]", findings->changed);
    if (findings->sampled[0])
        reporter_notef(reporter, "%s [file-sampled]", findings->sampled);
    return 0;
}

void restore_reads_done(struct restore_reads *reads)
{
    helper_free(reads->helper);
    if (reads->findings)
        helper_memory_free(reads->findings, sizeof *reads->findings);
    close_fd(&reads->fd);
}
