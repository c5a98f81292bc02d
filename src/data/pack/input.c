/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/input.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/basic/file.h"

int pack_input_open(const struct pack_input *input, int directory, struct error *error)
{
    int fd = file_open_beneath(directory, input->path, O_RDONLY | O_NOCTTY | O_NONBLOCK, 0);

    return fd < 0 ? error_set(error, "snapshot-read", fd, "Can't open '%s'", input->path) : fd;
}

int pack_input_read(const struct pack_input *input, int fd, void *data, size_t length,
                    uint64_t offset, struct error *error)
{
    int r = file_read_at(fd, data, length, offset);

    if (r == -ENODATA)
        return error_set(error, "snapshot-read", ENODATA, "'%s' has become shorter", input->path);
    return r < 0 ? error_set(error, "snapshot-read", r, "Can't read '%s'", input->path) : 0;
}
