/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/file-identity.h"

#include <stdlib.h>
#include <string.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/installation.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/copy/hash.h"
#include "host/state/file-uses.h"
#include "host/state/kept-files.h"
#include "host/state/kinds.h"
#include "host/state/remap.h"

enum { DIGEST_FILE_MAXIMUM = 4 << 20, TAIL_BYTES = 1 << 20, PIECE = 64 << 10 };
enum { SETTINGS_MAXIMUM = 1 << 20 }; /* the limit of Kubernetes for Secrets and ConfigMaps */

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

static bool is_compared_path(const struct file_identities_request *request, const char *path)
{
    const unsigned uses = file_uses_find(request->uses, path);

    /* CRIU creates link_remap.N for a deleted file while it saves (remap.h). */
    if (strstr(path, "/" LINK_REMAP_PREFIX) ||
        (file_is_jvm_statistics(path) && uses & FILE_USE_MAPPED_FOR_WRITING &&
         !(uses & FILE_USE_OPEN)) ||
        request->is_saved(path, request->context))
        return false;
    for (size_t i = 0; i < sizeof made_by_kernel / sizeof made_by_kernel[0]; i++) {
        if (text_starts_with(path, made_by_kernel[i]) && !text_starts_with(path, "/dev/shm/"))
            return false;
    }
    return true;
}

static bool is_on_mount_at(const struct mount_table *mounts, const char *path, const char *point)
{
    const struct mount *mount = mount_table_find_path(mounts, path);

    return mount && text_equal(mount->point, point);
}

/* The kubelet keeps the files of Secrets, ConfigMaps and tokens in a directory such as
 * "..2026_12_24_13_37_00.123456789", which has another name in each pod (criu/images/volumes.h). */
static bool is_written_by_kubelet(const char *path)
{
    return strstr(path, "/..") != NULL;
}

/* CRIU compares its build id, and a difference has its own error. */
static bool is_gpu_library(const char *path)
{
    return text_ends_with(path, "/" PART_GPU_LIBRARY);
}

/* Code in the image of a container is identified by the image and by its build id. So is our
 * own library, of which each pod may get a copy. */
static bool is_code_of_image(const struct file_identities_request *request, const char *path)
{
    return request->mounts && file_uses_find(request->uses, path) & FILE_USE_CODE &&
           (is_on_mount_at(request->mounts, path, "/") || is_gpu_library(path));
}

/* Whether a file that a container only reads belongs to its pod or its node: secrets, settings, and
 * the libraries of a driver, which a runtime mounts one by one or as a directory. */
static bool is_own_file_of_pod(const struct file_identities_request *request, const char *path,
                               off_t size)
{
    const unsigned uses = file_uses_find(request->uses, path);

    if (uses & FILE_USE_CODE)
        return is_code_of_image(request, path) || is_on_mount_at(request->mounts, path, path) ||
               strstr(path, "/libcuda") || strstr(path, "/libnv");
    if (size > SETTINGS_MAXIMUM)
        return false;
    return !(uses & FILE_USE_MAPPED) || is_written_by_kubelet(path) ||
           text_starts_with(path, "/etc/") || strstr(path, "/run/secrets/");
}

bool file_needs_checksum(const struct file_identities_request *request, const char *path)
{
    const unsigned uses = file_uses_find(request->uses, path);

    /* A write through a mapping need not change the times, so nothing would show that the checksum
     * is that of the checkpoint. */
    if (uses & FILE_USE_LEASED || (request->continues && uses & FILE_USE_MAPPED_FOR_WRITING))
        return false;
    return is_compared_path(request, path) && !is_code_of_image(request, path);
}

bool file_is_sampled(unsigned uses, off_t size)
{
    return !(uses & FILE_USE_MAPPED) && size > (off_t)FILE_READ_WHOLE_MAXIMUM_GIB << 30;
}

enum file_reading file_identity_reading(const json_t *identity)
{
    if (json_is_true(json_object_get(identity, "sampled")))
        return FILE_READ_SAMPLES;
    return json_is_true(json_object_get(identity, "always_read")) ? FILE_READ_ALWAYS
                                                                  : FILE_READ_UNLESS_KNOWN;
}

