/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/large-reads.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/copy/helper.h"
#include "data/model/fingerprint.h"
#include "data/model/tensor-table.h"
#include "host/compare/read-list.h"
#include "host/reads/rules.h"
#include "host/state/file-digests.h"
#include "operations/capture/access.h"
#include "operations/capture/start-record.h"
#include "operations/capture/steps.h"

enum { LOOKED_AT_WHOLE_BYTES = 64 << 20 }; /* of all files that the start has not opened */

struct large_reads {
    json_t *entries; /* that count, and have samples or were only looked at */
    const struct file_opener *opener;
    int results; /* the helper writes the entries here */
};

static bool was_only_looked_at(const json_t *entry)
{
    return json_object_get(entry, "facts") &&
           !(capture_start_record_facts(entry) & (FACT_READ | FACT_OWN));
}

static int open_read_file(const struct large_reads *reads, const json_t *entry)
{
    CLEANUP(free_ptr) char *real = read_file_real_path(entry);
    struct stat st;
    CLEANUP(close_fd) int handle = file_find_regular(reads->opener->root, real, &st);

    return handle < 0 ? handle : file_reopen(handle);
}

static void remove_members(json_t *entry, const char *const *members)
{
    for (; *members; members++)
        (void)json_object_del(entry, *members);
}

/* A hash would tell the readers of the snapshot about a file that the workload can't read. */
static void sample_each_tensor(const struct large_reads *reads, json_t *entry)
{
    static const char *const contents[] = {"digest", "head", "samples", "timed", NULL};
    struct fingerprint_budget budget = {.samples = MODEL_TENSORS_MAXIMUM};
    CLEANUP(close_fd) int fd = open_read_file(reads, entry);
    json_auto_t *again = NULL;

    if (fd == -EACCES && was_only_looked_at(entry))
        remove_members(entry, contents);
    if (fd < 0 || was_only_looked_at(entry) || !fingerprint_is_current(entry, fd))
        return;
    again = json_copy(entry);
    if (fingerprint_take(again, fd, true, &budget) == 0 && fingerprint_is_current(entry, fd)) {
        (void)json_object_clear(entry);
        (void)json_object_update(entry, again);
    }
}

/* Of a file that was only looked at, the size and the samples have to do beyond the budget. */
static void hash_whole_file(const struct large_reads *reads, json_t *entry,
                            struct fingerprint_budget *budget)
{
    static const char *const times[] = {"timed", "inode", NULL};
    CLEANUP(close_fd) int fd = open_read_file(reads, entry);

    if (fd < 0 || !fingerprint_is_current(entry, fd))
        return;
    fingerprint_add_whole(entry, fd, budget);
    if (was_only_looked_at(entry) && !json_object_get(entry, "whole"))
        remove_members(entry, times);
}

/* Weights need their whole hash only after a write in place, so other files get the budget first.
 */
static int compare_urgency(const void *a, const void *b)
{
    const json_t *first = *(json_t *const *)a, *second = *(json_t *const *)b;
    const json_int_t more = json_integer_value(json_object_get(first, "bytes")) -
                            json_integer_value(json_object_get(second, "bytes"));

    return fingerprint_needs_whole(first) != fingerprint_needs_whole(second)
               ? fingerprint_needs_whole(second) - fingerprint_needs_whole(first)
               : (more > 0) - (more < 0);
}

static int read_large_files(void *context, const struct progress *progress, struct error *error)
{
    const struct large_reads *reads = context;
    CLEANUP(free_ptr)
    json_t **sampled = allocate((json_array_size(reads->entries) + 1) * sizeof(json_t *));
    CLEANUP(free_ptr) char *text = NULL;
    struct fingerprint_budget budget, of_unopened;
    size_t count = 0;
    int r = reads->opener->user ? file_opener_assume_rights(reads->opener) : 0;

    (void)progress;
    if (r < 0)
        return error_set(error, "system", r, "Can't open files with the rights of the workload");
    for (size_t i = 0; i < json_array_size(reads->entries); i++) {
        json_t *entry = json_array_get(reads->entries, i);

        sample_each_tensor(reads, entry);
        if (json_object_get(entry, "samples") && !json_object_get(entry, "whole"))
            sampled[count++] = entry;
    }
    qsort((void *)sampled, count, sizeof(json_t *), compare_urgency);
    of_unopened = budget = fingerprint_budget_for_whole();
    of_unopened.whole_bytes = LOOKED_AT_WHOLE_BYTES;
    for (size_t i = 0; i < count; i++)
        hash_whole_file(reads, sampled[i], was_only_looked_at(sampled[i]) ? &of_unopened : &budget);
    text = json_dumps(reads->entries, JSON_COMPACT);
    r = text ? file_write_all(reads->results, text, strlen(text)) : -ENOMEM;
    return r < 0 ? error_set(error, "system", r, "Can't pass on the hashes of large files") : 0;
}

static json_t *list_large_reads(const struct capture *capture)
{
    json_t *entries = json_array(), *entry;
    const char *real;

    json_object_foreach(capture->reads.files, real, entry)
    {
        if (!json_object_get(entry, "samples") && !was_only_looked_at(entry))
            continue;
        if (capture->reads.start
                ? path_rule_choose(real, capture_start_record_last_facts(capture, entry, real))
                          .demand != DEMAND_NOTHING
                : !json_object_get(entry, "exempt"))
            (void)json_array_append(entries, entry);
    }
    return entries;
}

static int take_results(const struct large_reads *reads, struct error *error)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", reads->results), *text = NULL;
    size_t length = 0;
    int r = file_read(AT_FDCWD, link, READ_DOCUMENT_MAXIMUM, &text, &length);
    json_auto_t *results = r < 0 ? NULL : json_loadb(text, length, 0, NULL);

    if (json_array_size(results) != json_array_size(reads->entries))
        return error_set(error, "system", r, "Can't read the hashes of large files");
    for (size_t i = 0; i < json_array_size(results); i++) {
        (void)json_object_clear(json_array_get(reads->entries, i));
        (void)json_object_update(json_array_get(reads->entries, i), json_array_get(results, i));
    }
    return 0;
}

int capture_complete_large_reads(struct capture *capture, struct error *error)
{
    CLEANUP(workload_access_done) struct workload_access access = WORKLOAD_ACCESS_INIT;
    json_auto_t *entries = capture_reads_are_binding(capture) ? list_large_reads(capture) : NULL;
    CLEANUP(close_fd) int results = -1;
    struct large_reads reads = {entries, &access.opener, -1};
    int r;

    if (json_array_size(entries) == 0)
        return 0;
    reads.results = results = memfd_create("large-reads", MFD_CLOEXEC);
    if (results < 0)
        return error_set(error, "system", errno, "Can't create a file in memory");
    r = workload_access_read(capture_source_main(&capture->source)->pid, &access, error);
    if (r == 0)
        r = helper_run(read_large_files, &reads, NULL, error);
    return r < 0 ? r : take_results(&reads, error);
}
