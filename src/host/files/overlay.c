/* SPDX-License-Identifier: Apache-2.0 */
#include "host/files/overlay.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/files/path.h"

enum { NAMES_COMPARED = 32 };

void overlay_done(struct overlay *overlay)
{
    free(overlay->upper);
    free(overlay->upper_plain);
    *overlay = OVERLAY_INIT;
}

static bool is_octal(const char *text)
{
    return text[0] >= '0' && text[0] <= '3' && text[1] >= '0' && text[1] <= '7' && text[2] >= '0' &&
           text[2] <= '7';
}

/* Undoes, in place, the \ooo escapes of /proc/<pid>/mountinfo. */
static void unescape_octal(char *text)
{
    char *to = text;

    while (*text) {
        if (*text == '\\' && is_octal(text + 1)) {
            *to++ = (char)((text[1] - '0') * 64 + (text[2] - '0') * 8 + (text[3] - '0'));
            text += 4;
        } else {
            *to++ = *text++;
        }
    }
    *to = 0;
}

/* Undoes the escapes of overlay's own options: a backslash before ':', ',' or another backslash. */
static char *unescape_option(const char *text)
{
    char *plain = allocate(strlen(text) + 1), *to = plain;

    for (; *text; text++) {
        if (*text == '\\' && text[1])
            text++;
        *to++ = *text;
    }
    return plain;
}

static void read_overlay_option(struct overlay *overlay, char *option)
{
    char *value = strchr(option, '=');

    if (value)
        *value++ = 0;
    if (value && text_equal(option, "upperdir")) {
        unescape_octal(value);
        free(overlay->upper);
        free(overlay->upper_plain);
        overlay->upper_plain = text_copy(value);
        overlay->upper = unescape_option(value);
    } else if (text_equal(option, "userxattr")) {
        overlay->user_attributes = true;
    } else if (text_equal(option, "index")) {
        overlay->indexed = text_equal(value, "on");
    }
}

static void read_options(struct overlay *overlay, const char *options)
{
    CLEANUP(free_ptr) char *copy = text_copy(options);
    char *cursor = copy, *option;

    while ((option = strsep(&cursor, ",")))
        read_overlay_option(overlay, option);
}

/* The kernel shows an option only if it differs from the parameter of the module. */
static bool is_module_default(const char *parameter)
{
    CLEANUP(free_ptr) char *path = text_format("/sys/module/overlay/parameters/%s", parameter);
    CLEANUP(free_ptr) char *value = NULL;

    return file_read(AT_FDCWD, path, 64, &value, NULL) == 0 && value[0] == 'Y';
}

int overlay_find(const struct mount_table *table, struct overlay *ret, struct error *error)
{
    const struct mount *root = mount_table_find_path(table, "/");
    struct overlay overlay = OVERLAY_INIT;

    if (!root)
        return error_set(error, "rootfs-not-overlay", ENOENT, "Nothing is mounted at /");
    if (!text_equal(root->type, "overlay"))
        return error_set(error, "rootfs-not-overlay", EOPNOTSUPP, "/ is of type %s", root->type);
    if (!text_equal(root->root, "/"))
        return error_set(error, "rootfs-not-overlay", EOPNOTSUPP, "/ is only a part of an overlay");
    overlay.mount = root->id;
    overlay.device = root->device;
    overlay.indexed = is_module_default("index");
    read_options(&overlay, root->super_options ? root->super_options : "");
    if (!overlay.upper) {
        overlay_done(&overlay);
        return error_set(error, "rootfs-not-overlay", EROFS, "The overlay has no upper layer");
    }
    *ret = overlay;
    return 0;
}

static void prepend_directory(char **path, const char *directory, size_t length)
{
    CLEANUP(free_ptr) char *relative = *path;

    *path = text_format("%.*s/%s", (int)length, directory, relative);
}

