/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/lookup.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "data/format/manifest.h"
#include "data/model/hub.h"
#include "data/model/tensor-table.h"

#define FIVE_DIGITS "[0-9][0-9][0-9][0-9][0-9]"
#define PART_PATTERN "-" FIVE_DIGITS "-of-" FIVE_DIGITS ".*"

struct model_lookup {
    struct model_set *set;
    struct file_opener opener;
    size_t names; /* seen in folders */
    size_t files; /* with tensors, also those that the set had before */
};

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

/* `*ret_fd` is a descriptor or a negative errno. */
static int lookup_try(const struct model_lookup *lookup, const char *path, int *ret_fd,
                      struct error *error)
{
    int r = interrupt_check(error);

    return r < 0 ? r : files_open_as(&lookup->opener, &path, 1, ret_fd, error);
}

static int lookup_refuse(const char *path, int number, struct error *error)
{
    if (number == -EINVAL)
        return error_set(error, "model-path", EINVAL, "The model %s is no regular file or folder",
                         path);
    return error_set(error, "model-path", number, "The workload can't open the model %s", path);
}

static int lookup_open(const struct model_lookup *lookup, const char *path, int *ret_fd,
                       struct error *error)
{
    int r = lookup_try(lookup, path, ret_fd, error);

    return r < 0 || *ret_fd >= 0 ? r : lookup_refuse(path, *ret_fd, error);
}

static bool is_open_folder(int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && S_ISDIR(st.st_mode);
}

static bool set_has_file(const struct model_set *set, int fd)
{
    struct stat st, other;

    if (fstat(fd, &st) < 0)
        return false;
    for (size_t i = 0; i < set->count; i++)
        if (fstat(set->files[i].fd, &other) == 0 && other.st_dev == st.st_dev &&
            other.st_ino == st.st_ino)
            return true;
    return false;
}

