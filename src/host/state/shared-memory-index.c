/* SPDX-License-Identifier: Apache-2.0 */
/* Reads /dev/shm of older snapshots. index.json has names, types, owners, modes, times and hard
 * links, and a numbered file has the contents of each file. */
#include "host/state/shared-memory.h"

#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-member.h"
#include "base/basic/json-shape.h"
#include "base/basic/text.h"
#include "data/copy/file.h"
#include "host/state/xattrs.h"

enum { INDEX_MAXIMUM = 64 << 20, INDEX_DEPTH = 4, INDEX_VALUES = 1000000 };

#define INDEX "index.json"

static int parse_hex_digit(char c)
{
    static const char digits[] = "0123456789ABCDEF";
    const char *found = c ? strchr(digits, c) : NULL;

    return found ? (int)(found - digits) : -1;
}

/* In names, everything but plain ASCII is written as %XX. Returns NULL for an invalid text. */
static char *decode_name(const char *text)
{
    char *name = allocate(strlen(text) + 1), *next = name;

    for (; *text; text++) {
        if (*text == '%') {
            int high = parse_hex_digit(text[1]), low = high < 0 ? -1 : parse_hex_digit(text[2]);

            if (low < 0 || high * 16 + low == 0) {
                free(name);
                return NULL;
            }
            *next++ = (char)(high * 16 + low);
            text += 2;
        } else {
            *next++ = *text;
        }
    }
    return name;
}

static int shared_memory_load_error(struct error *error, int number, const char *path)
{
    return error_set(error, "shm-load", number, "Can't restore /dev/shm/%s", path);
}

static json_int_t get_number(const json_t *entry, const char *key)
{
    return json_integer_value(json_object_get(entry, key));
}

static int load_file(int saved, int to, const char *path, const json_t *entry, struct error *error)
{
    CLEANUP(close_fd)
    int from = file_open_beneath(saved, json_member_text(entry, "data"),
                                 O_RDONLY | O_NOCTTY | O_NONBLOCK, 0);
    CLEANUP(close_fd) int fd = file_open_beneath(to, path, O_WRONLY | O_CREAT | O_EXCL, 0600);
    uint64_t size = (uint64_t)get_number(entry, "size");
    int r;

    if (from < 0 || fd < 0)
        return shared_memory_load_error(error, from < 0 ? from : fd, path);
    r = copy_descriptor(from, fd, size, error);
    return r < 0 ? error_wrap(error, r, "Can't restore /dev/shm/%s", path) : 0;
}

/* Opens the directory that holds `path`, beneath `to`, and returns the last part of the path in
 * `ret_name`. */
static int open_shared_memory_parent(int to, const char *path, const char **ret_name)
{
    const char *slash = strrchr(path, '/');
    CLEANUP(free_ptr) char *parent = slash ? strndup(path, (size_t)(slash - path)) : text_copy(".");

    *ret_name = slash ? slash + 1 : path;
    return file_open_beneath(to, parent, O_RDONLY | O_DIRECTORY, 0);
}

static int load_link(int to, const char *path, const char *encoded_first, struct error *error)
{
    CLEANUP(free_ptr) char *first = decode_name(encoded_first);
    const char *old_name = NULL, *new_name = NULL;
    CLEANUP(close_fd)
    int old_parent = first ? open_shared_memory_parent(to, first, &old_name) : -EINVAL;
    CLEANUP(close_fd) int new_parent = open_shared_memory_parent(to, path, &new_name);

    if (old_parent < 0 || new_parent < 0)
        return shared_memory_load_error(error, old_parent < 0 ? old_parent : new_parent, path);
    return linkat(old_parent, old_name, new_parent, new_name, 0) < 0
               ? shared_memory_load_error(error, errno, path)
               : 0;
}

static int create_shared_memory_entry(int saved, int to, const char *path, const json_t *entry,
                                      struct error *error)
{
    const char *kind = json_member_text(entry, "kind"), *name = NULL;
    CLEANUP(close_fd) int parent = open_shared_memory_parent(to, path, &name);
    int r = 0;

    if (parent < 0)
        return shared_memory_load_error(error, parent, path);
    if (text_equal(kind, "file"))
        return load_file(saved, to, path, entry, error);
    if (text_equal(kind, "directory"))
        r = mkdirat(parent, name, 0700);
    else if (text_equal(kind, "fifo"))
        r = mkfifoat(parent, name, 0600);
    else if (text_equal(kind, "symlink")) {
        CLEANUP(free_ptr) char *target = decode_name(json_member_text(entry, "target"));

        if (!target)
            return shared_memory_load_error(error, EINVAL, path);
        r = symlinkat(target, parent, name);
    }
    return r < 0 ? shared_memory_load_error(error, errno, path) : 0;
}

