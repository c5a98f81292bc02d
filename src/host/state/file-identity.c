/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/file-identity.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/copy/digest.h"
#include "data/copy/hash.h"
#include "host/state/kept-files.h"
#include "host/state/kinds.h"
#include "host/state/remap.h"

enum { DIGEST_FILE_MAXIMUM = 4 << 20, PIECE = 64 << 10 };

/* Bytes that may still be read for digests. The workload is frozen meanwhile. Files that stay
 * mapped get more, because their times don't show a change. */
struct digest_budget {
    off_t mapped, others;
};

static const struct digest_budget full_budget = {.mapped = 256 << 20, .others = 16 << 20};

static const char *const made_by_kernel[] = {"/proc/", "/sys/", "/dev/"};

bool file_is_jvm_statistics(const char *path)
{
    return strstr(path, "/hsperfdata_") != NULL;
}

static bool is_compared(const struct file_identities_request *request, size_t number)
{
    const struct criu_file *file = &request->files[number];

    /* CRIU creates link_remap.N for a deleted file while it saves (remap.h). */
    if (file->socket || !file->opened || file->appended ||
        strstr(file->name, "/" LINK_REMAP_PREFIX) ||
        (file_is_jvm_statistics(file->name) && request->only_mapped[number]) ||
        request->is_saved(file->name, request->context))
        return false;
    for (size_t i = 0; i < sizeof made_by_kernel / sizeof made_by_kernel[0]; i++) {
        if (text_starts_with(file->name, made_by_kernel[i]) &&
            !text_starts_with(file->name, "/dev/shm/"))
            return false;
    }
    return true;
}

/* Returns a descriptor with O_PATH, or -1 if there is no regular file. */
static int find_regular_file(int root, const char *path, struct stat *ret)
{
    CLEANUP(close_fd) int fd = path ? file_open_in_root(root, path, O_PATH, 0) : -1;

    return fd >= 0 && fstat(fd, ret) == 0 && S_ISREG(ret->st_mode) ? steal_fd(&fd) : -1;
}

static json_t *describe_file_time(const struct timespec *time)
{
    return json_sprintf("%lld.%09ld", (long long)time->tv_sec, time->tv_nsec);
}

json_t *file_identity_new(const char *path, const struct stat *st)
{
    return json_build("{so sI so}", "path", json_build_name(path), "size", (json_int_t)st->st_size,
                      "modified", describe_file_time(&st->st_mtim));
}

/* Numbers of inodes are used again, but no program can set the time of their last change. */
static void add_inode(json_t *identity, int fd, const struct stat *st)
{
    struct statvfs system;

    if (fstatvfs(fd, &system) < 0)
        return;
    (void)json_object_set_new(identity, "file_system", json_sprintf("%lx", system.f_fsid));
    (void)json_object_set_new(identity, "inode", json_sprintf("%ju", (uintmax_t)st->st_ino));
    (void)json_object_set_new(identity, "changed", describe_file_time(&st->st_ctim));
}

static bool take_from_budget(struct digest_budget *budget, bool stays_mapped, off_t size)
{
    off_t *left = stays_mapped ? &budget->mapped : &budget->others;

    if (size > *left || (!stays_mapped && size > DIGEST_FILE_MAXIMUM))
        return false;
    *left -= size;
    return true;
}

static void add_digest(json_t *identity, int fd, off_t size)
{
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", fd), *piece = allocate(PIECE);
    /* O_NONBLOCK: another process may have a lease on the file. */
    CLEANUP(close_fd) int file = open(link, O_RDONLY | O_NONBLOCK | O_CLOEXEC);
    const struct hash_operations *hash = hash_best();
    void *state = file < 0 ? NULL : hash->begin();
    char hex[DIGEST_HEX_LENGTH + 1];
    struct digest digest;
    ssize_t n;

    if (!state)
        return;
    while (size > 0 && (n = read(file, piece, size < PIECE ? (size_t)size : PIECE)) > 0) {
        hash->update(state, piece, (size_t)n);
        size -= n;
    }
    hash->end(state, digest.bytes);
    digest_to_hex(&digest, hex);
    if (size == 0)
        (void)json_object_set_new(identity, "digest", json_string(hex));
}

