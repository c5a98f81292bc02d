/* SPDX-License-Identifier: Apache-2.0 */
#include "host/files/writer.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/sysmacros.h>
#include <sys/xattr.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "base/proc/uuid-clock.h"
#include "host/files/ids.h"
#include "host/files/large-files.h"
#include "host/files/path.h"

enum {
    PIECE = 1 << 20,
    HOLE_PIECE = 1 << 30,
    /* for one entry: the reader accepts 1 MiB of header, which has them in base64 */
    ATTRIBUTES_MAXIMUM = 384 << 10,
};

/* Maximum length of all holes in front of the last data of a file. Writing this much takes
 * libarchive some 20 ms. */
#define HOLES_MAXIMUM ((int64_t)1 << 50)

static int writer_error(struct rootfs_writer *writer, const char *path, struct error *error)
{
    int number = writer->broken ? -writer->broken : archive_errno(writer->archive);

    if (number > 0 && number < 4096)
        return rootfs_save_error(error, number, path);
    return error_set(error, "rootfs-save", 0, "Can't save /%s: %s", path,
                     archive_error_string(writer->archive));
}

static void add_mark(struct rootfs_writer *writer, const char *name, const char *value)
{
    archive_entry_xattr_add_entry(writer->entry, name, value, strlen(value));
}

static void begin_entry(struct rootfs_writer *writer, const char *path, mode_t mode)
{
    (void)archive_entry_clear(writer->entry);
    archive_entry_set_pathname(writer->entry, *path ? path : ".");
    archive_entry_set_mode(writer->entry, mode);
    archive_entry_set_size(writer->entry, 0);
    archive_entry_set_mtime(writer->entry, 0, 0);
}

static int write_header(struct rootfs_writer *writer, const char *path, struct error *error)
{
    int r = interrupt_check(error);

    if (r < 0)
        return r;
    writer->entries++;
    if (archive_write_header(writer->archive, writer->entry) != ARCHIVE_OK || writer->broken)
        return writer_error(writer, path, error);
    return 0;
}

static int add_owner(struct rootfs_writer *writer, const char *path, const struct statx *st,
                     struct error *error)
{
    uint32_t user, group;

    /* The archive has ids as the container sees them, because a target may map them differently. */
    if (!id_to_inside(&writer->ids->users, st->stx_uid, &user) ||
        !id_to_inside(&writer->ids->groups, st->stx_gid, &group))
        return error_set(error, "rootfs-owner", EOVERFLOW, "/%s belongs to %" PRIu32 ":%" PRIu32,
                         path, st->stx_uid, st->stx_gid);
    archive_entry_set_uid(writer->entry, user);
    archive_entry_set_gid(writer->entry, group);
    return 0;
}

static int add_attribute(struct rootfs_writer *writer, const char *object, const char *path,
                         const char *name, size_t *total, struct error *error)
{
    ssize_t n = lgetxattr(object, name, writer->value, ATTRIBUTE_MAXIMUM);
    size_t length = n < 0 ? 0 : (size_t)n;
    int r;

    /* ENODATA: the attribute was removed after it was listed. */
    if (n < 0)
        return errno == ENODATA ? 0 : rootfs_save_error(error, errno, path);
    r = attribute_to_inside(writer->ids, name, writer->value, &length);
    if (r == -EOVERFLOW)
        return error_set(error, "rootfs-owner", r, "%s of /%s names an owner", name, path);
    if (r < 0)
        return rootfs_save_error(error, r, path);
    if (r > 0)
        return 0;
    *total += length + strlen(name);
    if (*total > ATTRIBUTES_MAXIMUM)
        return rootfs_save_error(error, E2BIG, path);
    archive_entry_xattr_add_entry(writer->entry, name, writer->value, length);
    return 0;
}

/* The path through /proc/self/fd works for every type of file, and without opening it: opening a
 * device or a FIFO could block or have effects. */
