/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/packer.h"

#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/basic/error-packet.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/ipc.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "data/copy/helper.h"
#include "data/format/manifest.h"
#include "data/pack/write/pending-pack.h"
#include "data/pack/write/pipeline.h"

enum { INTERRUPT_CHECK_MSEC = 100 };

struct packer {
    struct pipeline_setup setup;
    struct leaf leaf;
    uint64_t sent_before; /* the counter of the transfer when the leaf started */
    /* What the last leaf has sent: the manifest, the table and the packs. NULL until it has. */
    struct object *objects;
    size_t object_count;
};

struct packer *packer_new(struct transfer *transfer, struct cache *cache,
                          const struct data_key *key)
{
    struct packer *packer = allocate(sizeof *packer);

    packer->setup = (struct pipeline_setup){.transfer = transfer, .cache = cache, .key = key};
    packer->leaf = LEAF_INIT;
    return packer;
}

void packer_set_compression(struct packer *packer, enum compression compression)
{
    packer->setup.compression = compression;
}

void packer_distrust_store(struct packer *packer)
{
    packer->setup.distrusts = true;
}

void packer_set_parent_search(struct packer *packer, parent_search *search, void *context)
{
    packer->setup.search = search;
    packer->setup.search_context = context;
}

static uint64_t count_sent(const struct packer *packer)
{
    return atomic_load(&transfer_counters(packer->setup.transfer)->sent);
}

static int start_leaf(struct packer *packer, int directory, struct error *error)
{
    struct pipeline_setup *setup = &packer->setup;

    leaf_abandon(&packer->leaf);
    free(STEAL_PTR(packer->objects));
    helper_memory_free(setup->skipped, sizeof *setup->skipped);
    setup->skipped = helper_memory(sizeof *setup->skipped);
    if (!setup->skipped)
        return error_set(error, "out-of-memory", ENOMEM, "No memory to send a snapshot");
    setup->directory = directory;
    packer->sent_before = count_sent(packer);
    return leaf_start(pipeline_run, setup, LEAF_DIES_WITH_PARENT, &packer->leaf, error);
}

static int start_for_files(struct packer *packer, int directory, uint64_t bytes,
                           struct error *error)
{
    const uint64_t usable = memory_usable();

    packer->setup.budget =
        packer_budget_divide(usable - MIN(usable, packer_least_memory(bytes)), false);
    return start_leaf(packer, directory, error);
}

int packer_follow(struct packer *packer, int directory, const struct packer_source *source,
                  struct shard_stream **ret_stream, struct error *error)
{
    struct pipeline_setup *setup = &packer->setup;
    int r;

    setup->idle = source->continues;
    setup->expected_bytes = source->bytes;
    setup->budget = packer_budget_divide(source->spare_memory, source->continues);
    setup->stream = shard_stream_new(&setup->budget.stream);
    if (!setup->stream)
        return error_set(error, "out-of-memory", ENOMEM, "No memory to send a snapshot");
    r = start_leaf(packer, directory, error);
    if (r < 0)
        return r;
    shard_stream_watch(setup->stream, packer->leaf.socket);
    *ret_stream = setup->stream;
    return 0;
}

void packer_raise_priority(struct packer *packer)
{
    if (packer->leaf.pid > 0 && !packer->objects)
        (void)ipc_send_at_once(packer->leaf.socket, &(char){PIPELINE_RAISE_PRIORITY}, 1, NULL, 0);
}

/* Returns 1 when the leaf has answered or ended, 0 after a while, or the error of an interruption.
 */
static int await_leaf(const struct packer *packer, struct error *error)
{
    struct pollfd waits[] = {{.fd = packer->leaf.socket, .events = POLLIN},
                             {.fd = interrupt_fd(), .events = POLLIN}};
    int r = interrupt_check(error);

    if (r < 0)
        return r;
    if (poll(waits, 2, INTERRUPT_CHECK_MSEC) == 0)
        (void)kill(packer->leaf.pid, SIGCONT); /* it may have been stopped by a signal */
    return waits[0].revents != 0;
}

static uint64_t count_finished(const struct packer *packer)
{
    return count_sent(packer) - packer->sent_before + atomic_load(packer->setup.skipped);
}

/* What was sent earlier would distort the rate, so it is no part of the progress. Repeated requests
 * count twice, so only the answer completes it. */
