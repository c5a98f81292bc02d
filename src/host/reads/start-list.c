/* SPDX-License-Identifier: Apache-2.0 */
/* Describes each path of a start's record: its facts (rules.h), and what the start has found or
 * left there, as far as the rules will ask for that. */
#include <fcntl.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "host/compare/compare.h"
#include "host/compare/folders.h"
#include "host/compare/library-cache.h"
#include "host/compare/read-list.h"
#include "host/files/path.h"
#include "host/reads/rules.h"
#include "host/reads/start-record.h"
#include "host/reads/temporary-uses.h"
#include "host/state/exemptions.h"

struct start_list {
    struct lookups *lookups;
    const struct read_names *names;
    const char *directory; /* the working directory */
    json_t *files, *paths;
    json_t *free_names; /* for each folder, those in it that may come and go */
    json_t *present;    /* for each folder, the files in it that have only to exist */
    const struct temporary_uses *temporary;
};

static bool has_use(const struct lookup *lookup, unsigned uses)
{
    return (lookup->uses & uses) != 0;
}

/* A folder that the start has renamed brings files that it has not written under that path. */
static bool is_below_own_folder(const struct lookups *lookups, const struct lookup *lookup)
{
    CLEANUP(free_ptr) char *path = text_copy(lookup->path);

    for (char *slash; (slash = strrchr(path, '/')) > path;) {
        const struct lookup *folder;

        *slash = 0;
        folder = lookups_find(lookups, path);
        if (folder && has_use(folder, LOOKUP_REPLACED | LOOKUP_APPENDED))
            return true;
    }
    return false;
}

/* Whether the start has created it, or a folder above it, in a temporary folder, exclusively and
 * for its user alone. */
static bool is_private_temporary(const struct start_list *list, const struct lookup *lookup)
{
    const size_t length = text_starts_with(lookup->path, "/dev/shm/")
                              ? strlen("/dev/shm")
                              : read_names_find_temporary(list->names, lookup->path);
    CLEANUP(free_ptr) char *path = length ? text_copy(lookup->path) : NULL;

    for (char *slash; path && (slash = strrchr(path, '/')) >= path + length; *slash = 0) {
        const struct lookup *own = lookups_find(list->lookups, path);

        if (own && has_use(own, LOOKUP_EXCLUSIVE) && !(own->mode & (S_IRWXG | S_IRWXO)))
            return true;
    }
    return false;
}

/* Python lists the folders of its modules, and with -m its working directory, without regard to
 * other files. */
static bool is_listed_for_imports(const struct start_list *list, const struct lookup *folder)
{
    return !folder->is_searched &&
           (folder->has_modules || text_equal(folder->path, list->directory));
}

/* Whether the start has created a file that the next one would find by a listing, as a database its
 * journals. A compiler lists the temporary folder, and some programs list one to empty it. */
static bool is_found_by_listing(const struct start_list *list, const struct lookup *lookup)
{
    CLEANUP(free_ptr) char *parent = path_parent(lookup->path);
    const struct lookup *folder = lookups_find(list->lookups, parent);

    return folder && folder->names && !has_use(lookup, LOOKUP_REMOVED) &&
           !is_listed_for_imports(list, folder) && !read_names_is_temporary(list->names, parent) &&
           (!lookup->born || lookup->born > list->lookups->since - LOOKUP_TICK_NSEC);
}

/* A program opens its lock file for reading and writing, and creates it if need be. */
static bool is_ensured(const struct start_list *list, const struct lookup *lookup)
{
    if (S_ISREG(lookup->mode))
        return has_use(lookup, LOOKUP_KEPT) && has_use(lookup, LOOKUP_READ) && lookup->bytes == 0 &&
               read_names_find_temporary(list->names, lookup->path) > 0;
    return json_array_size(lookup->names) == 0 && !json_object_get(list->present, lookup->path) &&
           json_object_get(list->temporary->folders, lookup->path);
}