static int add_attributes(struct rootfs_writer *writer, int directory, const char *name,
                          const char *path, struct error *error)
{
    char object[64 + NAME_MAX];
    ssize_t length;
    size_t total = 0;
    int r = 0;

    (void)snprintf(object, sizeof object, "/proc/self/fd/%d/%s", directory, name);
    length = llistxattr(object, writer->names, ATTRIBUTE_MAXIMUM);
    if (length < 0)
        return errno == EOPNOTSUPP ? 0 : rootfs_save_error(error, errno, path);
    for (char *next = writer->names; r == 0 && next < writer->names + length;
         next += strlen(next) + 1) {
        if (attribute_is_kept(next))
            r = add_attribute(writer, object, path, next, &total, error);
    }
    return r;
}

static char *file_group_key(const struct statx *st)
{
    return text_format("%u:%u:%" PRIu64, st->stx_dev_major, st->stx_dev_minor,
                       (uint64_t)st->stx_ino);
}

struct file_group *rootfs_writer_group(const struct rootfs_writer *writer, const struct statx *st)
{
    CLEANUP(free_ptr) char *key = st->stx_nlink > 1 ? file_group_key(st) : NULL;
    const json_t *index = key ? json_object_get(writer->groups_by_inode, key) : NULL;

    return index ? &writer->groups[json_integer_value(index)] : NULL;
}

bool rootfs_writer_has_linked(const struct rootfs_writer *writer, const char *path)
{
    return json_object_get(writer->linked, path) != NULL;
}

static int add_file_group(struct rootfs_writer *writer, const struct statx *st, const char *path)
{
    CLEANUP(free_ptr) char *key = file_group_key(st);
    size_t index = writer->group_count;

    if (ARRAY_GROW(writer->groups, index) < 0)
        return -ENOMEM;
    /* "nocheck": jansson would refuse a path that is not UTF-8. */
    if (json_object_set_new(writer->groups_by_inode, key, json_integer((json_int_t)index)) < 0 ||
        json_object_set_new_nocheck(writer->linked, path, json_true()) < 0)
        return -ENOMEM;
    writer->groups[writer->group_count++] =
        (struct file_group){.first = text_copy(path), .links = st->stx_nlink, .seen = 1};
    return 0;
}

static int add_hard_link(struct rootfs_writer *writer, const char *path, struct file_group *group,
                         struct error *error)
{
    begin_entry(writer, path, S_IFREG | 0600);
    archive_entry_set_hardlink(writer->entry, group->first);
    if (json_object_set_new_nocheck(writer->linked, path, json_true()) < 0)
        return rootfs_save_error(error, ENOMEM, path);
    group->seen++;
    writer->summary.hard_links++;
    return write_header(writer, path, error);
}

/* Adds the ranges in which a file has data. A file without data gets an empty range at its end,
 * because an entry without ranges is written in full. */
static void add_data_ranges(struct rootfs_writer *writer, int fd, uint64_t size)
{
    uint64_t data, hole;

    file_find_data(fd, 0, size, &data, &hole);
    do {
        archive_entry_sparse_add_entry(writer->entry, (int64_t)data, (int64_t)(hole - data));
        file_find_data(fd, hole, size, &data, &hole);
    } while (data < size);
}

/* libarchive's tar writer wants the bytes of a hole, counts them and drops them without a look.
 * They come from a large mapping that is never touched, so that it needs no memory and even a huge
 * hole takes few calls. */
static int write_hole(struct rootfs_writer *writer, int64_t length, const char *path,
                      struct error *error)
{
    if (length > 0 && !writer->zeroes) {
        void *zeroes =
            mmap(NULL, HOLE_PIECE, PROT_READ, MAP_PRIVATE | MAP_ANONYMOUS | MAP_NORESERVE, -1, 0);

        if (zeroes == MAP_FAILED)
            return rootfs_save_error(error, errno, path);
        writer->zeroes = zeroes;
    }
    while (length > 0) {
        size_t want = length < HOLE_PIECE ? (size_t)length : HOLE_PIECE;

        if (archive_write_data(writer->archive, writer->zeroes, want) != (ssize_t)want)
            return writer_error(writer, path, error);
        length -= (int64_t)want;
    }
    return 0;
}

