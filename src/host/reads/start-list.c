/* SPDX-License-Identifier: Apache-2.0 */
/* Decides what a later start has to find at each path of a start's record. That is what this start
 * has found there, or else what it has left there. */
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/files/path.h"
#include "host/reads/compare-paths.h"
#include "host/reads/compare.h"
#include "host/reads/start-record.h"
#include "host/reads/temporary-uses.h"

struct start_list {
    struct lookups *lookups;
    const struct read_names *names;
    const char *directory; /* the working directory */
    json_t *files, *paths;
    json_t *own_names; /* for each folder, those in it that the start has written */
    json_t *present;   /* for each folder, the files in it that have only to exist */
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

static bool is_own_lookup(const struct lookups *lookups, const struct lookup *lookup)
{
    return has_use(lookup, LOOKUP_OWN) || is_below_own_folder(lookups, lookup);
}

/* Whether the start has looked for it, by its name or by listing its folder, as a database does for
 * its journals. Python lists the folders of its modules without regard to other files, a logger
 * lists that of its logs, and a compiler lists the temporary folder. */
static bool is_looked_for(const struct start_list *list, const struct lookup *lookup)
{
    CLEANUP(free_ptr) char *parent = path_parent(lookup->path);
    const struct lookup *folder = lookups_find(list->lookups, parent);

    if (has_use(lookup, LOOKUP_MISSED))
        return true;
    return has_use(lookup, LOOKUP_OWN) && folder && folder->names && !folder->has_modules &&
           !read_names_is_temporary(list->names, parent) && !text_equal(parent, list->directory) &&
           !read_names_is_in_log_folder(lookup->path);
}

static enum read_class classify_lookup(const struct start_list *list, const struct lookup *lookup,
                                       bool is_own)
{
    const bool is_read = has_use(lookup, LOOKUP_READ | LOOKUP_READ_BACK);

    /* A log that the start reads or looks for may be its journal. */
    if (read_names_is_log(lookup->path) && !is_read && !is_looked_for(list, lookup))
        return READ_EXEMPT;
    if (is_own && text_ends_with(lookup->path, ".lock"))
        return READ_EXEMPT;
    return read_names_classify(list->names, lookup->path, S_ISREG(lookup->mode));
}

static void add_listed_names(const struct start_list *list, const struct lookup *folder,
                             json_t *entry)
{
    json_t *names, *own = json_object_get(list->own_names, folder->path);
    json_t *filter = json_object_get(list->temporary->filters, folder->path);

    if (read_names_is_temporary(list->names, folder->path) && !filter)
        return;
    (void)json_object_update(entry, filter);
    names = json_array();
    for (size_t i = 0; i < json_array_size(folder->names); i++) {
        const char *name = json_string_value(json_array_get(folder->names, i));
        CLEANUP(free_ptr)
        char *path = text_format("%s/%s", folder->path[1] ? folder->path : "", name);
        const struct lookup *lookup = lookups_find(list->lookups, path);

        if (!lookup || !has_use(lookup, LOOKUP_OWN))
            (void)json_array_append_new(names, json_build_name(name));
    }
    (void)json_object_set_new(entry, "names", names);
    (void)json_object_set(entry, "stamp", folder->stamp);
    if (own)
        (void)json_object_set(entry, "written", own);
}

/* Returns NULL if nothing is expected. */
static json_t *describe_path(const struct start_list *list, const struct lookup *lookup,
                             bool is_own)
{
    const bool is_missed = has_use(lookup, LOOKUP_MISSED) && !is_own;
    const char *type = read_path_type(is_missed ? 0 : lookup->mode);
    json_t *entry;

    /* It is a socket, a pipe or a device, or it was temporary. */
    if (text_equal(type, READ_TYPE_NONE) && !is_missed &&
        (lookup->mode || (is_own && !has_use(lookup, LOOKUP_MISSED | LOOKUP_REMOVED))))
        return NULL;
    /* The start has only made sure that the name of its temporary file was free. */
    if (has_use(lookup, LOOKUP_OWN) && !lookup->mode && !has_use(lookup, LOOKUP_REMOVED) &&
        read_names_find_temporary(list->names, lookup->path))
        return NULL;
    /* Another program has removed it before it could be looked at, so nothing may match. */
    if (!lookup->mode && !is_missed && !is_own)
        type = READ_TYPE_UNKNOWN;
    entry = json_build("{ss}", "type", type);
    if (lookup->target && !is_missed)
        (void)json_object_set_new(entry, "target", json_build_name(lookup->target));
    if (has_use(lookup, LOOKUP_DENIED) && lookup->mode)
        (void)json_object_set_new(entry, "rights",
                                  read_path_rights(lookup->mode, lookup->owner, lookup->group));
    if (lookup->names && S_ISDIR(lookup->mode))
        add_listed_names(list, lookup, entry);
    (void)json_object_set(entry, "present", json_object_get(list->present, lookup->path));
    return entry;
}

static void set_entry_flag(json_t *entry, const char *name, bool is_set)
{
    if (is_set)
        (void)json_object_set_new(entry, name, json_true());
}

static void add_list_entry(const struct start_list *list, const struct lookup *lookup,
                           json_t *entry, enum read_class class, bool is_own)
{
    const bool is_file = !json_object_get(entry, "type");
    const bool has_link = is_file && lookup->opened && class != READ_DOWNLOAD;

    (void)json_object_set_new(entry, "path",
                              json_build_name(has_link ? lookup->opened : lookup->path));
    if (has_link)
        (void)json_object_set_new(entry, "real", json_build_name(lookup->path));
    /* A download may be missing, or more complete, and is otherwise compared. */
    set_entry_flag(entry, "optional", class == READ_DOWNLOAD);
    /* Without such a folder, the start would create an empty one. So does a restore. */
    set_entry_flag(entry, "optional",
                   json_object_get(list->temporary->folders, lookup->path) &&
                       json_array_size(json_object_get(entry, "names")) == 0 &&
                       !json_object_get(entry, "present"));
    set_entry_flag(entry, "exempt",
                   class == READ_EXEMPT || (class == READ_DOWNLOAD && !is_file && !lookup->target));
    set_entry_flag(entry, "own", is_own);
    set_entry_flag(entry, "unread",
                   is_own && !has_use(lookup, LOOKUP_READ | LOOKUP_READ_BACK) &&
                       !is_looked_for(list, lookup));
    (void)json_array_append_new(is_file ? list->files : list->paths, entry);
}

/* A later start finds what this one has left. Returns NULL if the contents don't matter. */
static json_t *describe_own_file(const struct start_list *list, struct lookup *lookup,
                                 enum read_class class)
{
    const bool is_read = has_use(lookup, LOOKUP_READ | LOOKUP_READ_BACK);
    const bool is_missed = has_use(lookup, LOOKUP_MISSED);
    const bool is_appended = has_use(lookup, LOOKUP_APPENDED) && !is_missed;
    const bool is_log = is_appended && !is_read && !is_looked_for(list, lookup);
    json_auto_t *contents = lookups_renew(list->lookups, lookup, class != READ_EXEMPT && !is_log);
    json_t *entry;

