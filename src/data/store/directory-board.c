/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The directory store: an entry of a board is a file, <path>/.groups/NAME/ENTRY or <path>/ID/ENTRY.
 * Each access opens the directories again, because NFS then asks its server for changes
 * (close-to-open consistency, nfs(5)).
 */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/store/directory.h"

#define GROUPS_DIRECTORY ".groups"

enum { ATTEMPTS = 20 };

/* Descriptors, or negative errnos. */
struct board_path {
    int store, groups, board;
};

static void board_path_done(struct board_path *path)
{
    close_fd(&path->store);
    close_fd(&path->groups);
    close_fd(&path->board);
}

int directory_open_child(int parent, const char *name, bool create)
{
    if (parent < 0)
        return parent;
    if (create && mkdirat(parent, name, 0700) < 0 && errno != EEXIST)
        return -errno;
    return file_open_beneath(parent, name, O_RDONLY | O_DIRECTORY, 0);
}

static struct board_path board_path_open(const struct board *board, bool create)
{
    int store = open(board->store->name, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    struct board_path path = {.store = store < 0 ? -errno : store, .groups = -1};

    if (board->kind == BOARD_GROUP)
        path.groups = directory_open_child(path.store, GROUPS_DIRECTORY, create);
    path.board = directory_open_child(board->kind == BOARD_GROUP ? path.groups : path.store,
                                      board->name, create);
    return path;
}

/* Not file_write_atomic(): a frozen workload would wait for fsync(2) on a busy disk. */
static int replace_unsynced(int directory, const char *name, const char *text)
{
    CLEANUP(free_ptr) char *temporary = file_temporary_name(name);
    int r, fd = file_open_beneath(directory, temporary, O_WRONLY | O_CREAT | O_EXCL, 0600);

    if (fd < 0)
        return fd;
    r = file_write_all(fd, text, strlen(text));
    /* NFS may report a failed write only when the file is closed. */
    if (close(fd) < 0 && r == 0)
        r = -errno;
    if (r == 0 && renameat(directory, temporary, directory, name) < 0)
        r = -errno;
    if (r < 0)
        (void)unlinkat(directory, temporary, 0);
    return r;
}

static int write_board_entry(const struct board *board, const char *name, const char *text)
{
    CLEANUP(board_path_done)
    struct board_path path = board_path_open(board, board->kind == BOARD_GROUP);

    if (path.store == -ENOENT && board->kind == BOARD_GROUP) {
        int r = directory_create_all(board->store->name, 0700);

        return r < 0 ? r : -ENOENT; /* for the next attempt */
    }
    if (path.board < 0)
        return path.board;
    return board->kind == BOARD_GROUP ? replace_unsynced(path.board, name, text)
                                      : file_write_atomic(path.board, name, text, strlen(text));
}

static int remove_board_entry(const struct board *board, const char *name)
{
    CLEANUP(board_path_done) struct board_path path = board_path_open(board, false);
    int r = path.board < 0 ? path.board : unlinkat(path.board, name, 0) < 0 ? -errno : 0;

    if (path.groups >= 0 && unlinkat(path.groups, board->name, AT_REMOVEDIR) == 0)
        (void)unlinkat(path.store, GROUPS_DIRECTORY, AT_REMOVEDIR);
    return r == -ENOENT ? 0 : r;
}

int directory_board_put(const struct board *board, const char *name, const char *text)
{
    int r = -ENOENT;

    if (!text)
        return remove_board_entry(board, name);
    /* Another process may remove the directories while they are empty. */
    for (int i = 0; (r == -ENOENT || r == -ESTALE) && i < ATTEMPTS; i++)
        r = write_board_entry(board, name, text);
    return r;
}

void directory_board_list(const struct board *board, const char *const *names, size_t count,
                          char **ret_texts)
{
    for (size_t i = 0; i < count; i++) {
        int r = -ESTALE; /* NFS: the file was replaced while it was open */

        ret_texts[i] = NULL;
        for (int attempt = 0; r == -ESTALE && attempt < ATTEMPTS; attempt++) {
            CLEANUP(board_path_done) struct board_path path = board_path_open(board, false);

            r = path.board < 0 ? path.board
                               : file_read_regular(path.board, names[i], BOARD_TEXT_MAXIMUM,
                                                   &ret_texts[i], NULL);
        }
    }
}