static int write_range(struct rootfs_writer *writer, int fd, int64_t from, int64_t to,
                       const char *path, struct error *error)
{
    while (from < to) {
        size_t want = to - from < PIECE ? (size_t)(to - from) : PIECE;
        int r = interrupt_check(error);

        if (r < 0)
            return r;
        r = file_read_at(fd, writer->buffer, want, (uint64_t)from);
        if (r < 0) /* shorter than before: a process still writes to it */
            return rootfs_save_error(error, r == -ENODATA ? EBUSY : -r, path);
        if (archive_write_data(writer->archive, writer->buffer, want) != (ssize_t)want ||
            writer->broken)
            return writer_error(writer, path, error);
        from += (int64_t)want;
        writer->summary.bytes += want;
    }
    return 0;
}

/* Writes the ranges that are in the header. archive_entry_sparse_reset() and _next() return what
 * archive_entry_sparse_add_entry() was given. */
static int write_contents(struct rootfs_writer *writer, struct archive_entry *entry, int fd,
                          int64_t size, const char *path, struct error *error)
{
    int64_t at = 0, holes = 0, offset, length;
    int r = 0;

    if (archive_entry_sparse_reset(entry) == 0)
        return write_range(writer, fd, 0, size, path, error);
    while (r == 0 && archive_entry_sparse_next(entry, &offset, &length) == ARCHIVE_OK &&
           length > 0) {
        holes += offset - at;
        if (holes > HOLES_MAXIMUM)
            return rootfs_save_error(error, EFBIG, path);
        r = write_hole(writer, offset - at, path, error);
        if (r == 0)
            r = write_range(writer, fd, offset, offset + length, path, error);
        at = offset + length;
    }
    /* The writer skips the last hole by itself. But it writes the list of ranges only once it has
     * been given data, so a file without data needs some. */
    return r == 0 && at == 0 ? write_hole(writer, size < PIECE ? size : PIECE, path, error) : r;
}

/* It keeps its size, which CRIU compares. libuuid fills its line up with blanks, too. */
static int write_unset_clock(struct rootfs_writer *writer, int size, const char *path,
                             struct error *error)
{
    CLEANUP(free_ptr) char *line = text_format("%-*s\n", size - 1, UUID_CLOCK_UNSET);
    int r = write_header(writer, path, error);

    if (r < 0)
        return r;
    writer->summary.files++;
    writer->summary.bytes += (uint64_t)size;
    return archive_write_data(writer->archive, line, (size_t)size) != size || writer->broken
               ? writer_error(writer, path, error)
               : 0;
}

/* The archive only gets a hole and the number of the file in the bulk data. */
static int add_large_file_reference(struct rootfs_writer *writer, int fd, const char *path,
                                    const struct statx *st, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;
    uint64_t number;
    int r = large_files_add(writer->large, fd, path, st, &number, error);

    if (r < 0)
        return r;
    text = text_format("%" PRIu64, number);
    add_mark(writer, MARK_CONTENTS, text);
    archive_entry_sparse_add_entry(writer->entry, (int64_t)st->stx_size, 0);
    writer->summary.bytes +=
        st->stx_blocks * 512 < st->stx_size ? st->stx_blocks * 512 : st->stx_size;
    return 0;
}

static int add_regular_file(struct rootfs_writer *writer, int directory, const char *name,
                            const char *path, const struct statx *st, struct error *error)
{
    /* A caller that passes a mount point wants the file that is mounted there. */
    CLEANUP(close_fd)
    int fd = st->stx_attributes & STATX_ATTR_MOUNT_ROOT
                 ? file_open_beneath(directory, name, O_RDONLY | O_NONBLOCK | O_NOCTTY, 0)
                 : name_open_file(directory, name);
    int64_t size = (int64_t)st->stx_size;
    int r;

    if (fd < 0)
        return rootfs_save_error(error, fd, path);
    archive_entry_set_size(writer->entry, size);
    if (file_is_uuid_clock(path) && size >= (int64_t)sizeof UUID_CLOCK_UNSET && size <= PIECE)
        return write_unset_clock(writer, (int)size, path, error);
    if (writer->large && large_file_is_worthwhile(st)) {
        r = add_large_file_reference(writer, steal_fd(&fd), path, st, error);
        if (r < 0)
            return r;
    } else if (st->stx_blocks * 512 < st->stx_size) {
        /* A file with fewer blocks than its size needs may have holes. */
        add_data_ranges(writer, fd, st->stx_size);
    }
    writer->summary.files++;
    r = write_header(writer, path, error);
    return r == 0 ? write_contents(writer, writer->entry, fd, size, path, error) : r;
}

