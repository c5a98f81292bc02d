/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/listing.h"

#include <errno.h>
#include <fcntl.h>
#include <fnmatch.h>
#include <jansson.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"
#include "data/model/hub.h"

#define INDEX_NAME "model.safetensors.index.json"
#define CONSOLIDATED_PATTERN "consolidated*.safetensors"
#define FIVE_DIGITS "[0-9][0-9][0-9][0-9][0-9]"
#define PART_PATTERN "-" FIVE_DIGITS "-of-" FIVE_DIGITS ".*"

enum {
    INDEX_MAXIMUM = 64 << 20,
    FOLDER_DEPTH_MAXIMUM = 3,     /* levels of folders that are searched below a path */
    FOLDER_NAMES_MAXIMUM = 16384, /* in all of them together */
};

/* Of the weights in a folder, an engine reads those of the first kind that it has. */
enum name_kind {
    NAME_SAFETENSORS,
    NAME_BIN,
    NAME_PT,
    NAME_GGUF,
    NAME_DECISIVE,
    NAME_AUXILIARY, /* is read only if another file asks for it, and not downloaded otherwise */
    NAME_UNREAD,
    NAME_OTHER_WEIGHTS, /* which only other programs than the engines read */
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
    {"*.ckpt", NAME_OTHER_WEIGHTS},
    {"*.onnx", NAME_OTHER_WEIGHTS},
    {"*.engine", NAME_OTHER_WEIGHTS},
    {"*.plan", NAME_OTHER_WEIGHTS},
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
    size_t names;     /* seen in folders */
    bool all_tensors; /* instead of the files that an engine reads */
};

static enum name_kind classify_name(const char *name)
{
    for (size_t i = 0; i < sizeof name_kinds / sizeof *name_kinds; i++)
        if (fnmatch(name_kinds[i].pattern, name, 0) == 0)
            return name_kinds[i].kind;
    return NAME_UNREAD;
}

enum model_name_kind model_name_classify(const char *path)
{
    const enum name_kind kind = classify_name(basename(path));

    if (kind == NAME_SAFETENSORS || kind == NAME_GGUF)
        return MODEL_NAME_TENSORS;
    if (kind < NAME_DECISIVE || kind == NAME_OTHER_WEIGHTS)
        return MODEL_NAME_WEIGHTS;
    return MODEL_NAME_OTHER;
}

bool model_file_is_consolidated(const char *path)
{
    return fnmatch(CONSOLIDATED_PATTERN, basename(path), 0) == 0;
}

/* For a name such as a-00001-of-00003.gguf: its end, from the first hyphen of the numbers. */
static const char *model_part_numbers(const char *path)
{
    const char *dot = strrchr(path, '.');
    const size_t length = strlen("-00001-of-00003");

    if (!dot || (size_t)(dot - path) < length)
        return NULL;
    return fnmatch(PART_PATTERN, dot - length, FNM_PATHNAME) == 0 ? dot - length : NULL;
}

static unsigned model_part_count(const char *path)
{
    const char *numbers = model_part_numbers(path);

    return numbers ? (unsigned)strtoul(numbers + strlen("-00001-of-"), NULL, 10) : 0;
}

