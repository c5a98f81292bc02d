/* SPDX-License-Identifier: Apache-2.0 */
#include "data/bulk/model-rest.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/param.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"

enum { SMALL_GAP = 256 << 10 }; /* too short for the readahead of the kernel */

struct file_gap {
    uint64_t start, end; /* in the file */
    uint64_t position;   /* of `start` in the rest */
};

struct model_rest {
    int fd;
    struct file_gap *gaps;
    size_t count;
    uint64_t bytes;
};

static int compare_gap_starts(const void *a, const void *b)
{
    const uint64_t left = ((const struct file_gap *)a)->start;
    const uint64_t right = ((const struct file_gap *)b)->start;

    return (left > right) - (left < right);
}

/* Turns the `used` ranges in `gaps`, which has room for one more, into the gaps between them. */
static void invert_used_ranges(struct model_rest *rest, size_t used, uint64_t bytes)
{
    uint64_t covered = 0;

    qsort(rest->gaps, used, sizeof *rest->gaps, compare_gap_starts);
    rest->gaps[used] = (struct file_gap){.start = bytes, .end = bytes};
    for (size_t i = 0; i <= used; i++) {
        const struct file_gap range = rest->gaps[i];

        if (range.start > covered) {
            rest->gaps[rest->count++] = (struct file_gap){covered, range.start, rest->bytes};
            rest->bytes += range.start - covered;
        }
        covered = MAX(covered, range.end);
    }
}

static const struct file_gap *find_gap_at(const struct model_rest *rest, uint64_t position)
{
    size_t low = 0, high = rest->count;

    while (high - low > 1) {
        const size_t middle = low + (high - low) / 2;

        if (rest->gaps[middle].position <= position)
            low = middle;
        else
            high = middle;
    }
    return &rest->gaps[low];
}

/* A piece has the edges of many tensors. A disk gets the requests for all of them at once. */
static void announce_small_gaps(const struct model_rest *rest, const struct copy_request *request)
{
    for (const struct file_gap *gap = find_gap_at(rest, request->offset);
         gap < rest->gaps + rest->count && gap->position < request->offset + request->length;
         gap++) {
        if (gap->end - gap->start <= SMALL_GAP)
            (void)posix_fadvise(rest->fd, (off_t)gap->start, (off_t)(gap->end - gap->start),
                                POSIX_FADV_WILLNEED);
    }
}

static int read_piece_of_rest(void *context, struct copy_request *request)
{
    const struct model_rest *rest = context;

    announce_small_gaps(rest, request);
    while (request->moved < request->length) {
        const uint64_t position = request->offset + request->moved;
        const struct file_gap *gap = find_gap_at(rest, position);
        uint64_t offset = gap->start + (position - gap->position);
        const size_t length = MIN(gap->end - offset, request->length - request->moved);
        int r = file_read_counted(rest->fd, (char *)request->buffer + request->moved, length,
                                  offset, &offset);

        if (r < 0)
            return error_set(&request->error, "copy-read", r, "Can't read byte %ju of a model file",
                             (uintmax_t)offset);
        request->moved += length;
    }
    return 0;
}

int model_rest_digest(const struct extent *extents, size_t count, uint32_t model, int fd,
                      uint64_t bytes, unsigned threads, struct digest *ret_digest,
                      struct error *error)
{
    static const struct copy_endpoint_ops ops = {.submit = read_piece_of_rest,
                                                 .describes_errors = true};
    CLEANUP(free_ptr) struct file_gap *ranges = malloc((count + 1) * sizeof *ranges);
    struct model_rest rest = {.fd = fd, .gaps = ranges};
    size_t used = 0;

    if (!ranges)
        return error_set(error, "out-of-memory", ENOMEM, "The snapshot has too many extents");
    for (const struct extent *extent = extents; extent < extents + count; extent++) {
        if (extent->form == EXTENT_MODEL && extent->shard == model)
            ranges[used++] =
                (struct file_gap){.start = extent->offset, .end = extent->offset + extent->length};
    }
    invert_used_ranges(&rest, used, bytes);
    return digest_objects(&(struct copy_endpoint){.ops = &ops, .context = &rest}, &rest.bytes, 1,
                          NULL, threads, NULL, ret_digest, error);
}
