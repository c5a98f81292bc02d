/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/start-record.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/model/lookup.h"
#include "data/store/store.h"
#include "host/compare/compare.h"
#include "host/compare/folders.h"
#include "host/compare/read-list.h"
#include "host/criu/images/images.h"
#include "host/files/path.h"
#include "host/reads/rules.h"
#include "host/state/exemptions.h"
#include "host/state/file-uses.h"
#include "host/state/kept-files.h"
#include "host/workload/own-files.h"
#include "operations/capture/databases.h"
#include "operations/capture/steps.h"

static bool entry_has(const json_t *entry, const char *member)
{
    return json_object_get(entry, member) != NULL;
}

static void entry_set(json_t *entry, const char *member)
{
    (void)json_object_set_new(entry, member, json_true());
}

/* A model has its own record, which gives its files the member "exempt". */
unsigned capture_start_record_facts(const json_t *entry)
{
    return (unsigned)json_integer_value(json_object_get(entry, "facts")) |
           (entry_has(entry, "exempt") ? FACT_ELSEWHERE : 0);
}

static void set_facts(json_t *entry, unsigned facts)
{
    (void)json_object_set_new(entry, "facts", json_integer(facts));
}

/* The record has real paths, so a pattern also counts with the links of its folders followed. */
static void add_exempt_pattern(json_t *patterns, int root, const char *directory, const char *given)
{
    CLEANUP(free_ptr) char *pattern = NULL;

    given += text_starts_with(given, "./") ? 2 : 0;
    pattern = strchr("/*", *given) ? text_copy(given)
                                   : text_format("%s/%s", directory[1] ? directory : "", given);
    for (char *end = pattern + strlen(pattern) - 1; end > pattern && *end == '/'; end--)
        *end = 0;
    (void)json_array_append_once(patterns, json_build_name(pattern));
    for (const char *end = pattern + strlen(pattern); *pattern == '/' && end > pattern;
         end = memrchr(pattern, '/', (size_t)(end - pattern))) {
        CLEANUP(free_ptr) char *part = text_format("%.*s", (int)(end - pattern), pattern);
        CLEANUP(close_fd) int fd = file_open_in_root(root, part, O_PATH, 0);
        CLEANUP(free_ptr) char *real = fd < 0 ? NULL : model_real_path(root, fd);
        CLEANUP(free_ptr) char *resolved = real ? text_format("%s%s", real, end) : NULL;

        if (resolved) {
            (void)json_array_append_once(patterns, json_build_name(resolved));
            return;
        }
    }
}

static void add_exempt_patterns(struct capture *capture, int root, const json_t *profile,
                                const char *directory)
{
    const struct capture_request *request = capture->request;
    const json_t *named = json_object_get(profile, "mayDiffer");
    const char *const folders[] = {request->state, store_directory(request->store)};
    json_t *patterns = capture->reads.patterns = json_array();

    for (size_t i = 0; i < json_array_size(named); i++)
        if (json_string_length(json_array_get(named, i)) > 0)
            add_exempt_pattern(patterns, root, directory,
                               json_string_value(json_array_get(named, i)));
    /* The annotation also has names of variables. */
    for (size_t i = 0; request->reads && i < json_array_size(request->reads->may_differ); i++) {
        const char *pattern = json_string_value(json_array_get(request->reads->may_differ, i));

        if (pattern && strchr("/*", *pattern)) /* also "", which was "/" */
            add_exempt_pattern(patterns, root, directory, pattern);
    }
    for (size_t i = 0; !capture->source.container && i < sizeof folders / sizeof *folders; i++) {
        CLEANUP(free_ptr) char *real = folders[i] ? realpath(folders[i], NULL) : NULL;

        if (real && !path_is_within(directory, real))
            (void)json_array_append_once(patterns, json_build_name(real));
    }
}

/* A restore compares the files in use by itself. But it lets some grow, and brings some back. */
static unsigned find_facts_of_use(const char *real, unsigned use)
{
    const bool is_mapped = use & (FILE_USE_CODE | FILE_USE_MAPPED_FOR_WRITING) ||
                           (use & FILE_USE_MAPPED && kept_file_limit(real, NULL, true) == 0);

    return (use ? FACT_OPEN : 0) | (use & FILE_USE_WRITTEN ? FACT_OPEN_FOR_WRITING : 0) |
           (is_mapped ? FACT_MAPPED : 0);
}

static bool is_in_empty_dir(const struct capture *capture, const char *real)
{
    const struct capture_container *container = capture->source.container;
    const struct mount *mount =
        container ? mount_table_find_path(&container->view.mounts, real) : NULL;

    return mount && mount->empty_dir;
}