static int add_symlink(struct rootfs_writer *writer, int directory, const char *name,
                       const char *path, struct error *error)
{
    char target[PATH_MAX];
    ssize_t n = readlinkat(directory, name, target, sizeof target);

    /* readlink(2) truncates silently, so a full buffer may be an incomplete path. */
    if (n < 0 || n == sizeof target)
        return rootfs_save_error(error, n < 0 ? errno : ENAMETOOLONG, path);
    target[n] = 0;
    archive_entry_set_symlink(writer->entry, target);
    writer->summary.symlinks++;
    return write_header(writer, path, error);
}

/* tar has no type for sockets, so a socket is an empty file with a mark. */
static int add_special(struct rootfs_writer *writer, const char *path, const struct statx *st,
                       struct error *error)
{
    if (S_ISSOCK(st->stx_mode)) {
        archive_entry_set_filetype(writer->entry, AE_IFREG);
        add_mark(writer, MARK_SOCKET, "");
    } else if (S_ISCHR(st->stx_mode) || S_ISBLK(st->stx_mode)) {
        archive_entry_set_rdevmajor(writer->entry, st->stx_rdev_major);
        archive_entry_set_rdevminor(writer->entry, st->stx_rdev_minor);
    }
    writer->summary.specials++;
    return write_header(writer, path, error);
}

static int begin_described_entry(struct rootfs_writer *writer, int directory, const char *name,
                                 const char *path, const struct statx *st, struct error *error)
{
    int r;

    begin_entry(writer, path, st->stx_mode);
    archive_entry_set_mtime(writer->entry, st->stx_mtime.tv_sec, st->stx_mtime.tv_nsec);
    r = add_owner(writer, path, st, error);
    return r == 0 ? add_attributes(writer, directory, name, path, error) : r;
}

int rootfs_writer_add(struct rootfs_writer *writer, int directory, const char *name,
                      const char *path, const struct statx *st, bool opaque, struct error *error)
{
    bool keeps_links = !S_ISDIR(st->stx_mode) && !S_ISSOCK(st->stx_mode);
    struct file_group *group = keeps_links ? rootfs_writer_group(writer, st) : NULL;
    int r;

    if (group)
        return add_hard_link(writer, path, group, error);
    r = begin_described_entry(writer, directory, name, path, st, error);
    if (r < 0)
        return r;
    if (keeps_links && st->stx_nlink > 1) {
        add_mark(writer, MARK_LINKED, "");
        r = add_file_group(writer, st, path);
        if (r < 0)
            return rootfs_save_error(error, r, path);
    }
    if (S_ISREG(st->stx_mode))
        return add_regular_file(writer, directory, name, path, st, error);
    if (S_ISLNK(st->stx_mode))
        return add_symlink(writer, directory, name, path, error);
    if (!S_ISDIR(st->stx_mode))
        return add_special(writer, path, st, error);
    if (opaque) {
        add_mark(writer, MARK_OPAQUE, "");
        writer->summary.opaque++;
    }
    writer->summary.directories++;
    return write_header(writer, path, error);
}

int rootfs_writer_whiteout(struct rootfs_writer *writer, const char *path, struct error *error)
{
    begin_entry(writer, path, S_IFREG);
    add_mark(writer, MARK_WHITEOUT, "");
    writer->summary.whiteouts++;
    return write_header(writer, path, error);
}

int rootfs_writer_mount_point(struct rootfs_writer *writer, const char *path, bool directory,
                              struct error *error)
{
    begin_entry(writer, path, directory ? S_IFDIR | 0755 : S_IFREG | 0644);
    add_mark(writer, MARK_MOUNT_POINT, "");
    writer->summary.mount_points++;
    return write_header(writer, path, error);
}

/* libarchive frees all of its memory only if its callbacks report success, so a failed write is
 * noted in the writer instead. */
static la_ssize_t write_block(struct archive *archive, void *context, const void *data,
                              size_t length)
{
    struct rootfs_writer *writer = context;

    (void)archive;
    if (!writer->broken)
        writer->broken = file_write_all(writer->fd, data, length);
    return (la_ssize_t)length;
}

