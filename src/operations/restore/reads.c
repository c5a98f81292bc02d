/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/restore/reads.h"

#include <errno.h>
#include <unistd.h>

#include "base/basic/file.h"
#include "data/model/record.h"
#include "host/compare/machine-names.h"
#include "host/compare/read-list.h"
#include "host/state/resources.h"
#include "operations/restore/steps.h"

struct read_job {
    const struct restore *restore;
    const struct file_opener *opener;
    int fd;
    struct read_findings *findings; /* shared with the helper */
};

/* Version 0.6.0, whose records lack "machine", saved an empty one if its recorder was late. That of
 * a pod has only its volumes, so it may well be empty, unless a model is on one of them. */
static bool may_have_missed_start(const struct restore *restore, const json_t *document)
{
    return (!restore->ops->is_container ||
            json_object_get(snapshot_manifest(restore->snapshot), MODEL_RECORD_MEMBER)) &&
           !json_object_get(document, "machine") &&
           json_array_size(json_object_get(document, "files")) == 0 &&
           json_array_size(json_object_get(document, "paths")) == 0;
}

static int compare_listed_reads(void *context, const struct progress *progress, struct error *error)
{
    const struct read_job *job = context;
    static json_t *document; /* it ends with this helper, because freeing it takes long */
    int r = read_files_load(job->fd, &document, error);

    (void)progress;
    if (r < 0)
        return r;
    if (job->restore->options->replaces_start && may_have_missed_start(job->restore, document))
        return error_set(error, "reads-unknown", 0,
                         "The snapshot's record of its start is empty, and may be incomplete");
    if (job->restore->options->replaces_start)
        r = machine_names_check(json_object_get(document, "machine"), job->restore->target_pid,
                                error);
    return r < 0 ? r : read_files_compare(document, job->opener, job->findings, error);
}

static int report_read_findings(const struct restore *restore, const struct read_findings *findings,
                                struct error *error)
{
    struct reporter *reporter = restore->options->reporter;

    if (findings->refused[0] && findings->is_binding && !restore->any_files)
        return error_set(error, "file-changed", 0, "%s", findings->refused);
    if (findings->refused[0])
        reporter_notef(reporter, "%s [file-differs]", findings->refused);
    if (findings->sampled[0])
        reporter_notef(reporter, "%s [file-sampled]", findings->sampled);
    return 0;
}

/* Only a restore in place of a start needs these as a cold start would find them. Any other resets
 * them, or runs beside their owner. */
static int compare_temporary_files(const struct restore *restore, const struct file_opener *opener,
                                   struct error *error)
{
    CLEANUP(close_fd) int fd = snapshot_open_file(restore->snapshot, READ_FIRST_NAME);
    struct read_job job = {restore, opener, fd, NULL};
    int r;

    if (fd == -ENOENT || !restore->options->replaces_start)
        return 0;
    if (fd < 0)
        return error_set(error, "snapshot-read", fd, "Can't open " READ_FIRST_NAME);
    job.findings = helper_memory(sizeof *job.findings);
    if (!job.findings)
        return error_set(error, "out-of-memory", ENOMEM, "Can't compare the files that were read");
    r = helper_run(compare_listed_reads, &job, NULL, error);
    if (r == 0)
        r = report_read_findings(restore, job.findings, error);
    helper_memory_free(job.findings, sizeof *job.findings);
    return r;
}

/* Runtimes size their heaps by it, once. */
static int compare_memory_limit(const struct restore *restore, struct error *error)
{
    const struct process target = {.pid = restore->target_pid ? restore->target_pid : getpid()};
    json_auto_t *now = resources_describe(&target, 1, restore->ops->is_container);
    CLEANUP(free_ptr)
    char *change = resources_find_other_memory_limit(
        json_object_get(snapshot_manifest(restore->snapshot), "resources"), now);

    return change ? error_set(error, "file-changed", 0,
                              "The start has read its memory limit, which %s", change)
                  : 0;
}

int restore_reads_start(struct restore *restore, const struct file_opener *opener,
                        struct error *error)
{
    struct restore_reads *reads = &restore->reads;
    const json_t *start =
        json_object_get(snapshot_manifest(restore->snapshot), START_RECORD_MEMBER);
    int fd, r = 0;

    if (!start && restore->options->replaces_start)
        return error_set(
            error, "reads-unknown", 0,
            "The snapshot has no complete record of the files that its start has used");
    if (restore->options->replaces_start && json_is_true(json_object_get(start, "memory_limit")))
        r = compare_memory_limit(restore, error);
    if (r < 0)
        return r;
    fd = snapshot_open_file(restore->snapshot, READ_FILES_NAME);
    if (fd == -ENOENT && !start) /* Stasis has not started the source */
        return 0;
    if (fd < 0)
        return error_set(error, "snapshot-read", fd, "Can't open " READ_FILES_NAME);
    reads->fd = fd;
    reads->findings = helper_memory(sizeof *reads->findings);
    if (!reads->findings)
        return error_set(error, "out-of-memory", ENOMEM, "Can't compare the files that were read");
    r = helper_start(compare_listed_reads, &(struct read_job){restore, opener, fd, reads->findings},
                     HELPER_IS_SILENT, &reads->helper, error);
    if (r == 0)
        r = compare_temporary_files(restore, opener, error);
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
    int r;

    if (!restore->reads.helper)
        return 0;
    r = helper_finish(restore->reads.helper, NULL, error);
    helper_free(STEAL_PTR(restore->reads.helper));
    return r < 0 ? r : report_read_findings(restore, restore->reads.findings, error);
}

void restore_reads_done(struct restore_reads *reads)
{
    helper_free(reads->helper);
    if (reads->findings)
        helper_memory_free(reads->findings, sizeof *reads->findings);
    close_fd(&reads->fd);
}
