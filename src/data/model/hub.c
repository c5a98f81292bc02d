/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/hub.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"

enum { COMMITS_MAXIMUM = 1024, BLOB_NAME_MINIMUM = 40 };

bool hub_is_repository(const char *path)
{
    return text_starts_with(strrchr(path, '/') + 1, "models--");
}

/* The list stays empty if the folder can't be read. */
static int list_commits(const struct file_opener *opener, const char *repository,
                        struct name_list *commits, struct error *error)
{
    CLEANUP(free_ptr) char *snapshots = text_format("%s/snapshots", repository);
    struct file_opener of_folders = *opener;
    CLEANUP(close_fd) int fd = -1;
    int r;

    of_folders.directories = true;
    r = files_open_as(&of_folders, (const char *const *)&snapshots, 1, &fd, error);
    if (r == 0 && fd >= 0)
        (void)name_list_read_up_to(fd, COMMITS_MAXIMUM, commits);
    return r;
}

int hub_find_snapshot(const struct file_opener *opener, const char *repository,
                      const char *revision, char **ret_folder, struct error *error)
{
    CLEANUP(free_ptr)
    char *ref = text_format("%s/refs/%s", repository, revision ? revision : "main");
    CLEANUP(name_list_done) struct name_list commits = NAME_LIST_INIT;
    CLEANUP(close_fd) int fd = -1;
    char commit[NAME_MAX + 1] = {0};
    int r = files_open_as(opener, (const char *const *)&ref, 1, &fd, error);

    if (r < 0)
        return r;
    if (fd >= 0) {
        if (pread(fd, commit, NAME_MAX, 0) < 0)
            return error_set(error, "model-path", errno, "Can't read %s", ref);
        commit[strcspn(commit, "\r\n")] = 0;
    } else if (revision) {
        (void)snprintf(commit, sizeof commit, "%s", revision);
    } else {
        r = list_commits(opener, repository, &commits, error);
        if (r < 0)
            return r;
        (void)snprintf(commit, sizeof commit, "%s", commits.count == 1 ? commits.names[0] : "");
    }
    if (!commit[0] || commit[0] == '.' || strchr(commit, '/'))
        return error_set(error, "model-path", EINVAL, "Name one of the folders in %s/snapshots",
                         repository);
    *ret_folder = text_format("%s/snapshots/%s", repository, commit);
    return 0;
}

static int open_if_size_is(const struct file_opener *opener, const char *folder, const char *name,
                           uint64_t bytes)
{
    CLEANUP(free_ptr) char *path = text_format("%s%s", folder, name);
    CLEANUP(close_fd) int fd = -1;
    struct stat st;

    if (files_open_as(opener, (const char *const *)&path, 1, &fd, NULL) < 0 || fd < 0 ||
        fstat(fd, &st) < 0 || (uint64_t)st.st_size != bytes)
        return -ENOENT;
    return steal_fd(&fd);
}

int hub_open_in_other_commit(const struct file_opener *opener, const char *path, uint64_t bytes)
{
    const char *start = strstr(path, "/models--");
    const char *end = start ? strstr(start, "/snapshots/") : NULL;
    const char *name = end ? strchr(end + strlen("/snapshots/"), '/') : NULL;
    CLEANUP(name_list_done) struct name_list commits = NAME_LIST_INIT;
    CLEANUP(free_ptr) char *repository = NULL, *newest = NULL;
    int fd = -ENOENT;

    if (!name)
        return -ENOENT;
    repository = text_format("%.*s", (int)(end - path), path);
    if (hub_find_snapshot(opener, repository, NULL, &newest, NULL) == 0)
        fd = open_if_size_is(opener, newest, name, bytes);
    if (fd < 0)
        (void)list_commits(opener, repository, &commits, NULL);
    for (size_t i = 0; fd < 0 && i < commits.count; i++) {
        CLEANUP(free_ptr)
        char *folder = text_format("%s/snapshots/%s", repository, commits.names[i]);

        fd = open_if_size_is(opener, folder, name, bytes);
    }
    return fd;
}

char *hub_blob_name(int fd)
{
    CLEANUP(free_ptr) char *path = fd_path(fd);
    char *name = path ? strrchr(path, '/') : NULL;

    if (!name)
        return NULL;
    *name++ = 0;
    if (!text_ends_with(path, "/blobs") || strlen(name) < BLOB_NAME_MINIMUM ||
        name[strspn(name, "0123456789abcdef")])
        return NULL;
    return text_copy(name);
}