static unsigned gather_facts(const struct start_list *list, const struct lookup *lookup)
{
    const bool is_moved = is_below_own_folder(list->lookups, lookup);
    const bool is_own = is_moved || has_use(lookup, LOOKUP_OWN);
    const bool is_missed = has_use(lookup, LOOKUP_MISSED);
    const bool was_there = lookup->contents && !is_moved && !(is_missed && is_own);
    const bool is_read_back = !was_there && has_use(lookup, LOOKUP_READ | LOOKUP_READ_BACK);
    /* As after touch(1). A logger looks at its file, too. */
    const bool keeps_input =
        has_use(lookup, LOOKUP_KEPT) &&
        (is_read_back || (has_use(lookup, LOOKUP_FOUND) && !has_use(lookup, LOOKUP_APPENDED)));
    const struct {
        enum path_fact fact;
        bool is_true;
    } facts[] = {
        {FACT_READ, was_there},
        {FACT_OWN, is_own},
        {FACT_READ_BACK, is_read_back},
        {FACT_APPENDED, has_use(lookup, LOOKUP_APPENDED)},
        {FACT_GROWN, has_use(lookup, LOOKUP_APPENDED) && is_read_back && lookup->bytes > 0 &&
                         lookup->modified >= list->lookups->since - LOOKUP_TICK_NSEC},
        {FACT_MISSED, is_missed},
        {FACT_WOULD_FIND,
         has_use(lookup, LOOKUP_OWN) ? keeps_input || is_found_by_listing(list, lookup) : is_moved},
        {FACT_ENSURED, is_ensured(list, lookup)},
        {FACT_PREPARED, S_ISDIR(lookup->mode) && !lookup->has_used_files &&
                            has_use(lookup, LOOKUP_OWN | LOOKUP_ENSURED)},
        {FACT_FILE, S_ISREG(lookup->mode)},
        {FACT_EXCLUSIVE, has_use(lookup, LOOKUP_EXCLUSIVE)},
        {FACT_PRIVATE, is_own && is_private_temporary(list, lookup)},
    };
    unsigned all = read_names_find_facts(list->names, lookup->path);

    for (size_t i = 0; i < sizeof facts / sizeof *facts; i++)
        all |= facts[i].is_true ? facts[i].fact : 0;
    return all;
}

/* A name that is newer than the listing is left out, so that a restore finds it new. But a folder
 * of an overlay is born again when the start first writes below it. */
static void add_listed_names(const struct start_list *list, const struct lookup *folder,
                             unsigned facts, json_t *entry)
{
    json_t *filter = json_object_get(list->temporary->filters, folder->path);
    json_auto_t *needed = json_array(), *allowed = json_array();

    if (read_names_is_temporary(list->names, folder->path) && !filter)
        return;
    (void)json_object_update(entry, filter);
    for (size_t i = 0; i < json_array_size(folder->names); i++) {
        const char *name = json_string_value(json_array_get(folder->names, i));
        CLEANUP(free_ptr)
        char *path = text_format("%s/%s", folder->path[1] ? folder->path : "", name);
        const struct lookup *lookup = lookups_find(list->lookups, path);

        if ((lookup && has_use(lookup, LOOKUP_OWN)) ||
            (!(facts & FACT_OWN) && json_object_get(folder->late_names, name) &&
             !(lookup && lookup->touched)))
            continue;
        (void)json_array_append_new(
            path_is_cached(path, read_names_find_facts(list->names, path)) ? allowed : needed,
            json_build_name(name));
    }
    (void)json_array_extend(allowed, json_object_get(list->free_names, folder->path));
    (void)json_object_set(entry, "names", needed);
    (void)json_object_set(entry, "stamp", folder->stamp);
    if (!is_listed_for_imports(list, folder))
        (void)json_object_set_new(entry, "searched", json_true());
    if (json_array_size(allowed) > 0)
        (void)json_object_set(entry, "written", allowed);
    if (folder->unexplained && !(facts & FACT_OWN))
        (void)json_object_set_new(entry, "doubted", json_true());
}

