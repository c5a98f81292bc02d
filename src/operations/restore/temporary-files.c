/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/restore/temporary-files.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <string.h>
#include <sys/statfs.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file-kinds.h"
#include "base/basic/file.h"
#include "base/basic/json-member.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "base/proc/uuid-clock.h"
#include "host/files/path.h"
#include "host/workload/own-files.h"
#include "host/workload/path-claims.h"
#include "host/workload/supervisor.h"

const char *temporary_files_find(const struct temporary_files *own, const char *path)
{
    CLEANUP(free_ptr) char *above = text_copy(path);

    for (char *slash; (slash = strrchr(above, '/')); *slash = 0) {
        const char *found = json_string_value(json_object_get(own->set, above));

        if (found)
            return found;
    }
    return NULL;
}

/* A file directly in "/" is never temporary. */
static bool is_own_path(const json_t *value)
{
    const char *path = json_string_value(value);

    return path && path[0] == '/' && path_is_valid(path + 1) && strchr(path + 1, '/');
}

static int check_own_members(const json_t *listed, const json_t *tmpdir, struct error *error)
{
    bool valid =
        !listed || (json_is_array(listed) && json_array_size(listed) <= OWN_FILES_PATHS_MAXIMUM);

    for (size_t i = 0; valid && i < json_array_size(listed); i++)
        valid = is_own_path(json_array_get(listed, i));
    if (valid && (!tmpdir || (json_is_string(tmpdir) && json_string_value(tmpdir)[0] == '/')))
        return 0;
    return error_set(error, "snapshot-manifest", EBADMSG, "The manifest has an invalid %s",
                     valid ? OWN_FILES_TMPDIR_MEMBER : OWN_FILES_MEMBER);
}

/* Users read a log where the program was asked to write it, so all copies write there. */
static bool is_shared_log(const struct restore *restore, const struct criu_file *file)
{
    return file && (file->appended ||
                    (file->output && (restore->append_output || file_may_be_log(file->name))));
}

int temporary_files_read(struct temporary_files *own, const struct restore *restore,
                         struct error *error)
{
    const json_t *manifest = snapshot_manifest(restore->snapshot);
    const json_t *tmpdir = json_object_get(manifest, OWN_FILES_TMPDIR_MEMBER);
    int r;

    own->listed = json_object_get(manifest, OWN_FILES_MEMBER);
    own->tmpdir = json_string_value(tmpdir);
    r = check_own_members(own->listed, tmpdir, error);
    if (r < 0 || json_array_size(own->listed) == 0)
        return r;
    own->archive = snapshot_open_file(restore->snapshot, OWN_FILES_ARCHIVE);
    if (own->archive < 0)
        return error_set(error, "snapshot-read", own->archive, "Can't open " OWN_FILES_ARCHIVE);
    r = criu_images_files(restore->images, &own->opened, &own->opened_count, error);
    own->paths = json_array();
    own->set = json_object();
    for (size_t i = 0; r == 0 && i < json_array_size(own->listed); i++) {
        const char *path = json_string_value(json_array_get(own->listed, i));

        if (is_shared_log(restore, criu_files_find(own->opened, own->opened_count, path)))
            continue;
        (void)json_array_append_new(own->paths, json_string(path));
        (void)json_object_set_new(own->set, path, json_string(path));
    }
    return r;
}

static bool is_common_entry(const char *path, const void *own)
{
    CLEANUP(free_ptr) char *whole = text_format("/%s", path);

    return !temporary_files_find(own, whole);
}

static void report_shared_files(const struct temporary_files *own, const struct restore *restore,
                                const char *reason)
{
    reporter_notef(restore->options->reporter,
                   "This copy may share temporary files such as %s with another workload. %s "
                   "[files-shared]",
                   json_string_value(json_array_get(own->paths, 0)), reason);
}

static bool is_stored_on_machine(const char *path)
{
    static const char *const others[] = {"/proc/*", "/sys/*", "/dev/*", (SUPERVISOR_DIRECTORY "/*"),
                                         NULL};
    struct stat st;

    return !pattern_matches_any(path, others) && stat(path, &st) == 0 && S_ISREG(st.st_mode);
}

static bool writes_common_data(const struct temporary_files *own, const struct restore *restore)
{
    for (size_t i = 0; i < own->opened_count; i++) {
        const struct criu_file *file = &own->opened[i];

        if (file->written && !is_shared_log(restore, file) && !file_is_uuid_clock(file->name) &&
            !temporary_files_find(own, file->name) && is_stored_on_machine(file->name))
            return true;
    }
    return false;
}

static struct path_holder find_holder(const struct temporary_files *own,
                                      const struct restore *restore)
{
    struct path_holder holder = PATH_HOLDER_INIT;
    time_t created;

    if (clock_parse_date(snapshot_created(restore->snapshot), &created))
        path_holder_find(&holder, restore->options->state, own->listed,
                         (int64_t)created * 1000000000);
    return holder;
}

