/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/temporary-uses.h"

#include <ctype.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/files/path.h"
#include "host/reads/rules.h"

enum { ENDINGS_MAXIMUM = 16 }; /* with more, all names count */

static json_t *obtain_filter(const struct temporary_uses *uses, const char *folder)
{
    if (!json_object_get(uses->filters, folder))
        (void)json_object_set_new_nocheck(uses->filters, folder, json_object());
    return json_object_get(uses->filters, folder);
}

/* NULL for a name like "model" or "model-1.0". */
static const char *find_ending(const char *name)
{
    const char *dot = strrchr(name, '.');

    return dot && isalpha((unsigned char)dot[1]) ? dot : NULL;
}

static void add_counted_ending(json_t *filter, const char *name)
{
    const char *dot = find_ending(name);
    json_t *endings;

    if (!json_object_get(filter, "endings"))
        (void)json_object_set_new(filter, "endings", json_array());
    endings = json_object_get(filter, "endings");
    (void)json_array_append_once(
        endings, json_build_name(dot && json_array_size(endings) < ENDINGS_MAXIMUM ? dot : ""));
}

static bool does_file_count(const struct read_names *names, const struct lookup *file)
{
    const unsigned facts = FACT_READ | FACT_FILE | read_names_find_facts(names, file->path);

    return path_rule_choose(file->path, facts).demand != DEMAND_NOTHING;
}

/* `file` has been read, and the first `length` bytes of its path are a temporary folder. If the
 * start has first used the name in that folder after listing it, and no argument or variable has
 * that name, it is probably from the listing. Then others of its kind would be read, too. */
static void note_temporary_read(const struct temporary_uses *uses, const struct lookups *lookups,
                                const struct read_names *names, const struct lookup *file,
                                size_t length, json_t *judged)
{
    const char *name = file->path + length + 1, *end = strchrnul(name, '/');
    CLEANUP(free_ptr) char *folder_path = text_format("%.*s", (int)length, file->path);
    CLEANUP(free_ptr) char *top_path = text_format("%.*s", (int)(end - file->path), file->path);
    const struct lookup *folder = lookups_find(lookups, folder_path);
    const struct lookup *top = lookups_find(lookups, top_path);

    if (!folder || !folder->names || !top || top->uses & LOOKUP_OWN)
        return;
    /* Python lists the folder of its script only after it has read that. */
    if (!*end && text_ends_with(name, ".py"))
        (void)json_object_set_new(obtain_filter(uses, folder_path), "modules", json_true());
    if (top->index < folder->listed_at || top->uses & LOOKUP_ENSURED ||
        json_object_get(judged, top_path) || !does_file_count(names, file))
        return;
    (void)json_object_set_new_nocheck(judged, top_path, json_true());
    if (!read_names_lead_to(names, top_path))
        add_counted_ending(obtain_filter(uses, folder_path), top_path + length + 1);
}

/* The start has used a file or a link in a temporary folder that it has listed. However it has
 * found this one, it may look for more of the kind. */
static void note_temporary_file(const struct temporary_uses *uses, const struct lookups *lookups,
                                const struct read_names *names, const struct lookup *file)
{
    CLEANUP(free_ptr) char *parent = path_parent(file->path);
    const struct lookup *folder = lookups_find(lookups, parent);

    if (folder && folder->names && read_names_is_temporary(names, parent) &&
        find_ending(path_name(file->path)) && does_file_count(names, file))
        add_counted_ending(obtain_filter(uses, parent), path_name(file->path));
}

/* The start would also create the folders above it, up to the temporary one. */
static void note_ensured_folder(const struct temporary_uses *uses, const char *path, size_t length)
{
    for (const char *end = path + strlen(path); end > path + length;
         end = memrchr(path, '/', (size_t)(end - path)))
        (void)json_object_setn_new_nocheck(uses->folders, path, (size_t)(end - path), json_true());
}

struct temporary_uses temporary_uses_find(const struct lookups *lookups,
                                          const struct read_names *names, const char *directory)
{
    const struct temporary_uses uses = {json_object(), json_object()};
    json_auto_t *judged = json_object();

    /* `python -m` looks for modules in its working directory first. */
    if (read_names_is_temporary(names, directory))
        (void)json_object_set_new(obtain_filter(&uses, directory), "modules", json_true());
    for (size_t i = 0; i < lookups->count; i++) {
        const struct lookup *lookup = lookups->all[i];
        const bool matters = lookup->is_watched && lookup->uses & (LOOKUP_READ | LOOKUP_ENSURED);
        const size_t length = matters ? read_names_find_temporary(names, lookup->path) : 0;

        if (lookup->is_watched && lookup->uses && !(lookup->uses & LOOKUP_OWN) &&
            (S_ISREG(lookup->mode) || S_ISLNK(lookup->mode)))
            note_temporary_file(&uses, lookups, names, lookup);
        if (length > 0 && lookup->uses & LOOKUP_READ)
            note_temporary_read(&uses, lookups, names, lookup, length, judged);
        else if (length > 0 && S_ISDIR(lookup->mode) && !(lookup->uses & LOOKUP_OWN))
            note_ensured_folder(&uses, lookup->path, length);
    }
    return uses;
}

void temporary_uses_done(struct temporary_uses *uses)
{
    json_decref(uses->filters);
    json_decref(uses->folders);
}

json_t *temporary_uses_list_folders(const struct temporary_uses *uses)
{
    json_t *list = json_array();

    for (void *at = json_object_iter(uses->folders); at;
         at = json_object_iter_next(uses->folders, at))
        (void)json_array_append_new(list, json_build_name(json_object_iter_key(at)));
    return list;
}