bool file_is_readable(const struct file_identities_request *request, const struct stat *st)
{
    return st->st_mode & S_IROTH || (request->user && request->user->users[1] == st->st_uid);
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
void file_identity_add_inode(json_t *identity, int fd, const struct stat *st)
{
    struct statvfs system;

    if (fstatvfs(fd, &system) < 0)
        return;
    (void)json_object_set_new(identity, "file_system", json_sprintf("%lx", system.f_fsid));
    (void)json_object_set_new(identity, "inode", json_sprintf("%ju", (uintmax_t)st->st_ino));
    (void)json_object_set_new(identity, "changed", describe_file_time(&st->st_ctim));
}

bool file_identity_matches(const json_t *identity, const struct stat *st)
{
    json_auto_t *inode = json_sprintf("%ju", (uintmax_t)st->st_ino);
    json_auto_t *modified = describe_file_time(&st->st_mtim);
    json_auto_t *changed = describe_file_time(&st->st_ctim);

    return json_integer_value(json_object_get(identity, "size")) == st->st_size &&
           json_equal(json_object_get(identity, "inode"), inode) &&
           json_equal(json_object_get(identity, "modified"), modified) &&
           json_equal(json_object_get(identity, "changed"), changed);
}

static void set_digest_member(json_t *identity, const char *member, const struct digest *digest)
{
    char hex[DIGEST_HEX_LENGTH + 1];

    digest_to_hex(digest, hex);
    (void)json_object_set_new(identity, member, json_string(hex));
}

bool file_identity_set_checksum(json_t *identity, const struct file_digest *file)
{
    if (file->result != 0 || file->reading != file_identity_reading(identity) ||
        !file_identity_matches(identity, &file->st))
        return false;
    set_digest_member(identity, "checksum", &file->checksum);
    if (file->has_stamp)
        set_digest_member(identity, "stamp", &file->stamp);
    return true;
}

static bool take_from_budget(struct digest_budget *budget, bool stays_mapped, off_t size)
{
    off_t *left = stays_mapped ? &budget->mapped : &budget->others;

    if (size > *left || (!stays_mapped && size > DIGEST_FILE_MAXIMUM))
        return false;
    *left -= size;
    return true;
}

void file_identity_add_digest(json_t *identity, const char *member, int handle, off_t start,
                              off_t end)
{
    CLEANUP(free_ptr) char *piece = allocate(PIECE);
    CLEANUP(close_fd) int file = file_reopen(handle);
    const struct hash_operations *hash = hash_best();
    void *state = file < 0 ? NULL : hash->begin();
    struct digest digest;
    ssize_t n;

    if (!state)
        return;
    while (start < end &&
           (n = pread(file, piece, end - start < PIECE ? (size_t)(end - start) : PIECE, start)) >
               0) {
        hash->update(state, piece, (size_t)n);
        start += n;
    }
    hash->end(state, digest.bytes);
    if (start == end)
        set_digest_member(identity, member, &digest);
}

void file_identity_add_tail(json_t *identity, int handle, off_t end)
{
    file_identity_add_digest(identity, "tail", handle, end > TAIL_BYTES ? end - TAIL_BYTES : 0,
                             end);
}

static void set_identity_flag(json_t *identity, const char *member, bool value)
{
    if (value)
        (void)json_object_set_new(identity, member, json_true());
}

static void describe_file_contents(json_t *identity, const struct file_identities_request *request,
                                   const struct criu_file *file, int fd, const struct stat *st,
                                   struct digest_budget *budget)
{
    const unsigned uses = file_uses_find(request->uses, file->name);
    const bool is_mapped = uses & FILE_USE_MAPPED_FOR_WRITING;
    const bool is_sampled = file_is_sampled(uses, st->st_size);

    if (file->appended && !is_mapped) {
        set_identity_flag(identity, "grows", true);
        if (take_from_budget(budget, false, st->st_size < TAIL_BYTES ? st->st_size : TAIL_BYTES))
            file_identity_add_tail(identity, fd, st->st_size);
        return;
    }
    if (!file->read && st->st_size > 0 && !file_is_readable(request, st))
        return;
    if (!file->has_build_id &&
        take_from_budget(budget, request->continues && is_mapped, st->st_size))
        file_identity_add_digest(identity, "digest", fd, 0, st->st_size);
    if (!json_object_get(identity, "digest") && file_needs_checksum(request, file->name)) {
        (void)json_object_set_new(identity, "checksum", json_null());
        set_identity_flag(identity, "always_read", is_mapped);
        set_identity_flag(identity, "sampled", is_sampled);
        set_identity_flag(identity, "writable", is_sampled && file->written);
    }
}

static void describe_file_use(json_t *identity, const struct file_identities_request *request,
                              const struct criu_file *file, off_t size)
{
    const char *path = file->name;
    const unsigned uses = file_uses_find(request->uses, path);
    const bool is_mapped = uses & FILE_USE_MAPPED_FOR_WRITING;
    const bool only_mapped = is_mapped && !(uses & FILE_USE_OPEN);

    set_identity_flag(identity, "stays_mapped", request->continues && is_mapped);
    set_identity_flag(identity, "output", file->output);
    set_identity_flag(identity, "mapped", only_mapped);
    set_identity_flag(identity, "kernel", uses & FILE_USE_KERNEL);
    set_identity_flag(identity, "may_differ",
                      only_mapped ? kept_file_is_temporary(path, NULL)
                                  : request->mounts && !file->written &&
                                        is_own_file_of_pod(request, path, size));
    /* Without a use, the processes have a deleted file whose name another one has taken. */
    set_identity_flag(identity, "required",
                      uses != 0 && !is_written_by_kubelet(path) && !is_gpu_library(path));
}

static json_t *save_opened_files(const struct state_source *source)
{
    const struct file_identities_request *request = source->files;
    struct digest_budget budget = full_budget;
    json_t *list = json_array();

    for (size_t i = 0; i < request->count; i++) {
        const struct criu_file *file = &request->files[i];
        CLEANUP(close_fd) int fd = -1;
        json_t *identity;
        struct stat st;

        if (file->socket || !file->opened || (file->appended && !file->read) ||
            !is_compared_path(request, file->name))
            continue;
        fd = file_find_regular(request->root, file->name, &st);
        if (fd < 0)
            continue;
        identity = file_identity_new(file->name, &st);
        /* The inodes of an image mean nothing. */
        if (!is_code_of_image(request, file->name))
            file_identity_add_inode(identity, fd, &st);
        describe_file_contents(identity, request, file, fd, &st, &budget);
        describe_file_use(identity, request, file, st.st_size);
        (void)json_array_append_new(list, identity);
    }
    return list;
}

const struct state_kind state_opened_files = {.name = "opened", .save = save_opened_files};
