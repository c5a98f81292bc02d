/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/quirks/fifos.h"

#include <fcntl.h>
#include <stdbool.h>
#include <string.h>
#include <unistd.h>

#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/records.h"

static struct {
    const char *paths, *end;
    int both; /* a FIFO that CRIU has just opened for reading and writing; -1: none */
} fifos = {.both = -1};

void fifos_begin(int images)
{
    struct records paths = records_open(images, FIFOS_FILE, 1);

    if (paths.count == 0)
        return;
    fifos.paths = paths.data;
    fifos.end = fifos.paths + paths.count;
    if (fifos.end[-1])
        _exit(INSIDE_FAILED);
}

/* CRIU leaves out the first "/" of a path. */
static bool had_no_writer(const char *path)
{
    for (const char *quiet = fifos.paths; quiet < fifos.end; quiet += strlen(quiet) + 1) {
        if (strcmp(quiet + (*quiet == '/'), path + (*path == '/')) == 0)
            return true;
    }
    return false;
}

/* Replaces the file behind the descriptor `both` by the same FIFO, open for reading. */
static int make_reader(int both, fifos_opener *open_file, int directory, const char *path)
{
    int reader = open_file(directory, path, O_RDONLY | O_NONBLOCK | O_CLOEXEC, 0);
    int r = reader < 0 ? -1 : dup3(reader, both, O_CLOEXEC);

    if (reader >= 0)
        (void)close(reader);
    return r;
}

int fifos_open(fifos_opener *open_file, int directory, const char *path, int flags, mode_t mode)
{
    int both = fifos.both, fd;

    if (!fifos.paths || flags & (O_PATH | O_CREAT | O_DIRECTORY) || !had_no_writer(path))
        return open_file(directory, path, flags, mode);
    if ((flags & O_ACCMODE) != O_RDONLY || both < 0) {
        fd = open_file(directory, path, flags, mode);
        fifos.both = (flags & O_ACCMODE) == O_RDWR ? fd : -1;
        return fd;
    }
    fifos.both = -1;
    if (make_reader(both, open_file, directory, path) < 0)
        return -1;
    fd = open_file(directory, path, flags | O_NONBLOCK, mode); /* else it would wait for a writer */
    if (fd >= 0 && !(flags & O_NONBLOCK))
        (void)fcntl(fd, F_SETFL, flags);
    return fd;
}