static int await_answer(const struct packer *packer, uint64_t bytes,
                        const struct progress *progress, uint64_t *ret_total, struct error *error)
{
    const uint64_t first = MIN(count_finished(packer), bytes), total = bytes - first;
    int r;

    while ((r = await_leaf(packer, error)) == 0) {
        uint64_t done = count_finished(packer) - first;

        if (total > 0)
            progress_update(progress, MIN(done, total - 1), total);
    }
    *ret_total = total;
    return r < 0 ? r : 0;
}

static int receive_objects(struct packer *packer, struct error *error)
{
    CLEANUP(close_fd) int fd = -1;
    CLEANUP(free_ptr) struct object *objects = NULL;
    struct error_packet answer;
    struct stat st;
    ssize_t n;
    int r;

    /* A leaf that has failed early leaves a command unread, which the socket reports first. */
    do
        n = ipc_receive(packer->leaf.socket, &answer, sizeof answer, &fd, 1, 0);
    while (n == -ECONNRESET);
    if (n <= 0)
        return error_set(error, "helper-died", ECHILD, "The packer has ended without a result");
    r = error_unpack(&answer, (size_t)n, error);
    if (r < 0)
        return r;
    if (fstat(fd, &st) == 0)
        objects = allocate((size_t)st.st_size);
    if (!objects || pread(fd, objects, (size_t)st.st_size, 0) != st.st_size)
        return error_set(error, "system", errno, "Can't read the list of packs");
    packer->object_count = (size_t)st.st_size / sizeof *objects;
    packer->objects = STEAL_PTR(objects);
    return 0;
}

int packer_explain(struct packer *packer, struct error *error)
{
    struct pollfd item = {.fd = packer->leaf.socket, .events = POLLIN};

    return !packer->objects && poll(&item, 1, 0) > 0 ? receive_objects(packer, error) : 0;
}

bool packer_can_repeat(const struct packer *packer)
{
    return !packer->setup.stream || shard_stream_bytes(packer->setup.stream) == 0;
}

static int send_snapshot(struct packer *packer, int directory, const struct manifest *manifest,
                         const char *text, const struct progress *progress, struct error *error)
{
    CLEANUP(upload_body_done) struct upload_body body = UPLOAD_BODY_INIT;
    const bool follows = packer->leaf.pid > 0 && !packer->objects;
    uint64_t total = 0;
    int r = follows ? 0 : start_for_files(packer, directory, manifest->bytes, error);

    if (r == 0)
        r = upload_body_from(text, strlen(text), &body, error);
    if (r < 0)
        return r;
    r = ipc_send(packer->leaf.socket, &(char){PIPELINE_FINISH}, 1, &body.fd, 1);
    /* If the leaf has ended, its answer says why. */
    if (r < 0 && r != -EPIPE && r != -ECONNRESET)
        return error_set(error, "system", r, "Can't pass the manifest to the packer");
    r = await_answer(packer, manifest->bytes, progress, &total, error);
    if (r == 0)
        r = receive_objects(packer, error);
    if (r == 0)
        progress_update(progress, total, total);
    return r;
}

int packer_finish(struct packer *packer, int directory, const struct manifest *manifest,
                  const char *text, const struct progress *progress,
                  struct snapshot_objects *ret_objects, struct error *error)
{
    int r = send_snapshot(packer, directory, manifest, text, progress, error);
    size_t packs;

    if (r < 0) {
        leaf_abandon(&packer->leaf);
        return r;
    }
    packs = packer->object_count - 2;
    *ret_objects = (struct snapshot_objects){.manifest = packer->objects[0],
                                             .chunks = packer->objects[1],
                                             .packs = allocate((packs + 1) * sizeof(struct object)),
                                             .pack_count = packs};
    memcpy(ret_objects->packs, packer->objects + 2, packs * sizeof(struct object));
    return 0;
}

void packer_await_cache(struct packer *packer)
{
    while (packer->objects && packer->leaf.pid > 0 && await_leaf(packer, NULL) == 0)
        ;
    leaf_abandon(&packer->leaf);
}

void packer_free(struct packer *packer)
{
    if (!packer)
        return;
    leaf_abandon(&packer->leaf); /* it may be waiting for a disk */
    shard_stream_free(packer->setup.stream);
    helper_memory_free(packer->setup.skipped, sizeof *packer->setup.skipped);
    free(packer->objects);
    free(packer);
}
