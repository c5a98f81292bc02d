/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/start-record.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "data/model/fingerprint.h"
#include "data/model/lookup.h"
#include "data/store/store.h"
#include "host/criu/images/images.h"
#include "host/files/path.h"
#include "host/reads/compare-paths.h"
#include "host/reads/compare.h"
#include "host/reads/names.h"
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
static void apply_file_use(json_t *entry, const char *real, unsigned use)
{
    if (!use)
        return;
    entry_set(entry, "open");
    if (use & (FILE_USE_CODE | FILE_USE_MAPPED_FOR_WRITING) ||
        (use & FILE_USE_MAPPED && kept_file_limit(real, NULL, true) == 0) ||
        (use & FILE_USE_WRITTEN && entry_has(entry, "unread")))
        entry_set(entry, "exempt");
    else if (entry_has(entry, "own") && !entry_has(entry, "rewritten"))
        entry_set(entry, "optional");
}

static void apply_exemptions(const struct capture *capture, json_t *entries, const json_t *uses,
                             bool is_engine)
{
    const json_t *patterns = capture->reads.patterns;
    const char *real;
    json_t *entry;

    json_object_foreach(entries, real, entry)
    {
        CLEANUP(free_ptr) char *path = json_read_name(json_object_get(entry, "path"));
        const bool is_own = entry_has(entry, "own");

        apply_file_use(entry, real, file_uses_find(uses, real));
        if ((is_engine && (is_own || text_ends_with(real, "/token"))) ||
            read_path_is_exempt(patterns, real) ||
            (entry_has(entry, "real") && read_path_is_exempt(patterns, path)))
            entry_set(entry, "exempt");
        /* A running program has to do without these, too, when they are cleaned up. */
        else if (is_own && !entry_has(entry, "rewritten") && kept_file_is_temporary(real, NULL))
            entry_set(entry, "optional");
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
        if (is_in_folder_of_others(capture, root, folders, path))
            (void)json_object_del(json_object_get(capture->reads.paths, path), "optional");
        else
            (void)json_array_append(created, name);
    }
    (void)json_object_set_new(capture->reads.start, "folders", created);
}

/* An engine like vLLM keeps no state in the files that it writes, and needs a token only for its
 * download. It lists its working directory only because Python looks for modules there. */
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
    apply_exemptions(capture, reads->files, uses, is_engine);
    apply_exemptions(capture, reads->paths, uses, is_engine);
    if (is_engine)
        entry_set(json_object_get(reads->paths, directory), "modules");
    else
        reads->databases = databases_find_open(uses, root);
}

static bool is_entry_exempt(const struct capture *capture, const json_t *entry, const char *real)
{
    return entry_has(entry, "exempt") || own_files_contain(capture->created.own.saved, real);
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
        if (!entry_has(entry, "own") || (read_names_is_log(real) && !entry_has(entry, "open")) ||
            !(is_entry_exempt(capture, entry, real) || entry_has(entry, "optional")))
            continue;
        for (const char *end = strrchr(real, '/'); end && end > real;
             end = memrchr(real, '/', (size_t)(end - real)))
            (void)json_object_setn_new_nocheck(folders, real, (size_t)(end - real), json_true());
    }
}

/* Returns a new object with copies of the entries that a restore compares, by their real paths. */
static json_t *choose_compared_entries(const struct capture *capture, json_t *entries,
                                       bool only_own)
{
    json_auto_t *optional = json_object();
    json_t *chosen = json_object(), *entry;
    const char *real;

    collect_optional_folders(capture, capture->reads.files, optional);
    collect_optional_folders(capture, capture->reads.paths, optional);
    json_object_foreach(entries, real, entry)
    {
        json_t *inode = json_object_get(capture->reads.databases, real);

        if ((only_own && !entry_has(entry, "own")) || is_entry_exempt(capture, entry, real) ||
            !(fingerprint_exists(entry) || entry_has(entry, "type")))
            continue;
        entry = json_copy(entry);
        if (entry_has(entry, "own") && entry_has(optional, real))
            entry_set(entry, "optional");
        if (inode) {
            (void)json_object_set(entry, "database", inode);
            (void)json_object_del(entry, "optional");
        }
        (void)json_object_set_new_nocheck(chosen, real, entry);
    }
    return chosen;
}

