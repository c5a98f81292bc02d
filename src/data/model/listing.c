/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/listing.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <jansson.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "data/model/hub.h"
#include "data/model/lookup.h"

#define INDEX_NAME "model.safetensors.index.json"
#define CONSOLIDATED_PATTERN "consolidated*.safetensors"

enum { INDEX_MAXIMUM = 64 << 20 };

/* Of the weights in a folder, an engine reads those of the first kind that it has. */
enum name_kind {
    NAME_SAFETENSORS,
    NAME_BIN,
    NAME_PT,
    NAME_GGUF,
    NAME_DECISIVE,
    NAME_AUXILIARY, /* is read only if another file asks for it, and not downloaded otherwise */
    NAME_UNREAD,
};

/* The first row that matches counts. */
static const struct {
    const char *pattern;
    enum name_kind kind;
} name_kinds[] = {
    {".*", NAME_UNREAD},
    {"training_args.bin", NAME_UNREAD},
    {"optimizer*", NAME_UNREAD},
    {"scheduler.*", NAME_UNREAD},
    {"scaler.pt", NAME_UNREAD},
    {"rng_state*", NAME_UNREAD},
    {"*.safetensors", NAME_SAFETENSORS},
    {"*.bin", NAME_BIN},
    {"*.pt", NAME_PT},
    {"*.pth", NAME_PT},
    {"*.gguf", NAME_GGUF},
    {"*config.json", NAME_DECISIVE},
    {"*.jinja", NAME_DECISIVE},
    {"chat_template.json", NAME_DECISIVE},
    {"tokenizer.json", NAME_DECISIVE},
    {"config_sentence_transformers.json", NAME_AUXILIARY},
    {"modules.json", NAME_AUXILIARY},
    {"params.json", NAME_AUXILIARY},
    {"tekken.json", NAME_AUXILIARY},
    {"special_tokens_map.json", NAME_AUXILIARY},
    {"added_tokens.json", NAME_AUXILIARY},
    {"vocab.json", NAME_AUXILIARY},
    {"vocab.txt", NAME_AUXILIARY},
    {"merges.txt", NAME_AUXILIARY},
    {"tokenizer.model.v*", NAME_AUXILIARY},
    {"*.model", NAME_AUXILIARY},
    {"*.tiktoken", NAME_AUXILIARY},
    {"*.py", NAME_AUXILIARY},
};

struct listing_walk {
    struct model_listing *listing;
    struct file_opener opener;
    size_t names; /* seen in folders */
};

static enum name_kind classify_name(const char *name)
{
    for (size_t i = 0; i < sizeof name_kinds / sizeof *name_kinds; i++)
        if (fnmatch(name_kinds[i].pattern, name, 0) == 0)
            return name_kinds[i].kind;
    return NAME_UNREAD;
}

bool model_file_is_consolidated(const char *path)
{
    return fnmatch(CONSOLIDATED_PATTERN, basename(path), 0) == 0;
}

/* `name` begins with `prefix`, its folder. Each GGUF model in a folder is another quantization. */
static char *name_form(const char *prefix, const char *name, enum name_kind kind)
{
    const char *numbers = model_part_numbers(name);

    if (kind > NAME_GGUF)
        return NULL;
    if (kind == NAME_GGUF)
        return text_format("%.*s", (int)((numbers ? numbers : strrchr(name, '.')) - name), name);
    return text_format("%s%s%s", prefix, model_file_is_consolidated(name) ? "consolidated" : "",
                       strrchr(name, '.'));
}

char *model_listing_path(const struct model_listing *listing, const struct listed_file *file)
{
    return text_format("%s/%s", listing->folder, file->name);
}

static int walk_open(const struct listing_walk *walk, const char *name, int *ret_fd,
                     struct error *error)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", walk->listing->folder, name);
    int r = interrupt_check(error);

    return r < 0 ? r : files_open_as(&walk->opener, (const char *const *)&path, 1, ret_fd, error);
}

static int listing_append(struct model_listing *listing, const char *prefix, const char *name,
                          enum name_kind kind, struct error *error)
{
    char *whole;