static void add_facts_of_checkpoint(const struct capture *capture, int root, json_t *entries,
                                    const json_t *uses, unsigned common)
{
    const struct capture_reads *reads = &capture->reads;
    const char *real;
    json_t *entry;

    json_object_foreach(entries, real, entry)
    {
        CLEANUP(free_ptr) char *path = json_read_name(json_object_get(entry, "path"));
        const bool is_allowed =
            path_matches_patterns(real, reads->patterns) ||
            (entry_has(entry, "real") && path_matches_patterns(path, reads->patterns));
        const unsigned facts = capture_start_record_facts(entry) | common |
                               find_facts_of_use(real, file_uses_find(uses, real)) |
                               (is_allowed ? FACT_ALLOWED : 0) |
                               (entry_has(reads->databases, real) ? FACT_DATABASE : 0) |
                               (kept_file_is_temporary(real, NULL) ? FACT_TEMPORARY : 0) |
                               (is_in_empty_dir(capture, real) ? FACT_NEW_FOR_COPY : 0);
        CLEANUP(close_fd) int log = -1;

        set_facts(entry, facts);
        if (path_rule_choose(real, facts).demand == DEMAND_SAME_LOG)
            log = file_open_in_root(root, real, O_PATH, 0);
        if (log >= 0)
            (void)json_object_set_new(entry, "log", file_describe_log(log));
    }
}

/* Whether a path, or one of the `folders` above it, belongs to another user than the program. */
static bool is_in_folder_of_others(const struct capture *capture, int root, const json_t *folders,
                                   const char *path)
{
    const struct process_tree *tree = &capture->source.tree;
    CLEANUP(free_ptr) char *folder = text_copy(path);

    for (char *slash; json_object_get(folders, folder) && (slash = strrchr(folder, '/'));
         *slash = 0) {
        CLEANUP(close_fd) int fd = file_open_in_root(root, folder, O_PATH, 0);
        struct stat st;

        if (fd < 0 || fstat(fd, &st) < 0 || st.st_uid != tree->processes[tree->count - 1].uid)
            return true;
    }
    return false;
}

/* A temporary folder may be missing if the start would create the same one. That of another user
 * would not be the same, and a restore may lack the right to create it. */
static void require_folders_of_others(struct capture *capture, int root)
{
    const json_t *list = json_object_get(capture->reads.start, "folders");
    json_auto_t *folders = json_object();
    json_t *created = json_array(), *name;
    const char *path;

    for (size_t i = 0; i < json_array_size(list); i++) {
        CLEANUP(free_ptr) char *folder = json_read_name(json_array_get(list, i));

        (void)json_object_set_nocheck(folders, folder, json_array_get(list, i));
    }
    json_object_foreach(folders, path, name)
    {
        json_t *entry = json_object_get(capture->reads.paths, path);

        if (is_in_folder_of_others(capture, root, folders, path))
            set_facts(entry, capture_start_record_facts(entry) & ~(unsigned)FACT_ENSURED);
        else
            (void)json_array_append(created, name);
    }
    (void)json_object_set_new(capture->reads.start, "folders", created);
}

/* An engine like vLLM keeps no state in the files that it only writes. If Python lists its working
 * directory, that is to look for modules there. */
void capture_start_record_prepare(struct capture *capture, int root, json_t *uses)
{
    struct capture_reads *reads = &capture->reads;
    CLEANUP(free_ptr) char *directory = json_read_name(json_object_get(reads->start, "directory"));
    json_auto_t *profile = NULL;
    struct hook_target target;
    bool is_engine;

    if (hooks_are_chosen(&capture->request->hooks))
        (void)hooks_find_profile(&capture->request->hooks, capture->source.root, &target, &profile,
                                 NULL);
    is_engine = profile_is_of_stateless_engine(profile);
    add_exempt_patterns(capture, root, profile, directory);
    require_folders_of_others(capture, root);
    if (is_engine && !entry_has(json_object_get(reads->paths, directory), "searched"))
        entry_set(json_object_get(reads->paths, directory), "modules");
    if (!is_engine)
        reads->databases = databases_find_open(uses, root);
    add_facts_of_checkpoint(capture, root, reads->files, uses, is_engine ? FACT_OF_ENGINE : 0);
    add_facts_of_checkpoint(capture, root, reads->paths, uses, is_engine ? FACT_OF_ENGINE : 0);
}

unsigned capture_start_record_last_facts(const struct capture *capture, const json_t *entry,
                                         const char *real)
{
    return capture_start_record_facts(entry) |
           (own_files_contain(capture->created.own.saved, real) ? FACT_IN_SNAPSHOT : 0);
}

/* Adds the folders above those own files that may be missing. A restore does not create the folder
 * of a log that is opened for each line. */