/* These options keep every file name and attribute as it is: file names needn't be valid UTF-8. */
static int open_archive(struct rootfs_writer *writer, struct error *error)
{
    struct archive *archive = writer->archive;

    if (archive_write_set_format_pax(archive) != ARCHIVE_OK ||
        archive_write_set_format_option(archive, "pax", "hdrcharset", "BINARY") != ARCHIVE_OK ||
        archive_write_set_format_option(archive, "pax", "xattrheader", "LIBARCHIVE") !=
            ARCHIVE_OK ||
        archive_write_set_bytes_per_block(archive, PIECE) != ARCHIVE_OK ||
        archive_write_set_bytes_in_last_block(archive, 512) != ARCHIVE_OK ||
        archive_write_open(archive, writer, NULL, write_block, NULL) != ARCHIVE_OK)
        return writer_error(writer, "", error);
    return 0;
}

/* containerd mounts the /dev/shm of a pod for the node's root, whom a pod with a user namespace
 * does not know. The copy will belong to the container's root. */
static void choose_known_owner(const struct rootfs_ids *ids, struct statx *st)
{
    if (id_as_inside(&ids->users, st->stx_uid) == UINT32_MAX)
        (void)id_to_outside(&ids->users, 0, &st->stx_uid);
    if (id_as_inside(&ids->groups, st->stx_gid) == UINT32_MAX)
        (void)id_to_outside(&ids->groups, 0, &st->stx_gid);
}

int rootfs_writer_open(struct rootfs_writer *writer, int archive_fd, const char *kind, int root,
                       const struct rootfs_ids *ids, struct error *error)
{
    struct statx st;
    int r = name_stat(root, ".", &st);

    *writer = (struct rootfs_writer){.ids = ids, .fd = archive_fd};
    if (r < 0)
        return rootfs_save_error(error, r, "");
    if (text_equal(kind, ROOT_OF_TREE))
        choose_known_owner(ids, &st);
    writer->archive = archive_write_new();
    writer->entry = archive_entry_new();
    writer->groups_by_inode = json_object();
    writer->linked = json_object();
    if (!writer->archive || !writer->entry || !writer->groups_by_inode || !writer->linked)
        return rootfs_save_error(error, ENOMEM, "");
    writer->buffer = allocate(PIECE);
    writer->names = allocate(ATTRIBUTE_MAXIMUM);
    /* A file capability may grow by 4 bytes when its root id is translated. */
    writer->value = allocate(ATTRIBUTE_MAXIMUM + 4);
    r = open_archive(writer, error);
    if (r == 0)
        r = begin_described_entry(writer, root, ".", "", &st, error);
    if (r < 0)
        return r;
    add_mark(writer, MARK_ROOT, kind);
    return write_header(writer, "", error);
}

int rootfs_writer_close(struct rootfs_writer *writer, struct error *error)
{
    CLEANUP(free_ptr) char *count = text_format("%" PRIu64, writer->entries);
    int r;

    /* A tar file that is cut between two entries still looks valid. This last entry lets the reader
     * notice the loss. */
    begin_entry(writer, "", S_IFDIR);
    add_mark(writer, MARK_END, count);
    r = write_header(writer, "", error);
    if (r == 0 && (archive_write_close(writer->archive) != ARCHIVE_OK || writer->broken))
        r = writer_error(writer, "", error);
    return r;
}

void rootfs_writer_done(struct rootfs_writer *writer)
{
    for (size_t i = 0; i < writer->group_count; i++)
        free(writer->groups[i].first);
    free(writer->groups);
    json_decref(writer->groups_by_inode);
    json_decref(writer->linked);
    free(writer->buffer);
    free(writer->names);
    free(writer->value);
    if (writer->zeroes)
        (void)munmap(writer->zeroes, HOLE_PIECE);
    archive_entry_free(writer->entry);
    writer->broken = -ECANCELED; /* so that freeing an unfinished archive writes nothing more */
    if (writer->archive)
        (void)archive_write_free(writer->archive);
    *writer = ROOTFS_WRITER_INIT;
}
