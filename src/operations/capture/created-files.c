/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/created-files.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text-list.h"
#include "base/basic/text.h"
#include "data/store/store.h"
#include "host/files/path.h"
#include "host/files/period.h"
#include "host/state/compiled-kernels.h"
#include "host/state/enter.h"
#include "host/state/file-uses.h"
#include "host/state/kept-files.h"
#include "host/workload/own-files.h"
#include "operations/capture/steps.h"

enum {
    MAPPED_FILE_MAXIMUM = 128 << 20, /* on disk */
    MAPPED_TOTAL_MAXIMUM = 256 << 20,
    SEARCH_ENTRIES_MAXIMUM = 10000, /* of a directory that is not watched */
    SEARCH_DEPTH_MAXIMUM = 100,
};

/* Takes ownership of `text`. */
static void add_warning(struct created_files *files, const char *code, char *text)
{
    CLEANUP(free_ptr) char *readable = text_to_utf8(text);

    (void)json_object_set_new(files->warnings, readable, json_string(code));
    free(text);
}

struct new_file_search {
    int64_t since;
    size_t entries;
    const char *const *spared;
};

/* Returns false only if nobody has created anything below the open directory since the date. */
static bool may_have_new_file(struct new_file_search *search, int directory, const char *path,
                              unsigned depth)
{
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    if (depth > SEARCH_DEPTH_MAXIMUM || name_list_read(directory, &list) < 0)
        return true;
    for (size_t i = 0; i < list.count; i++) {
        CLEANUP(free_ptr) char *child = path_join(path, list.names[i]);
        CLEANUP(close_fd) int below = -1;
        struct statx st;

        if (text_is_one_of(child, search->spared) || name_stat(directory, list.names[i], &st) < 0 ||
            kept_file_is_mount(&st))
            continue;
        if (++search->entries > SEARCH_ENTRIES_MAXIMUM ||
            name_is_newer(directory, list.names[i], search->since))
            return true;
        below = S_ISDIR(st.stx_mode) ? path_open_directory(directory, list.names[i]) : -1;
        if (below >= 0 && may_have_new_file(search, below, child, depth + 1))
            return true;
    }
    return false;
}

/* Where the file system doesn't tell who creates a file, new files may be the workload's. */
static void check_unwatched(struct created_files *files, int root, const json_t *list,
                            const char *const *spared)
{
    const json_t *unwatched = json_object_get(list, "unwatched");

    for (size_t i = 0; i < json_array_size(unwatched); i++) {
        struct new_file_search search = {
            .since = json_integer_value(json_object_get(list, "since")), .spared = spared};
        CLEANUP(free_ptr) char *path = json_read_name(json_array_get(unwatched, i));
        CLEANUP(close_fd)
        int directory = path ? file_open_in_root(root, path, O_RDONLY | O_DIRECTORY, 0) : -1;

        if (directory >= 0 && may_have_new_file(&search, directory, path, 0))
            add_warning(
                files, "own-files-unknown",
                text_format("%s can't be watched, and may have files of the workload", path));
    }
}

static void find_own_files(const struct capture *capture, int root, bool frozen,
                           struct created_files *files)
{
    const struct workload *workload = capture->source.workload;
    const char *staging = store_staging_directory(capture->request->store);
    CLEANUP(free_ptr) char *state = realpath(capture->request->state, NULL);
    CLEANUP(free_ptr) char *store = staging ? realpath(staging, NULL) : NULL;
    const char *const spared[] = {state ? state : store, store, NULL};
    json_auto_t *list = NULL;
    int r = workload && workload->mode == WORKLOAD_OWN_PIDS
                ? own_files_read(workload->supervisor, &list)
                : -ENOENT;

    if (r < 0 && r != -ENOENT)
        add_warning(files, "own-files-unknown",
                    text_format("the supervisor sent no list of files: %s", strerror(-r)));
    if (json_is_true(json_object_get(list, "incomplete")))
        add_warning(files, "own-files-unknown",
                    text_copy("files were created too fast, or too many, to list all of them"));
    /* This search takes too long for a frozen tree. */
    if (!frozen)
        check_unwatched(files, root, list, spared);
    files->tmpdir = text_copy_or_null(json_string_value(json_object_get(list, "tmpdir")));
    own_files_choose(root, json_object_get(list, "paths"), spared, &files->own);
}

static void warn_of_own_files(struct created_files *files)
{
    const char *path;
    json_t *why;

    json_object_foreach(files->own.left_out, path, why)
        add_warning(files, "own-files-left-out",
                    text_format("%s is left out: %s", path, json_string_value(why)));
}

struct mapped_search {
    int root;
    int64_t since;
    json_t *inherited; /* set of the files that the source of a copy had created */
    uint64_t bytes;
};

static void choose_mapped_file(struct created_files *files, struct mapped_search *search,
                               const char *path, bool is_kernel)
{
    CLEANUP(close_fd) int directory = -1;
    CLEANUP(free_ptr) char *size = NULL;
    struct statx st;
    uint64_t bytes;
    bool fits;

    /* Temporary files are saved anyway, also those of other programs. */
    if (kept_file_is_temporary(path, NULL) || kept_file_limit(path, NULL, true) == 0)
        return;
    directory = kept_file_open_parent(search->root, path + 1);
    if (directory < 0 ||
        !(is_kernel || json_object_get(search->inherited, path) ||
          name_is_newer(directory, path_name(path), search->since)) ||
        name_stat(directory, path_name(path), &st) < 0 || !S_ISREG(st.stx_mode))
        return;
    bytes = st.stx_blocks * 512;
    fits = bytes <= MAPPED_FILE_MAXIMUM && search->bytes + bytes <= MAPPED_TOTAL_MAXIMUM &&
           st.stx_size <= KEPT_LENGTH_MAXIMUM;
    (void)json_object_set_new_nocheck(files->mapped, path, json_boolean(fits));
    size = text_bytes(st.stx_size);
    if (fits)
        search->bytes += bytes;
    else
        add_warning(
            files, "mapped-file-large",
            text_format("%s, of %s, is %s", path, size,
                        is_kernel ? "a compiled kernel" : "mapped and newer than the workload"));
}

