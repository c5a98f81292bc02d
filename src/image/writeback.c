/* SPDX-License-Identifier: Apache-2.0 */
#include "image/writeback.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <poll.h>
#include <sys/stat.h>
#include <sys/statfs.h>

#include "basic/cleanup.h"
#include "basic/file.h"
#include "basic/text.h"
#include "image/bulk-writer.h"
#include "image/manifest.h"

enum { STEP = 8 << 20, IDLE_MSEC = 5 };

struct growing_shard {
    int fd;
    off_t submitted;
};

static bool open_growing_shard(int directory, size_t number, struct growing_shard *shard)
{
    CLEANUP(free_ptr) char *path = text_format(BULK_DIRECTORY "/%zu", number);

    *shard = (struct growing_shard){
        .fd = file_open_beneath(directory, path, O_RDONLY | O_NOCTTY | O_NONBLOCK, 0)};
    return shard->fd >= 0;
}

static int run_writeback(int socket, void *context)
{
    struct growing_shard shards[MANIFEST_SHARDS_MAXIMUM];
    size_t count = 0;
    bool busy = false;

    while (fd_wait(socket, POLLIN, busy ? 0 : IDLE_MSEC) == -ETIMEDOUT) {
        while (count < MANIFEST_SHARDS_MAXIMUM &&
               open_growing_shard(*(const int *)context, count, &shards[count]))
            count++;
        busy = false;
        for (size_t i = 0; i < count; i++) {
            struct statx status;

            /* For fstat(2), NFS would write all data first. */
            if (statx(shards[i].fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE, &status) <
                    0 ||
                (off_t)status.stx_size < shards[i].submitted + STEP)
                continue;
            (void)sync_file_range(shards[i].fd, shards[i].submitted, STEP, SYNC_FILE_RANGE_WRITE);
            shards[i].submitted += STEP;
            busy = true;
        }
    }
    return 0;
}

struct leaf writeback_start(int directory)
{
    struct leaf leaf = LEAF_INIT;
    struct statfs fs;

    if (fstatfs(directory, &fs) == 0 && fs.f_type != TMPFS_MAGIC)
        (void)leaf_start(run_writeback, &directory, LEAF_DIES_WITH_PARENT, &leaf, NULL);
    return leaf;
}