void overlay_resolve_upper(struct overlay *overlay, const struct mount_table *table)
{
    CLEANUP(free_ptr)
    char *layer = text_format("/%.*s/", (int)strcspn(overlay->upper, "/"), overlay->upper);

    for (size_t i = 0; *overlay->upper != '/' && i < table->count; i++) {
        const struct mount *mount = &table->mounts[i];
        const char *found = mount->device == overlay->device ? strstr(mount->point, layer) : NULL;

        if (found) {
            prepend_directory(&overlay->upper, mount->point, (size_t)(found - mount->point));
            prepend_directory(&overlay->upper_plain, mount->point, (size_t)(found - mount->point));
        }
    }
}

static bool is_same_time(const struct statx_timestamp *a, const struct statx_timestamp *b)
{
    return a->tv_sec == b->tv_sec && a->tv_nsec == b->tv_nsec;
}

/* An overlay passes the times of objects in the upper layer on unchanged, and no process can set a
 * change time, so equal change times identify the layer. Inode numbers don't: the overlay has its
 * own. */
static bool has_same_times(const struct statx *a, const struct statx *b)
{
    return a->stx_mode == b->stx_mode && is_same_time(&a->stx_ctime, &b->stx_ctime) &&
           is_same_time(&a->stx_mtime, &b->stx_mtime);
}

static bool is_whiteout(const struct statx *st)
{
    /* A whiteout is the character device 0:0, or an empty file with an attribute. The caller only
     * takes samples, so it may skip all empty files. */
    return (S_ISCHR(st->stx_mode) && st->stx_rdev_major == 0 && st->stx_rdev_minor == 0) ||
           (S_ISREG(st->stx_mode) && st->stx_size == 0);
}

/* Two directories that were created in the same clock tick have equal times, so the entries are
 * compared too. */
static int compare_layer_entries(int upper, int merged, uint64_t mount)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    int r = name_list_read(upper, &list);

    for (size_t i = 0; r == 0 && i < list.count && i < NAMES_COMPARED; i++) {
        struct statx a, b;

        if (name_stat(upper, list.names[i], &a) < 0 || is_whiteout(&a))
            continue;
        if (name_stat(merged, list.names[i], &b) < 0)
            r = -ESTALE;
        else if (b.stx_mnt_id == mount && !has_same_times(&a, &b))
            r = -ESTALE;
    }
    return r;
}

static int compare_layers(const struct overlay *overlay, int upper, int merged)
{
    struct statx a, b;
    int r = name_stat(upper, ".", &a);

    if (r == 0)
        r = name_stat(merged, ".", &b);
    if (r == 0 && (b.stx_mnt_id != (uint64_t)overlay->mount || !has_same_times(&a, &b)))
        r = -ESTALE;
    return r == 0 ? compare_layer_entries(upper, merged, b.stx_mnt_id) : r;
}

static int open_matching_layer(const struct overlay *overlay, const char *path, int prefix,
                               int merged)
{
    /* The mount option is only the text that the runtime once passed. Here and now, that path may
     * lead to another directory, so the result is compared with the overlay. */
    CLEANUP(close_fd)
    int fd = *path == '/' ? file_open_in_root(prefix, path, O_RDONLY | O_DIRECTORY, 0) : -EINVAL;
    int r = fd < 0 ? fd : compare_layers(overlay, fd, merged);

    return r < 0 ? r : steal_fd(&fd);
}

int overlay_open_upper(const struct overlay *overlay, int prefix, int merged, int *ret_fd,
                       struct error *error)
{
    int fd = open_matching_layer(overlay, overlay->upper, prefix, merged);

    /* Some kernels show the option with its escapes, some without. */
    if (fd < 0 && !text_equal(overlay->upper, overlay->upper_plain))
        fd = open_matching_layer(overlay, overlay->upper_plain, prefix, merged);
    if (fd == -ESTALE)
        return error_set(error, "rootfs-upper", 0,
                         "%s is not the upper layer of the mounted overlay", overlay->upper);
    if (fd < 0)
        return error_set(error, "rootfs-upper", fd, "Can't open %s", overlay->upper);
    *ret_fd = fd;
    return 0;
}