/* A container saves its other files with its changes, and its volumes are mostly shared. */
static bool may_save_mapped_file(const struct capture_source *source, const char *path,
                                 unsigned use)
{
    if (source->container)
        return use & FILE_USE_KERNEL &&
               container_role_of(&source->container->view, path) == MOUNT_VOLUME;
    return path[0] == '/' && use & FILE_USE_MAPPED && !(use & FILE_USE_MAPPED_FOR_WRITING);
}

/* A file that is mapped for writing is data, such as a database. An old copy of it must not come
 * back in place of one that is missing. Code comes first, because no download can replace it. */
static void find_new_mapped_files(const struct capture_source *source, int root, json_t *uses,
                                  struct created_files *files)
{
    static const unsigned order[] = {FILE_USE_CODE, 0};
    const json_t *earlier = source->workload ? source->workload->created_files : NULL;
    json_auto_t *inherited = json_object();
    struct mapped_search search = {
        .root = root,
        .since = process_start_date(source->workload ? source->workload->supervisor_start
                                                     : source->tree.processes[0].start_time),
        .inherited = inherited};

    for (size_t i = 0; i < json_array_size(earlier); i++) {
        CLEANUP(free_ptr) char *name = json_read_name(json_array_get(earlier, i));

        if (name)
            (void)json_object_set_new_nocheck(inherited, name, json_true());
    }
    for (size_t i = 0; i < sizeof order / sizeof order[0]; i++) {
        for (void *at = json_object_iter(uses); at; at = json_object_iter_next(uses, at)) {
            const char *path = json_object_iter_key(at);
            const unsigned use = file_uses_find(uses, path);

            if ((use & FILE_USE_CODE) == order[i] && may_save_mapped_file(source, path, use))
                choose_mapped_file(files, &search, path, use & FILE_USE_KERNEL);
        }
    }
    files->bytes = files->own.bytes + search.bytes;
}

static void find_created_files(struct capture *capture, int root, json_t *uses, bool frozen)
{
    struct created_files *files = &capture->created;

    created_files_done(files);
    files->mapped = json_object();
    files->warnings = json_object();
    find_own_files(capture, root, frozen, files);
    find_new_mapped_files(&capture->source, root, uses, files);
}

void capture_find_created_files(struct capture *capture)
{
    CLEANUP(close_fd) int root = -1;
    json_auto_t *uses = NULL;

    if (capture->source.container || capture->before_hooks)
        return;
    /* If the tree has ended, preflight says so. */
    root = open_root_of(capture->source.namespace_pid);
    if (root < 0)
        return;
    uses = file_uses_read(&capture->source.tree, &capture->source.connections.outputs);
    compiled_kernels_mark(uses, &capture->source.tree, root);
    find_created_files(capture, root, uses, false);
    warn_of_own_files(&capture->created);
}

int capture_check_own_files(const struct capture *capture, struct error *error)
{
    json_t *warnings = capture->request->needs_own_files ? capture->created.warnings : NULL, *code;
    const char *text;

    json_object_foreach(warnings, text, code)
    {
        if (text_equal(json_string_value(code), "own-files-unknown"))
            return error_set(error, "own-files-unknown", 0,
                             "A restored program could lack its temporary files: %s", text);
    }
    return 0;
}

static void report_new_warnings(const struct capture *capture, const json_t *reported)
{
    json_auto_t *codes = json_object();
    const char *text, *code;
    json_t *value, *unused;

    json_object_foreach(capture->created.warnings, text, value)(void)
        json_object_set(codes, json_string_value(value), value);
    json_object_foreach(codes, code, unused)
    {
        struct similar_notes notes = {0};

        json_object_foreach(capture->created.warnings, text, value)
        {
            if (text_equal(json_string_value(value), code) && !json_object_get(reported, text))
                similar_notes_add(&notes, "%s", text);
        }
        similar_notes_report(&notes, capture->request->reporter, code);
    }
}

int capture_save_created_files(struct capture *capture, int root, json_t *uses, struct error *error)
{
    struct created_files *files = &capture->created;
    json_t *members = capture->extra_state.members;
    json_auto_t *reported = STEAL_PTR(files->warnings), *own = NULL;
    int r;

    find_created_files(capture, root, uses, true);
    r = capture_check_own_files(capture, error);
    if (r == 0)
        r = own_files_save(root, snapshot_writer_directory(capture->snapshot.writer), &files->own,
                           &own, error);
    if (r < 0)
        return r;
    warn_of_own_files(files);
    report_new_warnings(capture, reported);
    if (json_array_size(own) > 0)
        (void)json_object_set(members, OWN_FILES_MEMBER, own);
    if (files->tmpdir)
        (void)json_object_set_new(members, OWN_FILES_TMPDIR_MEMBER, json_string(files->tmpdir));
    if (json_object_size(files->mapped) > 0)
        (void)json_object_set_new(members, WORKLOAD_CREATED_FILES, own_files_sort(files->mapped));
    return 0;
}

void created_files_done(struct created_files *files)
{
    own_files_choice_done(&files->own);
    free(files->tmpdir);
    json_decref(files->mapped);
    json_decref(files->warnings);
    *files = (struct created_files){0};
}