static json_t *save_opened_files(const struct state_source *source)
{
    const struct file_identities_request *request = source->files;
    struct digest_budget budget = full_budget;
    json_t *list = json_array();

    for (size_t i = 0; i < request->count; i++) {
        const struct criu_file *file = &request->files[i];
        bool stays_mapped = request->stays_mapped && request->stays_mapped[i];
        struct stat st;
        CLEANUP(close_fd)
        int fd = is_compared(request, i) ? find_regular_file(request->root, file->name, &st) : -1;
        json_t *identity;

        if (fd < 0)
            continue;
        identity = file_identity_new(file->name, &st);
        /* Containers get their libraries from images, whose inodes mean nothing. */
        if (!request->on_volumes || !file->has_build_id)
            add_inode(identity, fd, &st);
        /* A snapshot must not tell anything about contents that its processes can't read. */
        if ((file->read || st.st_size == 0) && !file->has_build_id &&
            take_from_budget(&budget, stays_mapped, st.st_size))
            add_digest(identity, fd, st.st_size);
        if (stays_mapped)
            (void)json_object_set_new(identity, "stays_mapped", json_true());
        if (file->output)
            (void)json_object_set_new(identity, "output", json_true());
        if (request->only_mapped[i])
            (void)json_object_set_new(identity, "mapped", json_true());
        if (request->only_mapped[i] ? kept_file_is_temporary(file->name, NULL)
                                    : request->on_volumes && !file->written)
            (void)json_object_set_new(identity, "may_differ", json_true());
        (void)json_array_append_new(list, identity);
    }
    return list;
}

/* Describes the file that now has the name of `saved`. Returns NULL if no such file exists. */
static json_t *read_current_identity(const json_t *saved, int root, struct digest_budget *budget)
{
    CLEANUP(free_ptr) char *path = json_read_name(json_object_get(saved, "path"));
    struct stat st;
    CLEANUP(close_fd) int fd = find_regular_file(root, path, &st);
    json_t *identity;

    if (fd < 0)
        return NULL;
    identity = file_identity_new(path, &st);
    add_inode(identity, fd, &st);
    if (json_object_get(saved, "digest") &&
        take_from_budget(budget, json_is_true(json_object_get(saved, "stays_mapped")), st.st_size))
        add_digest(identity, fd, st.st_size);
    return identity;
}

static bool has_same(const json_t *saved, const json_t *now, const char *member)
{
    return json_equal(json_object_get(saved, member), json_object_get(now, member));
}

/* Returns how the file differs, as the end of a sentence, or NULL. */
static const char *find_file_change(const json_t *saved, const json_t *now, bool *ret_refused)
{
    static const char written[] = "was written to after the checkpoint";
    bool same_system = has_same(saved, now, "file_system");

    *ret_refused = !json_is_true(json_object_get(saved, "may_differ"));
    if (!has_same(saved, now, "size"))
        return "has a different size";
    if (json_object_get(now, "digest"))
        return has_same(saved, now, "digest") ? NULL : written;
    if (!has_same(saved, now, "modified"))
        return *ret_refused || same_system ? written : NULL;
    *ret_refused = false;
    if (same_system && !(has_same(saved, now, "inode") && has_same(saved, now, "changed")))
        return "was replaced or changed, although it has its former size and time";
    if (json_is_true(json_object_get(saved, "stays_mapped")))
        return "is too large to be compared, and the source may have written to it by a mapping";
    return NULL;
}

int file_identities_check(const json_t *list, int root, bool append_output, char **ret_note,
                          struct error *error)
{
    CLEANUP(free_ptr) char *note = NULL;
    struct digest_budget budget = full_budget;
    int r = 0;

    for (size_t i = 0; r == 0 && i < json_array_size(list); i++) {
        const json_t *saved = json_array_get(list, i);
        bool output = json_is_true(json_object_get(saved, "output")), refused = false;
        json_t *now = output && append_output ? NULL : read_current_identity(saved, root, &budget);
        CLEANUP(free_ptr) char *path = json_read_name(json_object_get(now, "path"));
        const char *change = now ? find_file_change(saved, now, &refused) : NULL;

        if (change && refused)
            r = error_set(error, output ? "output-changed" : "file-changed", 0, "%s %s", path,
                          change);
        else if (change && !note)
            note = text_format("%s %s [file-differs]", path, change);
        json_decref(now);
    }
    if (r == 0)
        *ret_note = STEAL_PTR(note);
    return r;
}

static int check_opened_files(const json_t *list, const struct state_files *files,
                              struct error *error)
{
    CLEANUP(free_ptr) char *note = NULL;
    int r = file_identities_check(list, files->root, files->append_output, &note, error);

    if (note)
        reporter_note(files->reporter, note);
    return r;
}

const struct state_kind state_opened_files = {
    .name = "opened", .save = save_opened_files, .check = check_opened_files};