static int set_link_attributes(int to, const char *path, uid_t uid, gid_t gid,
                               const struct timespec times[2])
{
    const char *name = NULL;
    CLEANUP(close_fd) int parent = open_shared_memory_parent(to, path, &name);

    if (parent < 0)
        return parent;
    return fchownat(parent, name, uid, gid, AT_SYMLINK_NOFOLLOW) < 0 ||
                   utimensat(parent, name, times, AT_SYMLINK_NOFOLLOW) < 0
               ? -errno
               : 0;
}

static int set_file_attributes(int to, const char *path, uid_t uid, gid_t gid, const json_t *entry,
                               const struct timespec times[2])
{
    /* The index is untrusted: what it calls a file may be a hard link to a symbolic link. So the
     * file is opened, which fails for a symbolic link, and all attributes are set through the
     * descriptor. */
    CLEANUP(close_fd) int fd = file_open_beneath(to, path, O_RDONLY | O_NOCTTY | O_NONBLOCK, 0);
    mode_t mode = (mode_t)get_number(entry, "mode") & 07777;

    if (fd < 0)
        return fd;
    /* The owner comes first, because its change clears the setuid and setgid bits. */
    if (fchown(fd, uid, gid) < 0 || fchmod(fd, mode) < 0 || futimens(fd, times) < 0)
        return -errno;
    /* This comes last, because a change of the owner also removes file capabilities. */
    return xattrs_apply(fd, entry);
}

static int set_attributes(int to, const char *path, const json_t *entry, struct error *error)
{
    const struct timespec times[2] = {{.tv_nsec = UTIME_OMIT},
                                      {.tv_sec = (time_t)get_number(entry, "mtime"),
                                       .tv_nsec = (long)get_number(entry, "mtime_nsec")}};
    uid_t uid = (uid_t)get_number(entry, "uid");
    gid_t gid = (gid_t)get_number(entry, "gid");
    int r = text_equal(json_member_text(entry, "kind"), "symlink")
                ? set_link_attributes(to, path, uid, gid, times)
                : set_file_attributes(to, path, uid, gid, entry, times);

    return r < 0 ? shared_memory_load_error(error, r, path) : 0;
}

static int load_entry(int saved, int to, const json_t *entry, struct error *error)
{
    CLEANUP(free_ptr) char *path = decode_name(json_member_text(entry, "path"));
    const char *link = json_member_text(entry, "link");

    if (!path || !*path)
        return error_set(error, "snapshot-manifest", EBADMSG, "shm/" INDEX " has an invalid name");
    if (text_equal(path, ".")) /* it exists, and is listed for its attributes */
        return 0;
    if (*link)
        return load_link(to, path, link, error);
    return create_shared_memory_entry(saved, to, path, entry, error);
}

static int read_index(int saved, json_t **ret_entries, struct error *error)
{
    CLEANUP(free_ptr) char *data = NULL;
    size_t length = 0;
    json_error_t where;
    json_t *entries;
    int r = file_read_regular(saved, INDEX, INDEX_MAXIMUM, &data, &length);

    if (r < 0)
        return shared_memory_load_error(error, r, INDEX);
    if (json_shape(data, length, INDEX_DEPTH, INDEX_VALUES) != JSON_SHAPE_SOUND)
        return error_set(error, "snapshot-manifest", E2BIG, "shm/" INDEX " is too large");
    entries = json_loadb(data, length, JSON_REJECT_DUPLICATES, &where);
    if (!json_is_array(entries)) {
        json_decref(entries);
        return error_set(error, "snapshot-manifest", EBADMSG,
                         "shm/" INDEX " is not a JSON array: %s", where.text);
    }
    *ret_entries = entries;
    return 0;
}

int shared_memory_load_index(int saved, int to, struct error *error)
{
    json_t *entries = NULL;
    size_t count, i;
    int r = read_index(saved, &entries, error);

    if (r < 0)
        return r;
    count = json_array_size(entries);
    for (i = 0; r == 0 && i < count; i++)
        r = load_entry(saved, to, json_array_get(entries, i), error);
    /* The index lists directories before their contents. Going backwards sets the times of a
     * directory after everything in it has been created. */
    for (i = count; r == 0 && i-- > 0;) {
        const json_t *entry = json_array_get(entries, i);
        CLEANUP(free_ptr) char *path = decode_name(json_member_text(entry, "path"));

        r = set_attributes(to, path, entry, error);
    }
    json_decref(entries);
    return r;
}