/* Without the contents of a file. Returns NULL if nothing is expected. */
static json_t *describe_path(const struct start_list *list, const struct lookup *lookup,
                             unsigned facts)
{
    const bool is_own = facts & FACT_OWN;
    json_t *entry;

    if (facts & FACT_MISSED && !is_own)
        return json_build("{ss}", "type", READ_TYPE_NONE);
    if (lookup->mode && !folder_name_is_stored(lookup->mode))
        return NULL;
    /* Another program has removed it before it could be looked at. */
    if (!lookup->mode && !is_own)
        return json_build("{ss}", "type", READ_TYPE_UNKNOWN);
    /* In a temporary folder, the start has only made sure that the name of its file was free. */
    if (!lookup->mode)
        return has_use(lookup, LOOKUP_REMOVED) ||
                       (facts & FACT_MISSED &&
                        !(has_use(lookup, LOOKUP_OWN) &&
                          read_names_find_temporary(list->names, lookup->path)))
                   ? json_build("{ss}", "type", READ_TYPE_NONE)
                   : NULL;
    entry = json_build("{ss}", "type",
                       S_ISDIR(lookup->mode) ? READ_TYPE_FOLDER
                       : lookup->target      ? READ_TYPE_LINK
                                             : READ_TYPE_FILE);
    if (lookup->target)
        (void)json_object_set_new(entry, "target", json_build_name(lookup->target));
    if (has_use(lookup, LOOKUP_DENIED))
        (void)json_object_set_new(entry, "rights",
                                  file_describe_rights(lookup->mode, lookup->owner, lookup->group));
    if (facts & FACT_FILE && !is_own && !lookups_need_only_existence(list->lookups, lookup))
        (void)json_object_set_new(entry, "bytes", json_integer((json_int_t)lookup->bytes));
    if (lookup->names && S_ISDIR(lookup->mode))
        add_listed_names(list, lookup, facts, entry);
    (void)json_object_set(entry, "present", json_object_get(list->present, lookup->path));
    return entry;
}

/* Returns a new object that says for the name of each library whether the start has found one. */
static json_t *list_wanted_libraries(const struct lookups *lookups)
{
    json_t *wanted = json_object();

    for (size_t i = 0; i < lookups->count; i++) {
        const struct lookup *lookup = lookups->all[i];
        const char *name = path_name(lookup->path);

        if (lookup->uses && fnmatch("lib*.so*", name, 0) == 0 &&
            !json_is_true(json_object_get(wanted, name)))
            (void)json_object_set_new(wanted, name, json_boolean(lookup->mode));
    }
    return wanted;
}

static bool has_used_one_of(struct lookups *lookups, const json_t *paths)
{
    for (size_t i = 0; i < json_array_size(paths); i++) {
        CLEANUP(free_ptr) char *path = json_read_name(json_array_get(paths, i));
        const struct lookup *lookup = path ? lookups_resolve(lookups, "/", path, false) : NULL;

        if (lookup && lookup->uses)
            return true;
    }
    return false;
}

/* As Python's ctypes.util.find_library() does, which then searches all of the cache. */
static bool has_run_ldconfig(const struct lookups *lookups)
{
    static const char *const paths[] = {"/sbin/ldconfig", "/usr/sbin/ldconfig",
                                        "/usr/bin/ldconfig"};

    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        const struct lookup *program = lookups_find(lookups, paths[i]);

        if (program && has_use(program, LOOKUP_READ))
            return true;
    }
    return false;
}

/* The loader has asked the cache for the libraries that it has found there, or nowhere. */
static json_t *describe_library_cache(struct lookups *lookups, struct lookup *lookup)
{
    CLEANUP(close_fd) int handle = file_open_in_root(lookups->root, lookup->path, O_PATH, 0);
    json_auto_t *cache = library_cache_read(handle), *wanted = list_wanted_libraries(lookups);
    json_auto_t *now = lookups_hash_unchanged(lookups, lookup), *libraries = json_object();
    json_t *is_found;
    const char *name;

    if (!has_use(lookup, LOOKUP_OWN) &&
        !json_equal(json_object_get(now, "digest"), json_object_get(lookup->contents, "digest")))
        return json_build("{ss}", "type", READ_TYPE_UNKNOWN);
    json_object_foreach(wanted, name, is_found)
    {
        json_t *paths = json_object_get(cache, name);

        if (!json_is_true(is_found) || has_used_one_of(lookups, paths))
            (void)json_object_set_new(libraries, name, paths ? json_incref(paths) : json_array());
    }
    return json_build("{ss sO sO*}", "type", READ_TYPE_FILE, "libraries", libraries, "stamp",
                      json_object_get(now, "stamp"));
}

