/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/budget.h"

#include <sys/param.h>

#include "data/copy/engine.h"
#include "data/pack/write/plan.h"
#include "data/pack/write/spool.h"

enum {
    /* The shares of the spare memory. They leave an eighth of it to nobody. */
    STREAM_SHARE = 2,
    SPOOL_SHARE = 4,
    THREADS_SHARE = 16,
    PARENTS_SHARE = 16,

    THREAD_BYTES = 8 << 20,                    /* a chunker, and an encoder with its queue */
    STREAM_LEAD_BYTES = 2 * INPUT_RANGE_BYTES, /* more than the packer needs for a range */
    /* So much of the stream is kept for the leads and for the ranges at work. */
    LEADS_SHARE = 4,
    LEADS_BYTES_MAXIMUM = 1 << 30,

    TRANSFER_BYTES = 8 << 20, /* its connections, and the least for the tables of parents */
    /* A chunk takes about 256 bytes, in the index and in the forms of the table. */
    INDEX_SHARE = 160,
    INDEX_BYTES_MAXIMUM = 512 << 20,
};

uint64_t packer_least_memory(uint64_t bytes)
{
    return THREAD_BYTES + TRANSFER_BYTES + SPOOL_FILES_SCARCE * plan_pack_bytes(bytes) +
           MIN(bytes / INDEX_SHARE, INDEX_BYTES_MAXIMUM);
}

struct packer_budget packer_budget_divide(uint64_t spare, bool continues)
{
    const uint64_t stream = spare / STREAM_SHARE;
    const uint64_t leads = MIN(stream / LEADS_SHARE, LEADS_BYTES_MAXIMUM);

    return (struct packer_budget){
        .stream = {.lead = STREAM_LEAD_BYTES,
                   .memory = continues ? stream - leads : 0,
                   .maximum = stream,
                   .spills = continues},
        .left_free = spare - stream,
        .spool = spare / SPOOL_SHARE,
        .parents = spare / PARENTS_SHARE,
        .threads = (unsigned)MIN(copy_threads(0), 1 + spare / THREADS_SHARE / THREAD_BYTES)};
}
