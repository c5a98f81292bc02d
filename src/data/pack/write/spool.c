/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/spool.h"

#include <errno.h>
#include <sys/mman.h>
#include <sys/param.h>

#include "base/basic/cleanup.h"

enum {
    FILES_OF_THREAD = 16,
    FILES_MINIMUM = 40, /* a store is slow on each connection */
};

struct spool spool_for_threads(unsigned threads, uint64_t memory)
{
    return (struct spool){
        .wanted = MIN(MAX(threads * FILES_OF_THREAD, FILES_MINIMUM), SPOOL_FILES_MAXIMUM),
        .memory = memory,
        .largest = 1};
}

unsigned spool_capacity(const struct spool *spool)
{
    return (unsigned)MIN(spool->wanted, MAX(spool->memory / spool->largest, SPOOL_FILES_SCARCE));
}

int spool_take(struct spool *spool, uint64_t bytes, int *ret_fd, struct error *error)
{
    int fd;

    spool->largest = MAX(spool->largest, bytes);
    for (; spool->unused_count > 0 && spool->count > spool_capacity(spool); spool->count--)
        close_fd(&spool->unused[--spool->unused_count]);
    if (spool->unused_count > 0) {
        *ret_fd = spool->unused[--spool->unused_count];
        return 1;
    }
    if (spool->count >= spool_capacity(spool))
        return 0;
    fd = memfd_create("stasis-pack", MFD_CLOEXEC);
    if (fd < 0)
        return error_set(error, "system", errno, "Can't create a file for a pack");
    spool->count++;
    *ret_fd = fd;
    return 1;
}

void spool_return(struct spool *spool, int *fd)
{
    if (*fd >= 0)
        spool->unused[spool->unused_count++] = steal_fd(fd);
}

void spool_done(struct spool *spool)
{
    while (spool->unused_count > 0)
        close_fd(&spool->unused[--spool->unused_count]);
}
