/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An overlay copies a whole file when a process opens it for writing, and the file may be a large
 * database. But a rehearsal never reads or writes its contents. So this replaces it by a file of
 * the same length, with the same beginning, by which CRIU recognises it, and a hole for the rest.
 */
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "data/copy/file.h"
#include "host/criu/images/images.h"
#include "operations/restore/rehearsal.h"

/* CRIU looks for a build id in the first megabyte. */
enum { BEGINNING = 1 << 20 };

static int replace_by_sparse_file(const char *path, struct error *error)
{
    CLEANUP(close_fd) int from = open(path, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    CLEANUP(close_fd) int to = -1;
    struct stat st;
    int r;

    if (from < 0 || fstat(from, &st) < 0 || !S_ISREG(st.st_mode) || st.st_size <= BEGINNING)
        return 0;
    if (unlink(path) < 0) /* CRIU can't open it for writing either, and reports that */
        return 0;
    to = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (to < 0)
        return error_set(error, "rehearsal-setup", errno, "Can't replace %s", path);
    r = copy_descriptor(from, to, BEGINNING, error);
    if (r < 0)
        return r;
    if (ftruncate(to, st.st_size) < 0 || fchown(to, st.st_uid, st.st_gid) < 0 ||
        fchmod(to, st.st_mode & 07777) < 0)
        return error_set(error, "rehearsal-setup", errno, "Can't replace %s", path);
    return 0;
}

int rehearsal_replace_files(int images, struct error *error)
{
    struct criu_file *files = NULL;
    size_t count = 0;
    int r = criu_images_files(images, &files, &count, error);

    for (size_t i = 0; r == 0 && i < count; i++) {
        if (files[i].written && !files[i].socket)
            r = replace_by_sparse_file(files[i].name, error);
    }
    criu_files_free(files, count);
    return r;
}