    if (listing->count == LISTED_FILES_MAXIMUM)
        return error_set(error, "model-path", EFBIG, "The model %s has more than %d files",
                         listing->path, LISTED_FILES_MAXIMUM);
    if (ARRAY_GROW(listing->files, listing->count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Can't list the model files");
    whole = text_format("%s%s", prefix, name);
    listing->files[listing->count++] = (struct listed_file){.name = whole,
                                                            .form = name_form(prefix, whole, kind),
                                                            .decisive = kind == NAME_DECISIVE,
                                                            .fd = -EBADF};
    return 0;
}

/* Returns the names of the files in an index as the keys of an object. It may list 100,000 tensors,
 * and a parser would take a good part of a restore. */
static json_t *read_indexed_names(int fd)
{
    static const char end[] = ".safetensors\"";
    CLEANUP(free_ptr) char *text = NULL;
    json_t *names = json_object();
    struct stat st;

    if (fd < 0 || fstat(fd, &st) < 0 || st.st_size > INDEX_MAXIMUM)
        return names;
    text = calloc(1, (size_t)st.st_size + 1);
    if (!text || file_read_at(fd, text, (size_t)st.st_size, 0) < 0)
        return names;
    for (char *at = text, *found; (found = strstr(at, end)); at = found + strlen(end)) {
        const char *quote = memrchr(at, '"', (size_t)(found - at));

        found[strlen(end) - 1] = 0;
        if (quote && json_object_size(names) <= LISTED_FILES_MAXIMUM)
            (void)json_object_set_new_nocheck(names, quote + 1, json_true());
    }
    return names;
}

/* Adds the files of one folder. Parts of an earlier save may lie beside those of the index. */
static int walk_add_files(struct listing_walk *walk, const char *prefix,
                          const struct name_list *list, bool *ret_has_weights, struct error *error)
{
    CLEANUP(free_ptr) char *index_name = text_format("%s" INDEX_NAME, prefix);
    CLEANUP(close_fd) int index = -1;
    enum name_kind weights = NAME_DECISIVE;
    json_auto_t *indexed = NULL;
    bool uses_index = false;
    int r = walk_open(walk, index_name, &index, error);

    indexed = read_indexed_names(index);
    for (size_t i = 0; i < list->count; i++) {
        const enum name_kind kind = classify_name(list->names[i]);

        weights = kind < weights ? kind : weights;
        uses_index |= json_object_get(indexed, list->names[i]) != NULL;
    }
    for (size_t i = 0; r == 0 && i < list->count; i++) {
        const char *name = list->names[i];
        enum name_kind kind = classify_name(name);

        if (kind == NAME_SAFETENSORS && uses_index && !json_object_get(indexed, name) &&
            !model_file_is_consolidated(name))
            continue;
        if (kind == NAME_DECISIVE && *prefix && !text_ends_with(name, ".jinja"))
            kind = NAME_AUXILIARY;
        if (kind == weights || kind == NAME_DECISIVE || kind == NAME_AUXILIARY)
            r = listing_append(walk->listing, prefix, name, kind, error);
    }
    *ret_has_weights = weights < NAME_DECISIVE;
    return r;
}

/* Beside weights, folders have other forms of them and checkpoints of a training. Only the modules
 * of Sentence Transformers, such as 1_Pooling, and further chat templates belong to the model. */
static bool is_part_of_model(int folder, const char *name, bool has_weights)
{
    struct stat st;

    if (name[0] == '.' || (has_weights && fnmatch("[0-9]_*", name, 0) != 0 &&
                           !text_equal(name, "additional_chat_templates")))
        return false;
    return classify_name(name) == NAME_UNREAD &&
           fstatat(folder, name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
           (S_ISDIR(st.st_mode) || S_ISLNK(st.st_mode));
}

/* `prefix`: "", or the name of the folder and "/". */
// NOLINTNEXTLINE(misc-no-recursion): at most MODEL_FOLDER_DEPTH_MAXIMUM deep
static int walk_add_folder(struct listing_walk *walk, const char *prefix, int folder,
                           unsigned depth, struct error *error)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    bool has_weights = false;
    int r = model_folder_list(folder, walk->listing->path, &walk->names, &list, error);

    if (r == 0)
        r = walk_add_files(walk, prefix, &list, &has_weights, error);
    for (size_t i = 0; r == 0 && depth < MODEL_FOLDER_DEPTH_MAXIMUM && i < list.count; i++) {
        CLEANUP(free_ptr) char *inner = text_format("%s%s/", prefix, list.names[i]);
        CLEANUP(close_fd) int fd = -1;

        if (is_part_of_model(folder, list.names[i], has_weights))
            r = walk_open(walk, inner, &fd, error);
        if (r == 0 && fd >= 0)
            r = walk_add_folder(walk, inner, fd, depth + 1, error);
    }
    return r;
}

/* A file that is named is read, whatever its name. */
static int listing_add_named_file(struct model_listing *listing, const char *name,
                                  struct error *error)
{
    const enum name_kind kind = classify_name(name);
    const unsigned parts = model_part_count(name);
    int r = parts ? 0 : listing_append(listing, "", name, kind, error);

    for (unsigned i = 1; r == 0 && i <= parts; i++) {
        CLEANUP(free_ptr) char *part = model_part_path(name, i);

        r = listing_append(listing, "", part, kind, error);
    }
    return r;
}

static void listed_file_done(struct listed_file *file)
{
    free(file->name);
    free(file->form);
    close_fd(&file->fd);
}

/* One call opens all files. A name that leads to none, such as a broken link, is dropped. */
static int listing_open_files(struct model_listing *listing, struct file_opener opener,
                              struct error *error)
{
    char *paths[LISTED_FILES_MAXIMUM] = {0};
    int fds[LISTED_FILES_MAXIMUM], r;
    size_t kept = 0;

    opener.directories = false;
    for (size_t i = 0; i < listing->count; i++)
        paths[i] = model_listing_path(listing, &listing->files[i]);
    r = files_open_as(&opener, (const char *const *)paths, listing->count, fds, error);
    for (size_t i = 0; i < listing->count; i++) {
        free(paths[i]);
        listing->files[i].fd = r < 0 ? r : fds[i];
        if (r == 0 && (fds[i] == -ENOENT || fds[i] == -EINVAL || fds[i] == -ELOOP))
            listed_file_done(&listing->files[i]);
        else
            listing->files[kept++] = listing->files[i];
    }
    listing->count = kept;
    return r;
}

static int walk_add_top_folder(struct listing_walk *walk, struct error *error)
{
    CLEANUP(close_fd) int fd = -1;
    int r = walk_open(walk, "", &fd, error);

    if (r == 0 && fd < 0)
        return error_set(error, "model-path", fd, "The workload can't open the model %s",
                         walk->listing->folder);
    return r < 0 ? r : walk_add_folder(walk, "", fd, 0, error);
}

int model_listing_read(struct model_listing *listing, const struct file_opener *opener,
                       const char *path, const char *revision, struct error *error)
{
    struct listing_walk walk = {.listing = listing, .opener = *opener};
    CLEANUP(close_fd) int fd = -1;
    const char *name;
    struct stat st;
    int r = model_path_open(opener, path, &listing->path, &fd, error);

    if (r < 0)
        return r == -ENOTDIR ? -ENOENT : r;
    walk.opener.directories = true;
    name = strrchr(listing->path, '/') + 1;
    if (fstat(fd, &st) < 0 || !S_ISDIR(st.st_mode)) {
        listing->folder = text_format("%.*s", (int)(name - 1 - listing->path), listing->path);
        r = text_ends_with(name, ".index.json") ? walk_add_top_folder(&walk, error)
                                                : listing_add_named_file(listing, name, error);
    } else if (hub_is_repository(listing->path)) {
        r = hub_find_snapshot(opener, listing->path, revision, &listing->folder, error);
        if (r < 0)
            return r == -EINVAL ? -ENOENT : r;
        listing->commit = text_copy(basename(listing->folder));
        r = walk_add_top_folder(&walk, error);
    } else {
        listing->folder = text_copy(*name ? listing->path : "");
        r = walk_add_top_folder(&walk, error);
    }
    return r < 0 ? r : listing_open_files(listing, *opener, error);
}

void model_listing_done(struct model_listing *listing)
{
    for (size_t i = 0; i < listing->count; i++)
        listed_file_done(&listing->files[i]);
    free(listing->files);
    free(listing->path);
    free(listing->folder);
    free(listing->commit);
    *listing = (struct model_listing){0};
}
