/* SPDX-License-Identifier: Apache-2.0 */
#include "data/bulk/writeback.h"

#include <fcntl.h>
#include <linux/magic.h>
#include <poll.h>
#include <signal.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "data/bulk/writer.h"
#include "data/format/manifest.h"

#ifndef SYS_cachestat
#define SYS_cachestat 451
#endif

enum {
    STEP = 8 << 20,
    QUEUED_MAXIMUM = 64 << 20, /* an interrupted checkpoint has to wait for these bytes */
    PAUSE_MSEC = 5,
    STARVED_MAXIMUM = 4,
    INTERRUPT_CHECK_MSEC = 100,
};

struct growing_shard {
    int fd;
    off_t size, submitted;
};

/* The message of the process while its owner waits. */
struct writeback_report {
    uint64_t written, total;
};

static bool open_growing_shard(int directory, size_t number, struct growing_shard *shard)
{
    CLEANUP(free_ptr) char *path = text_format(BULK_DIRECTORY "/%zu", number);

    *shard = (struct growing_shard){
        .fd = file_open_beneath(directory, path, O_RDONLY | O_NOCTTY | O_NONBLOCK, 0)};
    return shard->fd >= 0;
}

/* Returns how many bytes are on their way to the disk, or -1. Waiting for them with
 * sync_file_range(2) would consume an error of the disk, which fsync(2) has to report. */
static int64_t count_queued_bytes(const struct growing_shard *shards, size_t count)
{
    int64_t bytes = 0;

    for (size_t i = 0; i < count; i++) {
        off_t start =
            shards[i].submitted > QUEUED_MAXIMUM ? shards[i].submitted - QUEUED_MAXIMUM : 0;
        const uint64_t range[] = {(uint64_t)start, QUEUED_MAXIMUM};
        struct {
            uint64_t cached, dirty, writeback, evicted, recently_evicted;
        } pages;

        if (syscall(SYS_cachestat, shards[i].fd, range, &pages, 0) < 0)
            return -1;
        bytes += (int64_t)pages.writeback * sysconf(_SC_PAGESIZE);
    }
    return bytes;
}

static void measure_shard(struct growing_shard *shard)
{
    struct statx status;

    /* For fstat(2), NFS would write all data first. */
    if (statx(shard->fd, "", AT_EMPTY_PATH | AT_STATX_DONT_SYNC, STATX_SIZE, &status) == 0)
        shard->size = (off_t)status.stx_size;
}

static bool submit_next_step(struct growing_shard *shard)
{
    if (shard->size < shard->submitted + STEP)
        return false;
    (void)sync_file_range(shard->fd, shard->submitted, STEP, SYNC_FILE_RANGE_WRITE);
    shard->submitted += STEP;
    return true;
}

/* The socket becomes readable when all shards are complete. */
static int run_writeback(int socket, void *context)
{
    struct growing_shard shards[MANIFEST_SHARDS_MAXIMUM];
    int directory = *(const int *)context;
    size_t count = 0;

    /* Inherited descriptors would keep locks, pipes and device memory alive as long as this
     * process. */
    fd_close_others(0, (const int[]){socket, directory}, 2);
    for (unsigned starved = 0;;) {
        bool complete = fd_wait(socket, POLLIN, 0) != -ETIMEDOUT;
        struct writeback_report report = {0};
        int64_t queued;

        while (count < MANIFEST_SHARDS_MAXIMUM &&
               open_growing_shard(directory, count, &shards[count]))
            count++;
        queued = count_queued_bytes(shards, count);
        /* A disk that is faster than this process is left to the threads that call fsync(2). */
        starved = complete && queued == 0 ? starved + 1 : 0;
        if (queued < 0 || starved == STARVED_MAXIMUM)
            return 0;
        for (size_t i = 0; i < count; i++) {
            measure_shard(&shards[i]);
            while (queued < QUEUED_MAXIMUM && submit_next_step(&shards[i]))
                queued += STEP;
            report.written += (uint64_t)shards[i].submitted;
            report.total += (uint64_t)shards[i].size;
        }
        if (complete && queued < QUEUED_MAXIMUM)
            return 0;
        report.written -= report.written > (uint64_t)queued ? (uint64_t)queued : report.written;
        if (complete)
            (void)ipc_send_at_once(socket, &report, sizeof report, NULL, 0);
        clock_sleep_msec(PAUSE_MSEC);
    }
}

struct leaf writeback_start(int directory)
{
    struct leaf leaf = LEAF_INIT;
    struct statfs fs;

    /* A tmpfs has no disk to write to. A failure to start only costs time: sealing syncs all
     * files. */
    if (fstatfs(directory, &fs) == 0 && fs.f_type != TMPFS_MAGIC)
        (void)leaf_start(run_writeback, &directory, LEAF_DIES_WITH_PARENT, &leaf, NULL);
    return leaf;
}

int writeback_finish(struct leaf *leaf, const struct progress *progress, struct error *error)
{
    bool runs = leaf->pid > 0 && ipc_send(leaf->socket, "", 1, NULL, 0) == 0;
    struct writeback_report first = {0}, last = {0}, report;
    int r = 0;

    while (runs && r == 0) {
        ssize_t n =
            ipc_receive(leaf->socket, &report, sizeof report, NULL, 0, INTERRUPT_CHECK_MSEC);

        if (n == sizeof report && report.written >= last.written) {
            /* What was written during the copy would distort the rate. */
            first = first.total ? first : report;
            last = report;
            progress_update(progress, last.written - first.written, last.total - first.written);
        } else if (n == -EAGAIN) {
            (void)kill(leaf->pid, SIGCONT); /* it may have been stopped by a signal */
        }
        runs = n > 0 || n == -EAGAIN;
        r = interrupt_check(error);
    }
    if (r == 0 && last.total > 0)
        progress_update(progress, last.total - first.written, last.total - first.written);
    leaf_abandon(leaf);
    return r;
}