    if (!S_ISREG(lookup->mode) || (class == READ_EXEMPT && !is_read))
        return NULL;
    /* Nothing shows what the program does when it finds the file, as with a mark of the first
     * start. */
    if (class == READ_COUNTS && is_missed && !is_read)
        return json_build("{ss}", "type", READ_TYPE_UNKNOWN);
    if (!is_appended || !is_read || lookup->bytes == 0 || lookup->modified < list->lookups->since)
        return json_incref(contents);
    /* A later start would append to it again, and read more. */
    entry = read_file_unknown();
    set_entry_flag(entry, "rewritten", true);
    return entry;
}

static void add_lookup_to_list(const struct start_list *list, struct lookup *lookup)
{
    const bool is_own = is_own_lookup(list->lookups, lookup);
    const enum read_class class = classify_lookup(list, lookup, is_own);
    /* It was there before the start, unless the start has moved it there with its folder. */
    const bool was_read = lookup->contents && !is_below_own_folder(list->lookups, lookup) &&
                          !(has_use(lookup, LOOKUP_MISSED) && is_own);
    json_t *entry = NULL;

    if (was_read) {
        /* If it was missing first, another program has created it during the start. */
        entry = has_use(lookup, LOOKUP_MISSED) ? read_file_unknown() : json_copy(lookup->contents);
        set_entry_flag(entry, "rewritten", is_own);
    } else if (is_own) {
        entry = describe_own_file(list, lookup, class);
    } else if (class == READ_COUNTS && S_ISREG(lookup->mode) &&
               !lookups_need_only_existence(list->lookups, lookup) &&
               !has_use(lookup, LOOKUP_MISSED | LOOKUP_DENIED)) {
        /* Its size or time has mattered, as for make. Other machines have other times. */
        entry = lookups_hash_unchanged(list->lookups, lookup);
        set_entry_flag(entry, "unopened", true);
    }
    if (!entry)
        entry = describe_path(list, lookup, is_own);
    if (entry)
        add_list_entry(list, lookup, entry, class, is_own);
}

static void append_to_folder(json_t *folders, const char *folder, const char *path)
{
    if (!json_object_get(folders, folder))
        (void)json_object_set_new_nocheck(folders, folder, json_array());
    (void)json_array_append_new(json_object_get(folders, folder), json_build_name(path_name(path)));
}

/* There can be many such files, so they are only names in the entry of their folder. Returns that
 * folder, or NULL if the file needs an entry of its own. */
static const struct lookup *find_folder_of_present_file(const struct start_list *list,
                                                        const struct lookup *lookup)
{
    CLEANUP(free_ptr) char *parent = NULL;
    const struct lookup *folder;

    if (lookup->uses != LOOKUP_FOUND || !S_ISREG(lookup->mode) ||
        !lookups_need_only_existence(list->lookups, lookup))
        return NULL;
    parent = path_parent(lookup->path);
    folder = lookups_find(list->lookups, parent);
    return folder && folder->is_watched && S_ISDIR(folder->mode) &&
                   !is_own_lookup(list->lookups, folder)
               ? folder
               : NULL;
}

static void collect_own_names(const struct start_list *list, struct lookup *lookup)
{
    CLEANUP(free_ptr) char *parent = path_parent(lookup->path);
    const char *folder = *parent ? parent : "/";

    json_decref(lookups_renew(list->lookups, lookup, false));
    if (lookup->mode)
        append_to_folder(list->own_names, folder, lookup->path);
}

static void add_all_lookups(const struct start_list *list)
{
    const struct lookups *lookups = list->lookups;
    CLEANUP(free_ptr) bool *is_added = allocate(lookups->count + 1);

    for (size_t i = 0; !lookups->problem.code && i < lookups->count; i++) {
        struct lookup *lookup = lookups->all[i];
        const struct lookup *folder =
            lookup->is_watched ? find_folder_of_present_file(list, lookup) : NULL;

        if (lookup->is_watched && has_use(lookup, LOOKUP_OWN))
            collect_own_names(list, lookup);
        if (folder)
            append_to_folder(list->present, folder->path, lookup->path);
        is_added[i] = folder != NULL;
    }
    for (size_t i = 0; !lookups->problem.code && i < lookups->count; i++) {
        struct lookup *lookup = lookups->all[i];

        if (lookup->is_watched && !is_added[i] &&
            (lookup->uses || lookup->names || json_object_get(list->present, lookup->path)))
            add_lookup_to_list(list, lookup);
    }
}

json_t *start_record_describe(struct start_record *record, struct read_names *names)
{
    json_auto_t *files = json_array(), *paths = json_array(), *own_names = json_object();
    json_auto_t *present = json_object();
    CLEANUP(temporary_uses_done) struct temporary_uses temporary = {0};
    struct lookups *lookups = &record->lookups;
    const struct start_list list = {lookups, names,     record->directory, files,
                                    paths,   own_names, present,           &temporary};

    start_record_update(record);
    if (!lookups->problem.code && !record->has_executed)
        (void)error_set(&lookups->problem, "reads-unknown", 0,
                        "The trace has missed the beginning of the start");
    if (!lookups->problem.code) {
        read_names_resolve_caches(names);
        read_names_keep_folder(names, record->directory);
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
    return json_build("{sO sO so so so}", "files", files, "paths", paths, "folders",
                      temporary_uses_list_folders(&temporary), "caches",
                      read_names_list_caches(names), "directory",
                      json_build_name(record->directory));
}