/* Returns NULL if the contents don't matter. */
static json_t *describe_contents(const struct start_list *list, struct lookup *lookup,
                                 unsigned facts)
{
    const enum path_demand demand = path_rule_choose(lookup->path, facts).demand;

    if (demand == DEMAND_LIBRARIES && !(facts & FACT_OWN) && has_run_ldconfig(list->lookups))
        return json_copy(lookup->contents);
    if (demand == DEMAND_LIBRARIES)
        return describe_library_cache(list->lookups, lookup);
    if (demand == DEMAND_NEVER)
        return facts & (FACT_READ | FACT_READ_BACK) ? read_file_unknown()
                                                    : json_build("{ss}", "type", READ_TYPE_UNKNOWN);
    if (demand == DEMAND_AS_LEFT)
        return facts & FACT_FILE ? lookups_renew(list->lookups, lookup, true) : NULL;
    if (facts & FACT_READ)
        return json_copy(lookup->contents);
    if (facts & FACT_READ_BACK && facts & FACT_FILE)
        return json_object();
    /* Its size or time has mattered, as for make. Other machines have other times. */
    if (demand == DEMAND_AS_FOUND && facts & FACT_FILE &&
        !lookups_need_only_existence(list->lookups, lookup) &&
        !has_use(lookup, LOOKUP_MISSED | LOOKUP_DENIED))
        return lookups_hash_unchanged(list->lookups, lookup);
    return NULL;
}

/* A file or an empty folder that is created exclusively may be a lock. But each machine has made
 * the folders of its caches, and has fetched what it has missed there. */
static json_t *describe_creation(const struct start_list *list, const struct lookup *lookup,
                                 unsigned facts)
{
    const bool is_folder = S_ISDIR(lookup->mode);
    CLEANUP(close_fd)
    int handle = file_open_in_root(list->lookups->root, lookup->path, O_PATH | O_NOFOLLOW, 0);

    return handle < 0 || (is_folder && !folder_is_empty(handle)) ||
                   ((is_folder || facts & FACT_MISSED) && path_is_cached(lookup->path, facts))
               ? NULL
               : file_describe_creation(handle);
}

static void add_lookup_to_list(const struct start_list *list, struct lookup *lookup)
{
    const unsigned facts = gather_facts(list, lookup);
    json_t *entry = describe_contents(list, lookup, facts);
    bool is_file, has_link;

    entry = entry ? entry : describe_path(list, lookup, facts);
    if (!entry)
        return;
    is_file = !json_object_get(entry, "type");
    has_link = is_file && lookup->opened && !exemption_find(EXEMPT_HUB_MODEL, lookup->path);
    /* Each fstat(2) shows the permissions. The start has chosen those of its own files. */
    if ((S_ISREG(lookup->mode) || S_ISDIR(lookup->mode)) && !(facts & FACT_MISSED) &&
        (!(facts & FACT_OWN) || facts & FACT_READ) &&
        !exemption_find(EXEMPT_INSTALLED, lookup->path))
        (void)json_object_set_new(entry, "mode", json_integer(lookup->mode & ACCESSPERMS));
    if (facts & FACT_EXCLUSIVE && !(facts & FACT_READ))
        (void)json_object_set_new(entry, "created", describe_creation(list, lookup, facts));
    (void)json_object_set_new(entry, "path",
                              json_build_name(has_link ? lookup->opened : lookup->path));
    if (has_link)
        (void)json_object_set_new(entry, "real", json_build_name(lookup->path));
    (void)json_object_set_new(entry, "facts", json_integer(facts));
    (void)json_array_append_new(is_file ? list->files : list->paths, entry);
}

static void append_to_folder(json_t *folders, const char *path)
{
    CLEANUP(free_ptr) char *parent = path_parent(path);
    const char *folder = *parent ? parent : "/";

    if (!json_object_get(folders, folder))
        (void)json_object_set_new_nocheck(folders, folder, json_array());
    (void)json_array_append_new(json_object_get(folders, folder), json_build_name(path_name(path)));
}

