/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/names.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/copy/digest.h"
#include "data/model/lookup.h"
#include "host/files/path.h"
#include "host/reads/rules.h"
#include "host/state/exemptions.h"

enum { TEXT_MAXIMUM = 1 << 20, SETTINGS_MAXIMUM = 64 << 10, NAMES_MAXIMUM = 4096 };
enum { UNNAMED_TEXTS_MAXIMUM = 512 }; /* a data set has many more, and settings come first */

#define SEPARATORS " \t\r\n=,:;\"'{}[]()<>|&"

struct read_names read_names_new(int root)
{
    json_t *temporaries = json_object();

    for (const struct exemption *row = exemptions; row->pattern; row++)
        if (row->kind == EXEMPT_TEMPORARY && *row->pattern == '/')
            (void)json_object_set_new(temporaries, row->pattern, json_true());
    return (struct read_names){.root = root,
                               .commands = json_object(),
                               .named = json_object(),
                               .links = json_object(),
                               .caches = json_object(),
                               .compile_caches = json_object(),
                               .temporaries = temporaries};
}

void read_names_done(struct read_names *names)
{
    json_decref(names->commands);
    json_decref(names->named);
    json_decref(names->links);
    json_decref(names->caches);
    json_decref(names->compile_caches);
    json_decref(names->temporaries);
}

/* Takes `value`. The first one for a key stays. */
static void remember_name(json_t *object, const char *key, json_t *value)
{
    if (json_object_size(object) < NAMES_MAXIMUM && !json_object_get(object, key))
        (void)json_object_set_nocheck(object, key, value);
    json_decref(value);
}

char *read_names_resolve(const struct read_names *names, const char *path)
{
    CLEANUP(close_fd) int fd = file_open_in_root(names->root, path, O_PATH, 0);

    return fd < 0 ? NULL : model_real_path(names->root, fd);
}

enum word_role {
    WORD_MENTIONS, /* only its links matter */
    WORD_NAMES,
    WORD_NAMES_CACHE,
    WORD_NAMES_COMPILE_CACHE,
};

/* Returns the role of the word that follows. That is a cache in `--cache-dir PATH` and
 * `MODEL_CACHE=PATH`, but not in `--use-cache PATH` or `--no-cache-dir PATH`. */
static enum word_role find_next_role(const char *word)
{
    if (exemption_find_setting(EXEMPT_COMPILED, word))
        return WORD_NAMES_COMPILE_CACHE;
    return exemption_find_setting(EXEMPT_DOWNLOAD, word) && !strpbrk(word, "/.") &&
                   !text_starts_with(word, "--no-")
               ? WORD_NAMES_CACHE
               : WORD_NAMES;
}

/* `directory`: for a relative word; NULL if only absolute ones are paths. */
static void add_path_word(struct read_names *names, const char *directory, const char *word,
                          enum word_role role)
{
    CLEANUP(free_ptr) char *path = NULL, *real = NULL;
    CLEANUP(close_fd) int direct = -1;

    if (!*word || word[0] == '-' || strlen(word) >= PATH_MAX || (word[0] != '/' && !directory))
        return;
    path = word[0] == '/' ? text_copy(word)
                          : text_format("%s/%s", directory[1] ? directory : "", word);
    for (char *end = path + strlen(path) - 1; end > path && *end == '/'; end--)
        *end = 0;
    if (role >= WORD_NAMES_CACHE && strchr(word, '/'))
        remember_name(role == WORD_NAMES_CACHE ? names->caches : names->compile_caches, path,
                      json_true());
    real = read_names_resolve(names, path);
    if (!real)
        return;
    if (role != WORD_MENTIONS)
        remember_name(names->named, real, json_true());
    direct = file_open_beneath(names->root, path + strspn(path, "/"), O_PATH, 0);
    if (direct == -ELOOP)
        remember_name(names->links, real, json_string_nocheck(path));
}

/* `text` has items that end with a zero byte, and is changed. A path may have blanks and commas, so
 * the whole value of an item is tried as well as its words. */
static void add_text_items(struct read_names *names, const char *directory, char *text,
                           size_t length)
{
    enum word_role role = WORD_NAMES;

    for (char *item = text, *next; item < text + length; item = next) {
        const char *value = strchr(item, '=') ? strchr(item, '=') + 1 : item;
        CLEANUP(free_ptr) char *name = text_format("%.*s", (int)strcspn(item, "="), item);

        next = item + strlen(item) + 1;
        if (*value == '/' && exemption_find_setting(EXEMPT_TEMPORARY, name))
            remember_name(names->temporaries, value, json_true());
        if (strpbrk(value, SEPARATORS))
            add_path_word(names, directory, value, WORD_NAMES);
        for (char *rest = item, *word; (word = strtok_r(NULL, SEPARATORS, &rest));) {
            add_path_word(names, directory, word, role);
            role = find_next_role(word);
        }
    }
}

static char *find_working_directory(const struct read_names *names, pid_t pid)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/%d/cwd", (int)pid);
    CLEANUP(close_fd) int fd = open(link, O_PATH | O_CLOEXEC);

    return fd < 0 ? NULL : model_real_path(names->root, fd);
}

static int read_process_text(pid_t pid, const char *name, char **ret_text, size_t *ret_length)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/%s", (int)pid, name);

    return file_read(AT_FDCWD, path, TEXT_MAXIMUM, ret_text, ret_length);
}