static void collect_optional_folders(const struct capture *capture, json_t *entries,
                                     json_t *folders)
{
    const char *real;
    json_t *entry;

    json_object_foreach(entries, real, entry)
    {
        const unsigned facts = capture_start_record_last_facts(capture, entry, real);
        struct path_rule rule;

        if (!(facts & FACT_OWN) || ((exemption_find(EXEMPT_LOG, real) || facts & FACT_APPENDED) &&
                                    !(facts & (FACT_OPEN | FACT_ELSEWHERE | FACT_IN_SNAPSHOT |
                                               FACT_ALLOWED | FACT_OF_ENGINE))))
            continue;
        rule = path_rule_choose(real, facts);
        if (rule.demand != DEMAND_NOTHING && !rule.may_be_missing)
            continue;
        for (const char *end = strrchr(real, '/'); end && end > real;
             end = memrchr(real, '/', (size_t)(end - real)))
            (void)json_object_setn_new_nocheck(folders, real, (size_t)(end - real), json_true());
    }
}

static void add_excuse(json_t *excuses, const char *real, struct path_rule rule, bool is_compared)
{
    CLEANUP(free_ptr)
    char *reason = rule.program ? text_format("%s, for %s", rule.reason, rule.program)
                                : text_copy(rule.reason);
    json_t *kind = json_object_get(excuses, is_compared ? "optional" : "ignored");

    if (!entry_has(kind, reason))
        (void)json_object_set_new(kind, reason, json_array());
    (void)json_array_append_new(json_object_get(kind, reason), json_build_name(real));
}

static void add_chosen_entries(const struct capture *capture, json_t *entries,
                               const json_t *optional, const json_t *document)
{
    const char *real;
    json_t *entry;

    json_object_foreach(entries, real, entry)
    {
        const unsigned facts = capture_start_record_last_facts(capture, entry, real) |
                               (entry_has(optional, real) ? FACT_ABOVE_OPTIONAL : 0);
        const struct path_rule rule = path_rule_choose(real, facts);
        json_t *chosen = path_rule_apply(entry, real, facts, rule);

        if (rule.reason && (chosen || rule.demand == DEMAND_NOTHING))
            add_excuse(json_object_get(document, "excuses"), real, rule, chosen != NULL);
        (void)json_object_set(chosen, "database", json_object_get(capture->reads.databases, real));
        if (chosen)
            (void)json_array_append_new(
                json_object_get(document, entry_has(chosen, "type") ? "paths" : "files"), chosen);
    }
}

json_t *capture_start_record_choose(const struct capture *capture)
{
    const struct capture_reads *reads = &capture->reads;
    json_t *exempt = json_copy(json_object_get(reads->start, "caches"));
    json_t *document = json_build("{s[] s[] so s{s{} s{}}}", "files", "paths", "exempt", exempt,
                                  "excuses", "ignored", "optional");
    json_auto_t *optional = json_object();

    (void)json_array_extend(exempt, reads->patterns);
    collect_optional_folders(capture, reads->files, optional);
    collect_optional_folders(capture, reads->paths, optional);
    add_chosen_entries(capture, reads->files, optional, document);
    add_chosen_entries(capture, reads->paths, optional, document);
    return document;
}

/* A compiled kernel comes along even if an argument names it. */
bool capture_start_record_needs_library(const struct capture *capture, const char *real)
{
    const unsigned facts = capture_start_record_facts(json_object_get(capture->reads.files, real));
    const struct path_rule rule =
        path_rule_choose(real, facts & ~(unsigned)(FACT_MAPPED | FACT_NAMED));

    return facts & FACT_MAPPED && !(facts & FACT_OWN) && rule.demand != DEMAND_NOTHING &&
           !rule.may_be_missing && !text_ends_with(real, "/" PART_GPU_LIBRARY);
}

static const json_t *find_compared_path(const struct capture *capture, const char *real)
{
    const json_t *entry = json_object_get(capture->reads.paths, real);

    return entry && path_rule_choose(real, capture_start_record_last_facts(capture, entry, real))
                            .demand != DEMAND_NOTHING
               ? entry
               : NULL;
}

/* For a moment, CRIU gives a deleted file its name again, and creates the missing folders above it.
 * `ghost` is that name with the ending .cr.NUMBER.ghost. */