static int check_own_entries(const struct capture *capture, json_t *entries, struct error *error)
{
    json_auto_t *chosen = choose_compared_entries(capture, entries, true);
    const struct capture_container *container = capture->source.container;
    const char *real;
    json_t *entry;

    json_object_foreach(chosen, real, entry)
    {
        const struct mount *mount =
            container ? mount_table_find_path(&container->view.mounts, real) : NULL;

        if (entry_has(entry, "rewritten") && entry_has(entry, "differs"))
            return error_set(error, "file-changed", 0,
                             "The start has changed %s after it had read it, so the next start "
                             "would not be the same",
                             real);
        if (mount && mount->empty_dir && !entry_has(entry, "optional") &&
            !text_equal(json_member_text(entry, "type"), READ_TYPE_NONE))
            return error_set(error, "file-changed", 0,
                             "The start has created %s in an emptyDir, where a restored pod would "
                             "lack it",
                             real);
    }
    return 0;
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
    json_t *databases = capture->reads.databases;

    for (void *at = json_object_iter(databases); at; at = json_object_iter_next(databases, at)) {
        const char *real = json_object_iter_key(at);

        if (is_file_new_for_copy(capture, real) &&
            !read_path_is_exempt(capture->reads.patterns, real))
            return error_set(
                error, "file-changed", 0,
                "A restored program would get a copy of the open database %s, to which "
                "SQLite would not write",
                real);
    }
    return 0;
}

bool capture_start_record_is_required(const struct capture *capture)
{
    return capture->request->needs_own_files || capture->request->reads;
}

int capture_start_record_check(const struct capture *capture, struct error *error)
{
    const struct capture_reads *reads = &capture->reads;
    int r;

    if (!capture_start_record_is_required(capture))
        return 0;
    if (!reads->start)
        return error_set(error, "reads-unknown", 0, "%s",
                         reads->problem ? reads->problem : "The start was not recorded");
    r = check_open_databases(capture, error);
    if (r == 0)
        r = check_own_entries(capture, reads->files, error);
    return r < 0 ? r : check_own_entries(capture, reads->paths, error);
}

static const json_t *find_compared_path(const struct capture *capture, const char *real)
{
    const json_t *entry = json_object_get(capture->reads.paths, real);

    return entry && !is_entry_exempt(capture, entry, real) ? entry : NULL;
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

/* Most programs have a file of their locale mapped, which no snapshot contains. */
static bool may_be_brought_back(const struct capture *capture, const json_t *entry,
                                const char *real)
{
    const struct capture_container *container = capture->source.container;

    return entry_has(entry, "open") &&
           (entry_has(entry, "own") ||
            kept_file_limit(real, container ? &container->view.mounts : NULL, false) > 0);
}

static json_t *list_compared_entries(const struct capture *capture, json_t *entries,
                                     struct similar_notes *changed, bool *has_open)
{
    static const char *const private_members[] = {"changed", "differs", "open", "rewritten",
                                                  "unread"};
    json_auto_t *chosen = choose_compared_entries(capture, entries, false);
    json_t *list = json_array(), *entry;
    const char *real;

    json_object_foreach(chosen, real, entry)
    {
        *has_open |= may_be_brought_back(capture, entry, real);
        if (json_is_true(json_object_get(entry, "changed")))
            similar_notes_add(changed, READ_FILE_CHANGED_NOTE, real);
        for (size_t i = 0; i < sizeof private_members / sizeof *private_members; i++)
            (void)json_object_del(entry, private_members[i]);
        (void)json_array_append(list, entry);
    }
    return list;
}

json_t *capture_start_record_describe(struct capture *capture)
{
    const struct capture_reads *reads = &capture->reads;
    struct similar_notes changed = {0};
    bool has_open = reads->meets_ghosts;
    json_t *files = list_compared_entries(capture, reads->files, &changed, &has_open);
    json_t *paths = list_compared_entries(capture, reads->paths, &changed, &has_open);
    json_t *exempt = json_copy(json_object_get(reads->start, "caches"));

    (void)json_array_extend(exempt, reads->patterns);
    similar_notes_report(&changed, capture->request->reporter, "file-changed");
    (void)json_object_set_new(capture->extra_state.members, START_RECORD_MEMBER,
                              json_build("{sb}", "open", (int)has_open));
    return json_build("{sb so so so}", "binding", 1, "files", files, "paths", paths, "exempt",
                      exempt);
}