void read_names_add_process(struct read_names *names, pid_t pid)
{
    CLEANUP(free_ptr) char *arguments = NULL, *variables = NULL, *directory = NULL;
    char key[DIGEST_HEX_LENGTH + 1];
    struct digest digest;
    size_t length = 0;

    if (read_process_text(pid, "cmdline", &arguments, &length) < 0 || length == 0 ||
        digest_bytes(arguments, length, &digest) < 0)
        return;
    digest_to_hex(&digest, key);
    if (json_object_get(names->commands, key) || json_object_size(names->commands) == NAMES_MAXIMUM)
        return;
    remember_name(names->commands, key, json_true());
    directory = find_working_directory(names, pid);
    add_text_items(names, directory, arguments, length);
    if (read_process_text(pid, "environ", &variables, &length) == 0)
        add_text_items(names, NULL, variables, length);
}

void read_names_add_text(struct read_names *names, pid_t pid, const char *real, int fd)
{
    const bool is_named = json_object_get(names->named, real) != NULL;
    CLEANUP(free_ptr) char *text = NULL, *directory = NULL;
    enum word_role role = WORD_NAMES;
    ssize_t length;

    if (!is_named && (text_ends_with(real, ".py") || names->unnamed_texts >= UNNAMED_TEXTS_MAXIMUM))
        return;
    names->unnamed_texts += !is_named;
    text = allocate(SETTINGS_MAXIMUM + 1);
    length = pread(fd, text, SETTINGS_MAXIMUM, 0);
    if (length <= 0 || length == SETTINGS_MAXIMUM || memchr(text, 0, (size_t)length))
        return;
    directory = is_named ? find_working_directory(names, pid) : NULL;
    for (char *rest = text, *word; (word = strtok_r(NULL, SEPARATORS, &rest));) {
        /* Most words of a text are no paths, and a URL has two slashes after its colon. */
        if (strpbrk(word, "/.") && !text_starts_with(word, "//"))
            add_path_word(names, directory, word, is_named ? role : WORD_MENTIONS);
        role = find_next_role(word);
    }
}

static void add_real_folders(const struct read_names *names, json_t *folders)
{
    json_auto_t *given = json_copy(folders);

    for (void *at = json_object_iter(given); at; at = json_object_iter_next(given, at)) {
        CLEANUP(free_ptr) char *real = read_names_resolve(names, json_object_iter_key(at));

        if (real)
            remember_name(folders, real, json_true());
    }
}

static void resolve_named_caches(const struct read_names *names, json_t *caches,
                                 const char *directory)
{
    const char *cache;
    json_t *unused;
    void *next;

    add_real_folders(names, caches);
    json_object_foreach_safe(caches, next, cache, unused)
    {
        if (!cache[1] || read_names_is_temporary(names, cache) ||
            (directory && path_is_within(directory, cache)))
            (void)json_object_del(caches, cache);
    }
}

void read_names_resolve_caches(struct read_names *names, const char *directory)
{
    add_real_folders(names, names->temporaries);
    resolve_named_caches(names, names->caches, directory);
    resolve_named_caches(names, names->compile_caches, directory);
}

/* Returns the value for the path or else for the nearest folder above it, except "/". `*ret_rest`
 * is what follows that folder. */
static const json_t *find_nearest_folder(const json_t *object, const char *path,
                                         const char **ret_rest)
{
    for (const char *end = path + strlen(path); end && end > path;
         end = memrchr(path, '/', (size_t)(end - path))) {
        const json_t *value = json_object_getn(object, path, (size_t)(end - path));

        if (value) {
            *ret_rest = end;
            return value;
        }
    }
    return NULL;
}

char *read_names_find_path(const struct read_names *names, const char *real)
{
    const char *rest = real;
    const json_t *link = find_nearest_folder(names->links, real, &rest);

    return text_format("%s%s", link ? json_string_value(link) : "", rest);
}

unsigned read_names_find_facts(const struct read_names *names, const char *real)
{
    const char *rest = NULL;

    return (json_object_get(names->named, real) ? FACT_NAMED : 0) |
           (find_nearest_folder(names->caches, real, &rest) ? FACT_IN_CACHE : 0) |
           (find_nearest_folder(names->compile_caches, real, &rest) ? FACT_IN_COMPILE_CACHE : 0);
}

json_t *read_names_list_compile_caches(const struct read_names *names)
{
    json_t *list = json_array();

    for (void *at = json_object_iter(names->compile_caches); at;
         at = json_object_iter_next(names->compile_caches, at))
        (void)json_array_append_new(list, json_build_name(json_object_iter_key(at)));
    return list;
}

bool read_names_is_temporary(const struct read_names *names, const char *real)
{
    return real[1] && json_object_get(names->temporaries, real);
}

size_t read_names_find_temporary(const struct read_names *names, const char *real)
{
    CLEANUP(free_ptr) char *parent = path_parent(real);
    const char *rest = parent;

    (void)find_nearest_folder(names->temporaries, parent, &rest);
    return (size_t)(rest - parent);
}

bool read_names_lead_to(const struct read_names *names, const char *real)
{
    for (void *at = json_object_iter(names->named); at;
         at = json_object_iter_next(names->named, at))
        if (path_is_within(json_object_iter_key(at), real))
            return true;
    return false;
}
