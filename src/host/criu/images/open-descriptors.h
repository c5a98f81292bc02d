/* SPDX-License-Identifier: Apache-2.0 */
/* Which process has which file open, read from CRIU's images. */
#pragma once

#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"

/* CRIU's numbers for kinds of files (fd_types in its images/fdinfo.proto). */
enum file_kind {
    FILE_KIND_REGULAR = 1,
    FILE_KIND_FIFO = 3,
    FILE_KIND_INET_SOCKET = 4,
    FILE_KIND_UNIX_SOCKET = 5,
    FILE_KIND_INOTIFY = 8,
    FILE_KIND_PACKET_SOCKET = 10,
    FILE_KIND_TERMINAL = 11,
    FILE_KIND_FANOTIFY = 12,
    FILE_KIND_NETLINK_SOCKET = 13,
};

struct open_descriptor {
    uint32_t file, process, descriptor;
    uint32_t kind; /* enum file_kind, or another number */
    /* Index of the process in the tree; CRIU has saved the processes in this order. */
    uint32_t order;
};

struct open_descriptors {
    struct open_descriptor *by_file;       /* sorted by file, then order */
    struct open_descriptor *by_descriptor; /* sorted by process, then descriptor */
    size_t count;
};

/* Reads the images in `directory`. The caller releases the result with open_descriptors_done().
 * "criu-images", "out-of-memory". */
int open_descriptors_read(int directory, struct open_descriptors *ret, struct error *error);
void open_descriptors_done(struct open_descriptors *descriptors);

/* The first descriptor of a file: CRIU has saved the file in that process. NULL: no process has it
 * open. */
const struct open_descriptor *open_descriptors_first(const struct open_descriptors *descriptors,
                                                     uint32_t file);

/* The descriptor of a file in the process with the lowest id: CRIU restores the file there and
 * passes it to the others. */
const struct open_descriptor *open_descriptors_lowest(const struct open_descriptors *descriptors,
                                                      uint32_t file);

/* A descriptor of a process; NULL: it is closed. */
const struct open_descriptor *open_descriptors_find(const struct open_descriptors *descriptors,
                                                    uint32_t process, uint32_t descriptor);