static bool would_ghost_differ(const struct capture *capture, int root, const char *ghost)
{
    CLEANUP(free_ptr) char *path = text_copy(ghost);

    for (int dots = 0; dots < 3 && strrchr(path, '.'); dots++)
        *strrchr(path, '.') = 0;
    for (char *slash; (slash = strrchr(path, '/'));) {
        CLEANUP(close_fd) int fd = file_open_in_root(root, path, O_PATH | O_NOFOLLOW, 0);

        if (fd >= 0)
            return false;
        if (find_compared_path(capture, path))
            return true;
        *slash = 0;
        if (entry_has(find_compared_path(capture, *path ? path : "/"), "names"))
            return true;
    }
    return false;
}

void capture_start_record_note_ghosts(struct capture *capture, int root)
{
    char **ghosts = NULL;

    if (!capture->reads.start ||
        criu_images_ghost_names(capture->snapshot.images, &ghosts, NULL) < 0)
        return;
    for (char **ghost = ghosts; *ghost && !capture->reads.meets_ghosts; ghost++)
        capture->reads.meets_ghosts = would_ghost_differ(capture, root, *ghost);
    criu_names_free(ghosts);
}

/* Most programs have a file of their locale mapped, which no snapshot contains. A log that is
 * brought back would look like a later one. */
static bool may_be_brought_back(const struct capture *capture, const json_t *entry)
{
    const struct capture_container *container = capture->source.container;
    const unsigned facts = capture_start_record_facts(entry);
    CLEANUP(free_ptr)
    char *real =
        facts & FACT_OPEN && !(facts & FACT_IN_SNAPSHOT) ? read_file_real_path(entry) : NULL;

    return real && (facts & FACT_OWN ||
                    kept_file_limit(real, container ? &container->view.mounts : NULL, false) > 0);
}

/* Moves the entries of the workload's temporary files to the list of that `name` in `first`.
 * Returns whether a restore may bring one of the others back. */
static bool finish_entries(const struct capture *capture, json_t *document, json_t *first,
                           const char *name, struct similar_notes *changed)
{
    static const char *const private_members[] = {"changed", "differs", "facts", "rewritten"};
    const json_t *list = json_object_get(document, name);
    json_t *others = json_array();
    bool has_open = false;

    for (size_t i = 0; i < json_array_size(list); i++) {
        json_t *entry = json_array_get(list, i);
        CLEANUP(free_ptr)
        char *real =
            json_is_true(json_object_get(entry, "changed")) ? read_file_real_path(entry) : NULL;

        has_open |= may_be_brought_back(capture, entry);
        (void)json_array_append(capture_start_record_facts(entry) & FACT_IN_SNAPSHOT
                                    ? json_object_get(first, name)
                                    : others,
                                entry);
        if (real)
            similar_notes_add(changed, READ_FILE_CHANGED_NOTE, real);
        for (size_t k = 0; k < sizeof private_members / sizeof *private_members; k++)
            (void)json_object_del(entry, private_members[k]);
    }
    (void)json_object_set_new(document, name, others);
    return has_open;
}

static json_t *describe_start_member(const struct capture_reads *reads, bool has_open)
{
    json_t *member = json_build("{sb}", "open", (int)has_open);
    json_t *asked = json_object_get(reads->start, "services");
    json_auto_t *services = json_array();

    for (void *at = json_object_iter(asked); at; at = json_object_iter_next(asked, at))
        (void)json_array_append_new(services, json_string(json_object_iter_key(at)));
    if (json_is_true(json_object_get(reads->start, "memory_limit")))
        entry_set(member, "memory_limit");
    if (json_array_size(services) > 0)
        (void)json_object_set(member, "services", services);
    return member;
}

json_t *capture_start_record_describe(struct capture *capture)
{
    const struct capture_reads *reads = &capture->reads;
    json_t *document = capture_start_record_choose(capture);
    json_t *first = json_build("{sb s[] s[] sO}", "binding", 1, "files", "paths", "exempt",
                               json_object_get(document, "exempt"));
    json_t *documents = json_build("{so sO}", READ_FILES_NAME, document, READ_EXCUSES_NAME,
                                   json_object_get(document, "excuses"));
    struct similar_notes changed = {0};
    bool has_open = reads->meets_ghosts;

    has_open |= finish_entries(capture, document, first, "files", &changed);
    has_open |= finish_entries(capture, document, first, "paths", &changed);
    similar_notes_report(&changed, capture->request->reporter, "file-changed");
    (void)json_object_set_new(capture->extra_state.members, START_RECORD_MEMBER,
                              describe_start_member(reads, has_open));
    (void)json_object_del(document, "excuses");
    entry_set(document, "binding");
    (void)json_object_set(document, "machine", json_object_get(reads->start, "machine"));
    if (json_array_size(json_object_get(first, "files")) > 0 ||
        json_array_size(json_object_get(first, "paths")) > 0)
        (void)json_object_set(documents, READ_FIRST_NAME, first);
    json_decref(first);
    return documents;
}