static int create_private_files(struct temporary_files *own, struct restore *restore,
                                struct error *error)
{
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    /* A lock in /run often guards data elsewhere. A private one would let two copies write it. */
    int r = writes_common_data(own, restore)
                ? restore_check_locks(restore, &restore->present, error)
                : 0;

    /* Directories and logs may be missing while the first copy is still being restored. */
    if (r == 0)
        r = kept_files_restore_some(own->archive, restore->present.root, restore->creator,
                                    is_common_entry, own, &restore->kept, error);
    if (r < 0)
        return r;
    if (private_view_new(own->paths, own->marker, find_holder(own, restore), &own->view, &problem) <
        0) {
        report_shared_files(own, restore, problem.message);
        return 0;
    }
    restore->present.root = own->view->root;
    restore->has_private_files = true;
    return temporary_files_create(own, restore, error);
}

int temporary_files_claim(struct temporary_files *own, struct restore *restore, bool own_mounts,
                          struct error *error)
{
    int r;

    if (json_array_size(own->paths) == 0)
        return 0;
    own->claims = path_claims_open();
    r = own->claims < 0 ? own->claims : path_claims_take(own->claims, own->paths);
    if (r == 0)
        return 0;
    close_fd(&own->claims);
    if (r != -EAGAIN)
        report_shared_files(own, restore, "Can't lock a file in " SUPERVISOR_DIRECTORY);
    else if (!own_mounts)
        report_shared_files(own, restore, "Files of its own need `--pids new`");
    else if (restore->group)
        report_shared_files(own, restore, "The other members of its group may need them");
    else
        return create_private_files(own, restore, error);
    return 0;
}

static void remove_from_overlay(int root, const char *path)
{
    CLEANUP(close_fd) int parent = kept_file_open_parent(root, path + 1);
    struct statx st;

    if (parent >= 0 && name_stat(parent, ".", &st) == 0)
        (void)name_remove_all(parent, path_name(path), st.stx_mnt_id);
}

void temporary_files_hide(const struct temporary_files *own, const struct restore *restore)
{
    const json_t *remaps = json_object_get(snapshot_manifest(restore->snapshot), "remaps");

    for (size_t i = 0; i < json_array_size(own->paths); i++)
        remove_from_overlay(restore->present.root,
                            json_string_value(json_array_get(own->paths, i)));
    /* A source that is still frozen has CRIU's links to these files (host/state/remap.h). */
    for (size_t i = 0; i < json_array_size(remaps); i++) {
        const json_t *remap = json_array_get(remaps, i), *link = json_object_get(remap, "path");

        if (is_own_path(link) && temporary_files_find(own, json_member_text(remap, "kept")))
            remove_from_overlay(restore->present.root, json_string_value(link));
    }
}

int temporary_files_create(const struct temporary_files *own, struct restore *restore,
                           struct error *error)
{
    return own->archive < 0
               ? 0
               : kept_files_restore_some(own->archive, restore->present.root, restore->creator,
                                         NULL, NULL, &restore->kept, error);
}

bool temporary_files_is_other_socket(const struct temporary_files *own, const char *path,
                                     const struct socket_entry *socket)
{
    struct statfs system;
    struct stat st;

    /* A socket keeps the name that its file had before a rename. */
    if (!temporary_files_find(own, path))
        return own->view && private_view_find(own->view, path) && lstat(path, &st) < 0;
    if (own->view || own->claims < 0 || socket->file_inode == 0)
        return own->view != NULL;
    if (lstat(path, &st) < 0 || (uint32_t)st.st_ino != socket->file_inode)
        return true;
    /* Every tmpfs has the same low numbers. Other file systems may show another device here. */
    return statfs(path, &system) == 0 && system.f_type == TMPFS_MAGIC &&
           st.st_dev != socket->file_device;
}

void temporary_files_report(const struct temporary_files *own, const struct restore *restore,
                            const struct workload *workload)
{
    CLEANUP(free_ptr) char *directory = workload_path(restore->options->state, workload->name, "");

    if (own->view)
        reporter_notef(restore->options->reporter,
                       "Another workload uses the temporary files of this snapshot, so '%s' has "
                       "its own. Other programs reach them as /proc/%d/root%s%s. At its end, "
                       "they and new files beside them are archived in %s [files-private]",
                       workload->name, (int)workload->supervisor,
                       json_string_value(json_array_get(own->paths, 0)),
                       json_array_size(own->paths) > 1 ? " and so on" : "", directory);
    earlier_files_report(&own->earlier, restore->options->reporter);
}

void temporary_files_undo(struct temporary_files *own, const struct restore *restore, int machine)
{
    kept_files_remove(&restore->kept, machine);
    earlier_files_move_back(&own->earlier);
    path_claims_release(own->claims);
}

void temporary_files_done(struct temporary_files *own)
{
    json_decref(own->paths);
    json_decref(own->set);
    criu_files_free(own->opened, own->opened_count);
    close_fd(&own->archive);
    close_fd(&own->claims);
    private_view_free(own->view);
    earlier_files_done(&own->earlier);
    *own = TEMPORARY_FILES_INIT;
}