static char *model_part_path(const char *path, unsigned number)
{
    const char *numbers = model_part_numbers(path);

    return text_format("%.*s-%05u%s", (int)(numbers - path), path, number,
                       numbers + strlen("-00001"));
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

static int refuse_model_path(const char *path, int number, struct error *error)
{
    if (number == -EINVAL)
        return error_set(error, "model-path", EINVAL, "The model %s is no regular file or folder",
                         path);
    return error_set(error, "model-path", number, "The workload can't open the model %s", path);
}

static bool is_open_folder(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && S_ISDIR(st.st_mode);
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

static int walk_add_tensor_files(struct listing_walk *walk, const char *prefix,
                                 const struct name_list *list, struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < list->count; i++) {
        const char *name = list->names[i];

        if (name[0] != '.' &&
            (text_ends_with(name, ".safetensors") || text_ends_with(name, ".gguf")))
            r = listing_append(walk->listing, prefix, name, NAME_AUXILIARY, error);
    }
    return r;
}

/* Beside weights, folders have other forms of them and checkpoints of a training. Only the modules
 * of Sentence Transformers, such as 1_Pooling, and further chat templates belong to the model. */
static bool is_part_of_model(const struct listing_walk *walk, int folder, const char *name,
                             bool has_weights)
{
    struct stat st;

    if (name[0] == '.' || (has_weights && fnmatch("[0-9]_*", name, 0) != 0 &&
                           !text_equal(name, "additional_chat_templates")))
        return false;
    return (walk->all_tensors || classify_name(name) >= NAME_UNREAD) &&
           fstatat(folder, name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
           (S_ISDIR(st.st_mode) || S_ISLNK(st.st_mode));
}

/* `prefix`: "", or the name of the folder and "/". */
// NOLINTNEXTLINE(misc-no-recursion): at most FOLDER_DEPTH_MAXIMUM deep
static int walk_add_folder(struct listing_walk *walk, const char *prefix, int folder,
                           unsigned depth, struct error *error)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    bool has_weights = false;
    int r = name_list_read_up_to(folder, FOLDER_NAMES_MAXIMUM - walk->names, &list);

    if (r == -EFBIG)
        return error_set(error, "model-path", EFBIG,
                         "With %s, the folders of the model have more than %d names",
                         walk->listing->path, FOLDER_NAMES_MAXIMUM);
    if (r < 0)
        return error_set(error, "model-path", r, "Can't list the folder %s", walk->listing->path);
    walk->names += list.count;
    r = walk->all_tensors ? walk_add_tensor_files(walk, prefix, &list, error)
                          : walk_add_files(walk, prefix, &list, &has_weights, error);
    for (size_t i = 0; r == 0 && depth < FOLDER_DEPTH_MAXIMUM && i < list.count; i++) {
        CLEANUP(free_ptr) char *inner = text_format("%s%s/", prefix, list.names[i]);
        CLEANUP(close_fd) int fd = -1;

        if (is_part_of_model(walk, folder, list.names[i], has_weights))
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

/* One call opens all files. A name that leads to none, such as a broken link, is dropped. Among all
 * tensors, only a folder is. */
static int walk_open_files(const struct listing_walk *walk, struct error *error)
{
    struct model_listing *listing = walk->listing;
    struct file_opener opener = walk->opener;
    char *paths[LISTED_FILES_MAXIMUM] = {0};
    int fds[LISTED_FILES_MAXIMUM], opened, r;
    size_t kept = 0;

    opener.directories = walk->all_tensors;
    for (size_t i = 0; i < listing->count; i++)
        paths[i] = model_listing_path(listing, &listing->files[i]);
    r = opened = files_open_as(&opener, (const char *const *)paths, listing->count, fds, error);
    for (size_t i = 0; i < listing->count; i++) {
        const int fd = listing->files[i].fd = opened < 0 ? opened : fds[i];

        if (r == 0 && fd < 0 && walk->all_tensors)
            r = refuse_model_path(paths[i], fd, error);
        free(paths[i]);
        if (fd == -ENOENT || fd == -EINVAL || fd == -ELOOP ||
            (walk->all_tensors && is_open_folder(fd)))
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

char *model_real_path(int root, int fd)
{
    CLEANUP(free_ptr) char *prefix = fd_path(root), *path = fd_path(fd);
    const size_t length = !prefix || text_equal(prefix, "/") ? 0 : strlen(prefix);

    if (prefix && text_equal(path, prefix))
        return text_copy("/");
    if (!prefix || !path || strncmp(path, prefix, length) != 0 || path[length] != '/')
        return NULL;
    return text_copy(path + length);
}

/* Returns the end of the last ".." in a path, or its start. */
static const char *skip_parent_steps(const char *path)
{
    const char *rest = path;

    for (const char *at = path; (at = strstr(at, "/..")); at++)
        if (at[3] == '/' || at[3] == 0)
            rest = at + 3;
    return rest;
}

/* Returns the path in the form that a manifest needs, or NULL. Before "..", a link may lead
 * elsewhere, so that part is resolved. Later links stay, because they may be changed. */
static char *normalize_model_path(const struct file_opener *opener, const char *path)
{
    const char *rest = skip_parent_steps(path);
    CLEANUP(free_ptr) char *start = text_format("%.*s/", (int)(rest - path), path);
    CLEANUP(free_ptr) char *real = NULL, *whole = NULL;
    CLEANUP(close_fd) int fd = -1;
    size_t used = 0;
    char *normal;

    if (rest > path && (files_open_as(opener, (const char *const *)&start, 1, &fd, NULL) < 0 ||
                        fd < 0 || !(real = model_real_path(opener->root, fd))))
        return NULL;
    whole = text_format("%s%s", real ? real : "", rest);
    normal = allocate(strlen(whole) + 2);
    for (const char *at = whole; *(at += strspn(at, "/"));) {
        const size_t length = strcspn(at, "/");

        if (length > 1 || at[0] != '.') {
            normal[used++] = '/';
            memcpy(normal + used, at, length);
            used += length;
        }
        at += length;
    }
    normal[0] = '/';
    return normal;
}

static int walk_model(struct listing_walk *walk, const char *path, const char *revision,
                      struct error *error)
{
    struct model_listing *listing = walk->listing;
    CLEANUP(close_fd) int fd = -1;
    const char *name;
    int r = interrupt_check(error);

    walk->opener.directories = true;
    if (r == 0)
        r = files_open_as(&walk->opener, &path, 1, &fd, error);
    if (r < 0)
        return r;
    if (fd < 0) {
        r = refuse_model_path(path, fd, error);
        return r == -ENOTDIR && !walk->all_tensors ? -ENOENT : r;
    }
    listing->path = normalize_model_path(&walk->opener, path);
    if (!listing->path)
        return error_set(error, "model-path", EINVAL, "Name the model %s without '..'", path);
    name = strrchr(listing->path, '/') + 1;
    if (!is_open_folder(fd)) {
        listing->folder = text_format("%.*s", (int)(name - 1 - listing->path), listing->path);
        r = text_ends_with(name, ".index.json") ? walk_add_top_folder(walk, error)
                                                : listing_add_named_file(listing, name, error);
    } else if (hub_is_repository(listing->path)) {
        struct file_opener of_files = walk->opener;

        of_files.directories = false;
        r = hub_find_snapshot(&of_files, listing->path, revision, &listing->folder, error);
        if (r < 0)
            return r == -EINVAL && !walk->all_tensors ? -ENOENT : r;
        listing->commit = text_copy(basename(listing->folder));
        r = walk_add_top_folder(walk, error);
    } else {
        listing->folder = text_copy(*name ? listing->path : "");
        r = walk_add_top_folder(walk, error);
    }
    return r < 0 ? r : walk_open_files(walk, error);
}

int model_listing_read(struct model_listing *listing, const struct file_opener *opener,
                       const char *path, const char *revision, struct error *error)
{
    return walk_model(&(struct listing_walk){.listing = listing, .opener = *opener}, path, revision,
                      error);
}

static int compare_listed_names(const void *a, const void *b)
{
    return strcmp(((const struct listed_file *)a)->name, ((const struct listed_file *)b)->name);
}

int model_listing_read_tensors(struct model_listing *listing, const struct file_opener *opener,
                               const char *path, const char *revision, struct error *error)
{
    struct listing_walk walk = {.listing = listing, .opener = *opener, .all_tensors = true};
    int r = walk_model(&walk, path, revision, error);

    if (listing->count > 0)
        qsort(listing->files, listing->count, sizeof *listing->files, compare_listed_names);
    return r;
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
