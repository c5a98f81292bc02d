/* SPDX-License-Identifier: Apache-2.0 */
/* Records the volumes of a container. ConfigMaps and Secrets are read as the container sees them:
 * that needs no right in the cluster, and the objects there may be newer. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/name-list.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "kube/pods/template-parts.h"

/* The kubelet writes all files of a volume into a new directory, and then replaces this link. */
#define CURRENT "..data"

/* An object has at most 1 MiB. */
enum { FILE_MAXIMUM = 4 << 20, ENTRIES_MAXIMUM = 16384, DEPTH_MAXIMUM = 32, READ_TRIES = 3 };

struct reading {
    const char *salt;
    const json_t *skipped; /* has paths in the volume as keys */
    json_t *files;         /* digests, by the path below the mount point */
    unsigned entries;
};

static int read_entry(struct reading *reading, int fd, const char *path, unsigned depth);

static int read_directory(struct reading *reading, int fd, const char *path, unsigned depth)
{
    CLEANUP(close_fd) int directory = openat(fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;
    int r = directory < 0 ? -errno : name_list_read(directory, &list);

    for (size_t i = 0; r == 0 && i < list.count; i++) {
        CLEANUP(free_ptr) char *below = text_format("%s/%s", path, list.names[i]);
        CLEANUP(close_fd)
        int entry = openat(directory, list.names[i], O_PATH | O_NOFOLLOW | O_CLOEXEC);

        r = entry < 0 ? -errno : read_entry(reading, entry, below, depth + 1);
    }
    return r;
}

/* `fd` has O_PATH, so that a device or a pipe is never opened. */
static int read_entry(struct reading *reading, int fd, const char *path, unsigned depth)
{
    CLEANUP(free_ptr) char *own = text_format("/proc/self/fd/%d", fd), *data = NULL;
    CLEANUP(free_ptr) char *name = text_to_utf8(path);
    struct stat st;
    size_t length = 0;
    int r;

    if (depth > DEPTH_MAXIMUM || ++reading->entries > ENTRIES_MAXIMUM)
        return -E2BIG;
    if (fstat(fd, &st) < 0)
        return -errno;
    if (S_ISDIR(st.st_mode))
        return read_directory(reading, fd, path, depth);
    if (!S_ISREG(st.st_mode) || json_object_get(reading->skipped, name))
        return 0;
    r = file_read(AT_FDCWD, own, FILE_MAXIMUM, &data, &length);
    if (r == 0)
        (void)json_object_set_new(reading->files, name,
                                  template_digest(reading->salt, data, length));
    return r;
}

/* When the kubelet has written the volume, in microseconds since 1970. 0: the mount has a
 * `subPath`, and so is never updated. */
static int64_t time_of_update(int mount)
{
    struct stat st;

    if (fstatat(mount, CURRENT, &st, AT_SYMLINK_NOFOLLOW) < 0)
        return 0;
    return (int64_t)st.st_mtim.tv_sec * 1000000 + st.st_mtim.tv_nsec / 1000;
}

static int read_mount(struct reading *reading, int mount, int64_t *ret_updated_usec)
{
    int r = -EAGAIN;

    for (unsigned try = 0; r < 0 && try < READ_TRIES; try++) {
        int64_t updated_usec = time_of_update(mount);
        CLEANUP(close_fd)
        int files =
            updated_usec ? file_open_in_root(mount, CURRENT, O_PATH, 0) : fd_duplicate(mount, 0);

        (void)json_object_clear(reading->files);
        reading->entries = 0;
        r = files < 0 ? files : read_entry(reading, files, "", 0);
        *ret_updated_usec = time_of_update(mount);
        if (r == 0 && *ret_updated_usec != updated_usec)
            r = -EAGAIN;
    }
    return r;
}

static bool is_root_certificate(const json_t *config_map)
{
    const char *name = json_member_text(config_map, "name");

    return text_equal(name, "kube-root-ca.crt") || text_equal(name, "openshift-service-ca.crt");
}

/* Adds the files of a projection to `skipped`, by their paths below the mount point. */
static void skip_paths(json_t *skipped, json_t *projection, const char *sub_path)
{
    size_t length = strlen(sub_path), i;
    const char *key;
    json_t *value;

    json_array_foreach(json_object_get(projection, "items"), i, value)
        skip_paths(skipped, value, sub_path);
    json_object_foreach(projection, key, value)
    {
        const char *path = json_string_value(value);
        CLEANUP(free_ptr) char *below = NULL;

        if (!path || !(text_equal(key, "path") || text_ends_with(key, "Path")) ||
            !text_starts_with(path, sub_path))
            continue;
        below = text_format("%s%s", length ? "" : "/", path + length);
        (void)json_object_set_new(skipped, below, json_true());
    }
}

/* Finds the files of a projected volume that each pod has its own of: tokens, certificates and the
 * downward API. Returns whether it has other files. */
static bool skip_projections(json_t *skipped, const json_t *projected, const char *sub_path)
{
    bool others = false;
    json_t *source, *projection;
    const char *kind;
    size_t i;

    json_array_foreach(json_object_get(projected, "sources"), i, source)
    {
        json_object_foreach(source, kind, projection)
        {
            if (text_equal(kind, "secret") ||
                (text_equal(kind, "configMap") && !is_root_certificate(projection)))
                others = true;
            else
                skip_paths(skipped, projection, sub_path);
        }
    }
    return others;
}

/* The name of the object does not count: tools such as Kustomize derive it from the contents. */
static json_t *describe_files(const struct template_subject *subject, const json_t *mount,
                              const char *kind, const json_t *source, const char *salt)
{
    json_auto_t *skipped = json_object(), *files = json_object();
    struct reading reading = {.salt = salt, .skipped = skipped, .files = files};
    CLEANUP(close_fd) int fd = -1;
    int64_t updated_usec = 0;
    const char *problem = NULL;

    if (text_equal(kind, "projected") &&
        !skip_projections(skipped, source, json_member_text(mount, "subPath")))
        return NULL;
    fd = file_open_in_root(subject->root, json_member_text(mount, "mountPath"), O_PATH, 0);
    if (fd < 0 || read_mount(&reading, fd, &updated_usec) < 0)
        problem = "unreadable";
    /* The program may have the old contents or the new ones. A new token also makes the kubelet
     * write all files, so the time of such a volume says nothing. */
    else if (subject->started_usec && updated_usec > subject->started_usec &&
             json_object_size(skipped) == 0)
        problem = "updated";
    return json_build("{ss sO ss*}", "kind", kind, "files", files, "problem", problem);
}

/* A StatefulSet names the claims of a replica "VOLUME-POD". */
static bool is_claim_of_replica(const json_t *pod, const json_t *mount, const json_t *claim)
{
    CLEANUP(free_ptr)
    char *name = text_format("%s-%s", json_member_text(mount, "name"), kube_name(pod));

    return kube_find(kube_get(pod, "metadata", "ownerReferences"), "kind", "StatefulSet") &&
           text_equal(json_member_text(claim, "claimName"), name);
}

static json_t *describe_source(const json_t *mount, const char *kind, const json_t *source,
                               const char *salt)
{
    json_auto_t *location = json_deep_copy(source);

    /* A source may fill a cache that its copies only read. */
    (void)json_object_del(location, "readOnly");
    (void)json_object_del(location, "pullPolicy");
    if (text_equal(kind, "hostPath"))
        (void)json_object_del(location, "type");
    (void)json_object_set(location, "subPath", json_object_get(mount, "subPath"));
    (void)json_object_set(location, "subPathExpr", json_object_get(mount, "subPathExpr"));
    return json_build("{ss so}", "kind", kind, "source", template_digest_json(salt, location));
}

/* NULL: the volume is not a part of the template. */
static json_t *describe_volume(const struct template_subject *subject, const json_t *mount,
                               const char *salt)
{
    json_t *volume = kube_find(kube_get(subject->pod, "spec", "volumes"), "name",
                               json_member_text(mount, "name"));
    const char *kind;
    json_t *source;

    json_object_foreach(volume, kind, source)
    {
        if (!json_is_object(source))
            continue;
        if (text_equal(kind, "downwardAPI") ||
            (text_equal(kind, "configMap") && is_root_certificate(source)))
            return NULL;
        if (text_equal(kind, "configMap") || text_equal(kind, "secret") ||
            text_equal(kind, "projected"))
            return describe_files(subject, mount, kind, source, salt);
        if (text_equal(kind, TEMPLATE_CLAIM) && is_claim_of_replica(subject->pod, mount, source))
            kind = TEMPLATE_OWN_CLAIM;
        if (text_equal(kind, "emptyDir") || text_equal(kind, TEMPLATE_OWN_CLAIM))
            return json_build("{ss}", "kind", kind);
        return describe_source(mount, kind, source, salt);
    }
    return NULL;
}

static bool is_added_mount(const struct template_subject *subject, const char *path)
{
    static const char *const added[] = {CONTROL_DIRECTORY,
                                        ENTRYPOINT_DIRECTORY,
                                        NOTICE_DIRECTORY,
                                        "/dev/shm",
                                        "/var/run/secrets/kubernetes.io/serviceaccount",
                                        NULL};

    return pattern_matches_any(path, added) || text_equal(path, subject->control) ||
           text_equal(path, subject->store) || text_equal(path, subject->signals);
}

json_t *template_describe_volumes(const struct template_subject *subject, const json_t *container,
                                  const char *salt)
{
    json_t *volumes = json_object(), *mount;
    size_t i;

    json_array_foreach(json_object_get(container, "volumeMounts"), i, mount)
    {
        CLEANUP(free_ptr) char *path = text_copy(json_member_text(mount, "mountPath"));

        for (size_t length = strlen(path); length > 1 && path[length - 1] == '/';)
            path[--length] = 0;
        if (!is_added_mount(subject, path) &&
            !text_equal(json_member_text(mount, "name"), "checkpoint-storage"))
            (void)json_object_set_new(volumes, path, describe_volume(subject, mount, salt));
    }
    return volumes;
}
