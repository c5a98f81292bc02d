/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/start-check.h"

#include <fcntl.h>

#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "host/compare/folders.h"
#include "host/compare/machine-names.h"
#include "host/compare/read-list.h"
#include "host/compare/table.h"
#include "host/reads/rules.h"
#include "host/state/exemptions.h"
#include "host/workload/own-files.h"
#include "operations/capture/access.h"
#include "operations/capture/start-record.h"
#include "operations/capture/steps.h"

enum { ARGUMENTS_MAXIMUM = 1 << 20 };

static const char *const entry_lists[] = {"files", "paths"};

enum { LISTS = sizeof entry_lists / sizeof *entry_lists };

bool capture_start_record_is_required(const struct capture *capture)
{
    return capture->request->needs_own_files || capture->request->reads;
}

static bool is_file_new_for_copy(const struct capture *capture, const char *real)
{
    const struct capture_container *container = capture->source.container;

    if (!container)
        return own_files_contain(capture->created.own.saved, real);
    return container_role_of(&container->view, real) != MOUNT_VOLUME ||
           mount_table_find_path(&container->view.mounts, real)->empty_dir;
}

static int check_open_databases(const struct capture *capture, struct error *error)
{
    const struct capture_reads *reads = &capture->reads;

    for (void *at = json_object_iter(reads->databases); at;
         at = json_object_iter_next(reads->databases, at)) {
        const char *real = json_object_iter_key(at);

        if (is_file_new_for_copy(capture, real) && !path_matches_patterns(real, reads->patterns))
            return error_set(error, "file-changed", 0,
                             "A restored program would get a copy of the open database %s, to "
                             "which SQLite would not write. %s",
                             real,
                             capture->source.container ? "Keep it on a lasting volume"
                                                       : "Create it before the start");
    }
    return 0;
}

static const char *name_way_to_allow(const struct capture *capture)
{
    return capture->source.container ? "the annotation " ANNOTATION_MAY_DIFFER
                                     : "`mayDiffer` in a profile";
}

/* Leaves the entries that may show now that no restore will match. A file that may be missing could
 * be gone by then, and another pod has another emptyDir. */
static int keep_decisive_entries(const struct capture *capture, json_t *document, const char *name,
                                 struct error *error)
{
    const json_t *list = json_object_get(document, name);
    json_auto_t *kept = json_array();

    for (size_t i = 0; i < json_array_size(list); i++) {
        json_t *entry = json_array_get(list, i);
        const unsigned facts = capture_start_record_facts(entry);
        const char *type = json_member_text(entry, "type");
        CLEANUP(free_ptr) char *real = NULL;

        if (json_object_get(entry, "optional") ||
            (facts & FACT_NEW_FOR_COPY && !(facts & FACT_OWN)))
            continue;
        real = facts & FACT_NEW_FOR_COPY ? read_file_real_path(entry) : NULL;
        if (real && !text_equal(type, READ_TYPE_NONE))
            return error_set(error, "file-changed", 0,
                             "The start has created %s in an emptyDir, where a restored pod would "
                             "lack it. If that is harmless, add it to %s",
                             real, name_way_to_allow(capture));
        if (*type || json_object_get(entry, "differs"))
            (void)json_array_append(kept, entry);
    }
    (void)json_object_set(document, name, kept);
    return 0;
}

/* A restore compares an open file in any case, so that allowing its difference would not help. But
 * a log may grow. */
