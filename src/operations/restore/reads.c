/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/restore/reads.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>

#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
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

static int compare_listed_reads(void *context, const struct progress *progress, struct error *error)
{
    const struct read_job *job = context;
    struct read_findings *findings = job->reads->findings;
    struct similar_notes changed = {0}, sampled = {0};
    unsigned char verdicts[READ_FILES_MAXIMUM];
    json_auto_t *document = NULL;
    int r = read_files_load(job->reads->fd, &document, error);
    const json_t *files = json_object_get(document, "files");

    (void)progress;
    if (r == 0)
        r = read_files_compare(files, job->opener, verdicts, error);
    for (size_t i = 0; r == 0 && i < json_array_size(files); i++) {
        CLEANUP(free_ptr)
        char *path = json_read_name(json_object_get(json_array_get(files, i), "path"));

        if (verdicts[i] == READ_CHANGED)
            similar_notes_add(&changed, "%s has changed since the workload read it", path);
        else if (verdicts[i] == READ_UNREADABLE)
            similar_notes_add(&changed, "%s can't be read to compare it", path);
        else if (verdicts[i] == READ_SAMPLED)
            similar_notes_add(&sampled,
                              "Only samples of %s were compared, although it was written to after "
                              "the workload read it",
                              path);
    }
    findings->is_binding = json_is_true(json_object_get(document, "binding"));
    store_finding(findings->changed, sizeof findings->changed, &changed);
    store_finding(findings->sampled, sizeof findings->sampled, &sampled);
    return r;
}

int restore_reads_start(struct restore *restore, const struct file_opener *opener,
                        struct error *error)
{
    struct restore_reads *reads = &restore->reads;
    const int fd = snapshot_open_file(restore->snapshot, READ_FILES_NAME);

    if (fd == -ENOENT) /* Stasis has not started the source */
        return 0;
    if (fd < 0)
        return error_set(error, "snapshot-read", fd, "Can't open " READ_FILES_NAME);
    reads->fd = fd;
    reads->findings = helper_memory(sizeof *reads->findings);
    if (!reads->findings)
        return error_set(error, "out-of-memory", ENOMEM, "Can't compare the files that were read");
    return helper_start(compare_listed_reads, &(struct read_job){reads, opener}, HELPER_IS_SILENT,
                        &reads->helper, error);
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