static int set_take_file(struct model_set *set, struct model_file *file, struct error *error)
{
    size_t tensors = file->tensor_count;

    for (size_t i = 0; i < set->count; i++)
        tensors += set->files[i].tensor_count;
    if (set->count == MANIFEST_MODELS_MAXIMUM || tensors > MODEL_SET_TENSORS_MAXIMUM)
        return error_set(error, "model-path", EFBIG,
                         "With %s, the model has more than %d files or %d tensors", file->path,
                         MANIFEST_MODELS_MAXIMUM, MODEL_SET_TENSORS_MAXIMUM);
    if (ARRAY_GROW(set->files, set->count) < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Can't list the model files");
    set->files[set->count++] = *file;
    *file = (struct model_file){.fd = -1};
    return 0;
}

/* Takes `fd`. */
static int lookup_add_file(struct model_lookup *lookup, const char *path, int fd,
                           struct error *error)
{
    CLEANUP(model_file_done) struct model_file file = {.path = text_to_utf8(path), .fd = fd};
    int r;

    if (!text_equal(file.path, path) || !manifest_path_is_sound(path + 1))
        return error_set(error, "model-path", EINVAL,
                         "The path of the model file %s is too long, or is not UTF-8", file.path);
    if (set_has_file(lookup->set, fd)) {
        lookup->files++;
        return 0;
    }
    r = model_file_read_tensors(&file, error);
    if (r < 0 || file.tensor_count == 0)
        return r;
    lookup->files++;
    return set_take_file(lookup->set, &file, error);
}

const char *model_part_numbers(const char *path)
{
    const char *dot = strrchr(path, '.');
    const size_t length = strlen("-00001-of-00003");

    if (!dot || (size_t)(dot - path) < length)
        return NULL;
    return fnmatch(PART_PATTERN, dot - length, FNM_PATHNAME) == 0 ? dot - length : NULL;
}

unsigned model_part_count(const char *path)
{
    const char *numbers = model_part_numbers(path);

    return numbers ? (unsigned)strtoul(numbers + strlen("-00001-of-"), NULL, 10) : 0;
}

char *model_part_path(const char *path, unsigned number)
{
    const char *numbers = model_part_numbers(path);

    return text_format("%.*s-%05u%s", (int)(numbers - path), path, number,
                       numbers + strlen("-00001"));
}

static int lookup_add_parts(struct model_lookup *lookup, const char *path, struct error *error)
{
    const unsigned count = model_part_count(path);
    int r = 0;

    if (count > MANIFEST_MODELS_MAXIMUM)
        return error_set(error, "model-path", EFBIG, "The model %s has more than %d parts", path,
                         MANIFEST_MODELS_MAXIMUM);
    for (unsigned i = 1; r == 0 && i <= count; i++) {
        CLEANUP(free_ptr) char *part = model_part_path(path, i);
        int fd = -1;

        r = lookup_open(lookup, part, &fd, error);
        if (r == 0)
            r = lookup_add_file(lookup, part, fd, error);
    }
    return r;
}

static bool has_model_suffix(const char *name)
{
    return text_ends_with(name, ".safetensors") || text_ends_with(name, ".gguf");
}

static bool may_lead_to_models(int folder, const char *name)
{
    struct stat st;

    return name[0] != '.' &&
           (has_model_suffix(name) || (fstatat(folder, name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
                                       (S_ISDIR(st.st_mode) || S_ISLNK(st.st_mode))));
}

int model_folder_list(int folder, const char *path, size_t *seen, struct name_list *ret_list,
                      struct error *error)
{
    int r = name_list_read_up_to(folder, MODEL_FOLDER_NAMES_MAXIMUM - *seen, ret_list);

    if (r == -EFBIG)
        return error_set(error, "model-path", EFBIG,
                         "With %s, the folders of the model have more than %d names", path,
                         MODEL_FOLDER_NAMES_MAXIMUM);
    if (r < 0)
        return error_set(error, "model-path", r, "Can't list the folder %s", path);
    *seen += ret_list->count;
    return 0;
}

// NOLINTNEXTLINE(misc-no-recursion): at most MODEL_FOLDER_DEPTH_MAXIMUM deep
static int lookup_add_folder(struct model_lookup *lookup, const char *path, int folder,
                             unsigned depth, struct error *error)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    int r = model_folder_list(folder, path, &lookup->names, &list, error);

    for (size_t i = 0; r == 0 && i < list.count; i++) {
        CLEANUP(free_ptr) char *inner = text_format("%s/%s", path[1] ? path : "", list.names[i]);
        CLEANUP(close_fd) int fd = -1;

        if (!may_lead_to_models(folder, list.names[i]))
            continue;
        r = lookup_try(lookup, inner, &fd, error);
        if (r < 0)
            return r;
        /* Other names may be out of reach, such as lost+found. */
        if (fd >= 0 && is_open_folder(fd))
            r = depth < MODEL_FOLDER_DEPTH_MAXIMUM
                    ? lookup_add_folder(lookup, inner, fd, depth + 1, error)
                    : 0;
        else if (has_model_suffix(inner))
            r = fd < 0 ? lookup_refuse(inner, fd, error)
                       : lookup_add_file(lookup, inner, steal_fd(&fd), error);
    }
    return r;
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
static char *normalize_model_path(const struct model_lookup *lookup, const char *path)
{
    const char *rest = skip_parent_steps(path);
    CLEANUP(free_ptr) char *start = text_format("%.*s/", (int)(rest - path), path);
    CLEANUP(free_ptr) char *real = NULL, *whole = NULL;
    CLEANUP(close_fd) int fd = -1;
    size_t used = 0;
    char *normal;

    if (rest > path && (lookup_open(lookup, start, &fd, NULL) < 0 ||
                        !(real = model_real_path(lookup->opener.root, fd))))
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

/* Takes `opened`. */
static int lookup_add_opened(struct model_lookup *lookup, const char *path, int opened,
                             const char *revision, struct error *error)
{
    CLEANUP(close_fd) int fd = opened, folder = -1;
    CLEANUP(free_ptr) char *other = NULL;
    const char *name = strrchr(path, '/') + 1;
    int r = 0;

    if (is_open_folder(fd)) {
        if (!hub_is_repository(path))
            return lookup_add_folder(lookup, path, fd, 0, error);
        r = hub_find_snapshot(&lookup->opener, path, revision, &other, error);
    } else if (text_ends_with(name, ".safetensors.index.json")) {
        other = text_format("%.*s", name - path > 1 ? (int)(name - path - 1) : 1, path);
    } else {
        r = lookup_add_file(lookup, path, steal_fd(&fd), error);
        return r < 0 ? r : lookup_add_parts(lookup, path, error);
    }
    if (r == 0)
        r = lookup_open(lookup, other, &folder, error);
    return r < 0 ? r : lookup_add_folder(lookup, other, folder, 0, error);
}

int model_path_open(const struct file_opener *opener, const char *path, char **ret_normal,
                    int *ret_fd, struct error *error)
{
    struct model_lookup lookup = {.opener = *opener};
    CLEANUP(close_fd) int fd = -1;
    char *normal;
    int r;

    lookup.opener.directories = true;
    r = lookup_open(&lookup, path, &fd, error);
    if (r < 0)
        return r;
    normal = normalize_model_path(&lookup, path);
    if (!normal) {
        (void)error_set(error, "model-path", EINVAL, "Name the model %s without '..'", path);
        return -EINVAL;
    }
    *ret_normal = normal;
    *ret_fd = steal_fd(&fd);
    return 0;
}

int model_set_add_file(struct model_set *set, const char *path, int fd, struct error *error)
{
    return lookup_add_file(&(struct model_lookup){.set = set}, path, fd, error);
}

int model_set_add_path(struct model_set *set, const struct file_opener *opener, const char *path,
                       const char *revision, struct error *error)
{
    struct model_lookup lookup = {.set = set, .opener = *opener};
    CLEANUP(free_ptr) char *normal = NULL;
    CLEANUP(close_fd) int fd = -1;
    int r = model_path_open(opener, path, &normal, &fd, error);

    if (r < 0)
        return r;
    lookup.opener.directories = true;
    r = lookup_add_opened(&lookup, normal, steal_fd(&fd), revision, error);
    if (r == 0 && lookup.files == 0)
        return error_set(error, "model-path", ENODATA,
                         "%s has no tensors in safetensors or GGUF files", normal);
    return r == -ENOENT ? -ENODATA : r;
}