static int refuse_unmatchable(const struct capture *capture, const json_t *document,
                              const struct read_findings *findings, struct error *error)
{
    CLEANUP(free_ptr) char *open = NULL, *advice = NULL;
    bool are_all_first = true, has_own = false;
    size_t row = 0;

    for (size_t k = 0; k < LISTS; k++) {
        const json_t *list = json_object_get(document, entry_lists[k]);

        for (size_t i = 0; i < json_array_size(list); i++) {
            const json_t *entry = json_array_get(list, i);
            const unsigned facts = capture_start_record_facts(entry);

            if (findings->differences[row++] == DIFFERENCE_NONE)
                continue;
            if (facts & FACT_OWN && facts & FACT_OPEN && !(facts & FACT_APPENDED) && !open)
                open = read_file_real_path(entry);
            are_all_first &= !(facts & FACT_OWN) || facts & (FACT_MISSED | FACT_EXCLUSIVE);
            has_own |= (facts & FACT_OWN) != 0;
        }
    }
    if (open)
        advice = text_format("Let the program open %s only after it is ready", open);
    else if (are_all_first && has_own) /* unless the program removes it, as a pid file */
        advice =
            text_format("The next start tries again, or add it to %s", name_way_to_allow(capture));
    else if (are_all_first)
        advice = text_copy("The next start tries again");
    else
        advice = text_format("If that is harmless, add it to %s", name_way_to_allow(capture));
    return error_set(error, "file-changed", 0, "%s. %s", findings->refused, advice);
}

static int check_record_matches(const struct capture *capture, json_t *document,
                                struct error *error)
{
    CLEANUP(workload_access_done) struct workload_access access = WORKLOAD_ACCESS_INIT;
    CLEANUP(free_read_findings) struct read_findings *findings = NULL;
    int r = workload_access_read(capture_source_main(&capture->source)->pid, &access, error);

    for (size_t k = 0; r == 0 && k < LISTS; k++)
        r = keep_decisive_entries(capture, document, entry_lists[k], error);
    if (r == 0)
        r = capture_reads_compare(document, &access.opener, &findings, error);
    return r == 0 && *findings->refused ? refuse_unmatchable(capture, document, findings, error)
                                        : r;
}

static void search_arguments(const struct process *process, json_t *names, json_t *uses)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/cmdline", (int)process->pid);
    CLEANUP(free_ptr)
    char *use = text_format("an argument of %s", process->comm), *arguments = NULL;
    size_t length = 0;

    (void)file_read(AT_FDCWD, path, ARGUMENTS_MAXIMUM, &arguments, &length);
    for (size_t at = 0; at < length; at += strlen(arguments + at) + 1)
        machine_names_search(names, arguments + at, use, uses);
}

/* A pod's annotation accepts its name or address by naming a variable or its command. */
static bool may_arguments_differ(const struct read_source *source)
{
    for (size_t i = 0; source && i < json_array_size(source->may_differ); i++) {
        const char *name = json_string_value(json_array_get(source->may_differ, i));

        if (name && !strchr("/*", *name))
            return true;
    }
    return false;
}

/* Returns a new array for the member "machine". */
static json_t *find_machine_uses(const struct capture *capture, const json_t *document)
{
    const struct process_tree *tree = &capture->source.tree;
    json_auto_t *names = machine_names_read(capture_source_main(&capture->source)->pid);
    json_t *uses = json_array();

    for (size_t k = 0; k < LISTS; k++) {
        const json_t *list = json_object_get(document, entry_lists[k]);

        for (size_t i = 0; i < json_array_size(list); i++) {
            CLEANUP(free_ptr)
            char *path = json_read_name(json_object_get(json_array_get(list, i), "path"));

            /* A package has the same files everywhere, also one called gpu.py. */
            if (path && !exemption_find(EXEMPT_INSTALLED, path))
                machine_names_search(names, path, path, uses);
        }
    }
    for (size_t i = 0; i < tree->count && !may_arguments_differ(capture->request->reads); i++)
        search_arguments(&tree->processes[i], names, uses);
    return uses;
}

int capture_start_record_check(struct capture *capture, struct error *error)
{
    struct capture_reads *reads = &capture->reads;
    json_auto_t *document = NULL;
    int r;

    if (!capture_start_record_is_required(capture))
        return 0;
    if (!reads->start)
        return error_set(error, "reads-unknown", 0, "%s",
                         reads->problem ? reads->problem : "The start was not recorded");
    r = check_open_databases(capture, error);
    if (r < 0)
        return r;
    document = capture_start_record_choose(capture);
    (void)json_object_set_new(reads->start, "machine", find_machine_uses(capture, document));
    return check_record_matches(capture, document, error);
}
