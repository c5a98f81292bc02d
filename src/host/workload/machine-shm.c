/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/machine-shm.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/mount.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "base/proc/mounts.h"
#include "host/files/path.h"

#define SHM_DIRECTORY "/dev/shm"

static const char *const model_files[] = {
    "*.gguf", "*.safetensors", "*.bin",  "*.pt",   "*.pth", "*.ckpt",  "*.onnx", "*.engine",
    "*.plan", "*.model",       "*.json", "*.yaml", "*.yml", "*.jinja", NULL};

static bool is_named_in_text(const char *path, const char *const *texts)
{
    for (; texts && *texts; texts++) {
        const char *found = strstr(*texts, path);

        if (found && strchr(" \t\n,:;\"')", found[strlen(path)]))
            return true;
    }
    return false;
}

void machine_shm_choose(json_t *paths, const char *const *texts)
{
    CLEANUP(close_fd) int directory = open(SHM_DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    if (directory < 0 || name_list_read(directory, &list) < 0)
        return;
    for (size_t i = 0; i < list.count; i++) {
        CLEANUP(free_ptr) char *path = path_join(SHM_DIRECTORY, list.names[i]);
        struct statx st;

        if (statx(directory, list.names[i],
                  AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, STATX_TYPE, &st) < 0)
            continue;
        if (S_ISDIR(st.stx_mode) || S_ISLNK(st.stx_mode) ||
            (S_ISREG(st.stx_mode) &&
             (pattern_matches_any(path, model_files) || is_named_in_text(path, texts))))
            (void)json_object_set_new_nocheck(paths, path, json_true());
    }
}

static void add_shm_entry(json_t *paths, const char *path)
{
    CLEANUP(free_ptr) char *parent = path ? path_parent(path) : NULL;

    if (text_equal(parent, SHM_DIRECTORY) && path_is_valid(path + 1))
        (void)json_object_set_new_nocheck(paths, path, json_true());
}

json_t *machine_shm_find_mounted(pid_t pid)
{
    CLEANUP(mount_table_done) struct mount_table table = MOUNT_TABLE_INIT;
    json_t *paths = json_object();
    const struct mount *own = mount_table_read(pid, &table, NULL) < 0
                                  ? NULL
                                  : mount_table_find_path(&table, SHM_DIRECTORY);

    for (size_t i = 0; own && i < table.count; i++) {
        if (table.mounts[i].parent == own->id)
            add_shm_entry(paths, table.mounts[i].point);
    }
    return paths;
}

json_t *machine_shm_read_saved(const json_t *manifest)
{
    const json_t *saved = json_object_get(manifest, MACHINE_SHM_MEMBER);
    json_t *paths = json_object();

    for (size_t i = 0; i < json_array_size(saved); i++) {
        CLEANUP(free_ptr) char *path = json_read_name(json_array_get(saved, i));

        add_shm_entry(paths, path);
    }
    return paths;
}

void machine_shm_remove_points(int own, json_t *paths)
{
    for (void *at = json_object_iter(paths); at; at = json_object_iter_next(paths, at))
        mount_point_remove(own, path_name(json_object_iter_key(at)));
}

int machine_shm_mount(int machine, int own, json_t *paths, struct error *error)
{
    for (void *at = json_object_iter(paths); at; at = json_object_iter_next(paths, at)) {
        const char *path = json_object_iter_key(at);
        CLEANUP(close_fd) int mount = mount_entry_of(machine, path_name(path), own);

        if (mount < 0 && mount != -ENOENT)
            return error_set(error, "namespace-setup", mount, "Can't mount %s", path);
    }
    return 0;
}