/* There can be many such files, so they are only names in the entry of their folder. */
static bool has_only_to_exist(const struct start_list *list, const struct lookup *lookup)
{
    CLEANUP(free_ptr) char *parent = NULL;
    const struct lookup *folder;

    if (lookup->uses != LOOKUP_FOUND || !S_ISREG(lookup->mode) ||
        !lookups_need_only_existence(list->lookups, lookup))
        return false;
    parent = path_parent(lookup->path);
    folder = lookups_find(list->lookups, parent);
    return folder && folder->is_watched && S_ISDIR(folder->mode) && !has_use(folder, LOOKUP_OWN) &&
           !is_below_own_folder(list->lookups, folder);
}

static void mark_folders_above(const struct lookups *lookups, const struct lookup *file)
{
    CLEANUP(free_ptr) char *path = text_copy(file->path);

    for (char *slash; (slash = strrchr(path, '/')) > path;) {
        struct lookup *folder;

        *slash = 0;
        folder = lookups_find(lookups, path);
        if (!folder || folder->has_used_files)
            return;
        folder->has_used_files = true;
    }
}

static void add_all_lookups(const struct start_list *list)
{
    const struct lookups *lookups = list->lookups;
    const size_t count = lookups->count; /* describe_library_cache() adds more */
    CLEANUP(free_ptr) bool *is_added = allocate(count + 1);
    json_t *caches = list->names->caches;

    for (void *at = json_object_iter(caches); at; at = json_object_iter_next(caches, at))
        append_to_folder(list->free_names, json_object_iter_key(at));
    for (size_t i = 0; !lookups->problem.code && i < count; i++) {
        struct lookup *lookup = lookups->all[i];
        const bool is_own = has_use(lookup, LOOKUP_OWN);

        if (!lookup->is_watched)
            continue;
        if (is_own || (lookup->uses && is_below_own_folder(lookups, lookup)))
            json_decref(lookups_renew(list->lookups, lookup, false));
        if (!S_ISDIR(lookup->mode) && (is_own || has_use(lookup, LOOKUP_READ)))
            mark_folders_above(lookups, lookup);
        if (is_own && lookup->mode)
            append_to_folder(list->free_names, lookup->path);
        is_added[i] = has_only_to_exist(list, lookup);
        if (is_added[i])
            append_to_folder(list->present, lookup->path);
    }
    for (size_t i = 0; !lookups->problem.code && i < count; i++) {
        struct lookup *lookup = lookups->all[i];

        if (lookup->is_watched && !is_added[i] &&
            (lookup->uses || lookup->names || json_object_get(list->present, lookup->path)))
            add_lookup_to_list(list, lookup);
    }
}

json_t *start_record_describe(struct start_record *record, struct read_names *names)
{
    json_auto_t *files = json_array(), *paths = json_array(), *free_names = json_object();
    json_auto_t *present = json_object();
    CLEANUP(temporary_uses_done) struct temporary_uses temporary = {0};
    struct lookups *lookups = &record->lookups;
    const struct start_list list = {lookups, names,      record->directory, files,
                                    paths,   free_names, present,           &temporary};

    start_record_update(record);
    if (!lookups->problem.code && !record->has_executed)
        (void)error_set(&lookups->problem, "reads-unknown", 0,
                        "The trace has missed the beginning of the start");
    if (!lookups->problem.code) {
        read_names_resolve_caches(names, record->directory);
        lookups_hash_modules(lookups, UINT64_MAX);
        temporary = temporary_uses_find(lookups, names, record->directory);
        add_all_lookups(&list);
    }
    if (!lookups->problem.code && json_array_size(files) > READ_FILES_MAXIMUM)
        (void)error_set(&lookups->problem, "reads-unknown", 0,
                        "The start has read or written more than %d files", READ_FILES_MAXIMUM);
    if (lookups->problem.code) {
        CLEANUP(free_ptr) char *message = text_to_utf8(lookups->problem.message);

        return json_build("{ss}", "problem", message);
    }
    return json_build("{sO sO so so so sO* sb}", "files", files, "paths", paths, "folders",
                      temporary_uses_list_folders(&temporary), "caches",
                      read_names_list_compile_caches(names), "directory",
                      json_build_name(record->directory), "services", record->services,
                      "memory_limit", (int)lookups->has_read_memory_limit);
}
