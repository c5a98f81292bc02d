/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/pipeline.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/stat.h>

#include "base/basic/clock.h"
#include "base/basic/error-packet.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "data/copy/thread-pool.h"
#include "data/pack/write/range-queue.h"
#include "data/pack/write/uploader.h"

enum {
    /* The writers of a stream wake nobody. The second is for a packer that has work to do. */
    STREAM_POLL_MSEC = 4,
    BUSY_POLL_MSEC = 50,
    MEMORY_POLL_USEC = 100000,
    RANGES_PER_THREAD = 3,
    OPENING_BYTES = 64 << 10, /* opening a file takes about as long as cutting these */
};

enum pipeline_phase {
    PHASE_WAITING, /* until the snapshot is worth the tables of its parents, or complete */
    PHASE_CHUNKING,
    PHASE_CONFIRMING, /* that the store has the shared packs */
    PHASE_ENCODING,
    PHASE_UPLOADING, /* the table is on its way */
};

struct chunk_job {
    struct pool_job job; /* has to be first */
    struct input_range range;
    uint64_t cost;
    struct chunk_job *later;
    bool finished;
    int result;
    struct error error;
};

struct pipeline {
    struct pipeline_setup *setup; /* this process's own copy */
    int socket;
    int event; /* of all thread pools */
    enum pipeline_phase phase;
    struct parent_list parents;
    struct range_queue *queue;
    uint64_t memory_usec; /* when the free memory is looked at again */
    unsigned threads;

    struct thread_pool *chunkers;
    struct chunk_job *oldest, *newest; /* those that the plan has not got yet, in their order */
    uint64_t cost;                     /* of these */
    struct pack_plan plan;
    struct uploader *uploader;

    struct manifest *manifest; /* NULL before PIPELINE_FINISH */
    struct object manifest_object, table_object;
    struct pack_layout layout;
};

static void run_chunk_job(void *context, struct pool_job *base)
{
    const struct pipeline_setup *setup = context;
    struct chunk_job *job = (struct chunk_job *)base;
    CLEANUP(free_chunk_coder) struct chunk_coder *coder = chunk_coder_new(setup->key);

    job->result = chunker_cut_range(&job->range, setup->directory, coder, &job->error);
    /* A source that runs again may need the memory, and the main thread has no time to free it. */
    if (setup->stream && job->range.left != UINT64_MAX)
        shard_stream_trim(setup->stream);
}

static int accept_manifest(struct pipeline *pipeline, int fd, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;
    struct stat st;
    int r = fstat(fd, &st) < 0 ? -errno : 0;

    if (r == 0) {
        text = malloc((size_t)st.st_size + 1);
        r = text ? file_read_at(fd, text, (size_t)st.st_size, 0) : -ENOMEM;
    }
    if (r < 0)
        return error_set(error, "system", r, "Can't read the manifest");
    r = manifest_parse(text, (size_t)st.st_size, &pipeline->manifest, error);
    if (r == 0)
        r = range_queue_complete(pipeline->queue, pipeline->manifest, error);
    return r < 0 ? r
                 : uploader_put_layer(pipeline->uploader, LAYER_MANIFEST, text, (size_t)st.st_size,
                                      &pipeline->manifest_object, error);
}

static bool is_following(const struct pipeline *pipeline)
{
    return pipeline->setup->stream && !pipeline->manifest;
}

static bool has_stopped_writers(const struct pipeline *pipeline)
{
    return is_following(pipeline) && *shard_stream_waits(pipeline->setup->stream) > 0;
}

static void end_idleness(struct pipeline *pipeline)
{
    if (!pipeline->setup->idle)
        return;
    pipeline->setup->idle = false;
    thread_pool_raise_priority(pipeline->chunkers);
    uploader_raise_priority(pipeline->uploader);
}

/* The source, the driver and other checkpoints take memory meanwhile. */
static void follow_free_memory(struct pipeline *pipeline)
{
    const struct pipeline_setup *setup = pipeline->setup;
    uint64_t usable;

    if (setup->budget.stream.memory == 0 || clock_now_usec() < pipeline->memory_usec)
        return;
    usable = memory_usable();
    shard_stream_limit_growth(setup->stream, usable - MIN(usable, setup->budget.left_free));
    pipeline->memory_usec = clock_now_usec() + MEMORY_POLL_USEC;
}

static int follow_stream(struct pipeline *pipeline, struct error *error)
{
    if (!is_following(pipeline))
        return 0;
    if (has_stopped_writers(pipeline)) /* the source is now frozen until this has done its work */
        end_idleness(pipeline);
    follow_free_memory(pipeline);
    return range_queue_follow(pipeline->queue, pipeline->setup->stream, error);
}

static int receive_command(struct pipeline *pipeline, struct error *error)
{
    CLEANUP(close_fd) int fd = -1;
    char command = 0;
    ssize_t n = ipc_receive(pipeline->socket, &command, sizeof command, &fd, 1, 0);
    int r;

    if (n == -EAGAIN)
        return 0;
    if (n <= 0)
        return error_set(error, "system", ECANCELED, "The upload was given up");
    end_idleness(pipeline);
    if (command != PIPELINE_FINISH)
        return 0;
    r = follow_stream(pipeline, error);
    if (r == 0)
        r = accept_manifest(pipeline, fd, error);
    return r < 0 ? r : fault_point("packer-finish", error);
}

static void remove_oldest_job(struct pipeline *pipeline)
{
    struct chunk_job *job = pipeline->oldest;

    pipeline->oldest = job->later;
    pipeline->cost -= job->cost;
    free(job->range.chunks);
    error_done(&job->error);
    free(job);
}

/* The plan gets the ranges in their order, so it does not depend on which thread is faster. */
static int plan_chunked_ranges(struct pipeline *pipeline, struct error *error)
{
    for (struct pool_job *job; (job = thread_pool_take(pipeline->chunkers));)
        ((struct chunk_job *)job)->finished = true;
    while (pipeline->oldest && pipeline->oldest->finished) {
        struct chunk_job *job = pipeline->oldest;
        const uint64_t unpacked = pipeline->plan.unpacked;
        int r = job->result < 0 ? job->result : plan_add(&pipeline->plan, &job->range, &job->error);

        if (r < 0) {
            error_move(error, &job->error);
            return r;
        }
        atomic_fetch_add(pipeline->setup->skipped, pipeline->plan.unpacked - unpacked);
        job->finished = r == 0;
        if (job->finished)
            remove_oldest_job(pipeline);
        else
            thread_pool_add(pipeline->chunkers, &job->job);
    }
    return 0;
}

/* Chunking waits for the encoders, which read the same bytes again: these stay in memory until
 * then. The size of a pack also depends on how much is known to be left. */
static void start_chunking(struct pipeline *pipeline)
{
    const uint64_t most = (uint64_t)pipeline->threads * RANGES_PER_THREAD * INPUT_RANGE_BYTES;
    struct input_range range;

    while (pipeline->cost < most && !plan_next_pack(&pipeline->plan) &&
           range_queue_next(pipeline->queue, &range)) {
        struct chunk_job *job = allocate(sizeof *job);

        job->range = range;
        job->range.chunk_size = plan_chunk_size(&pipeline->plan);
        job->cost = range.to - range.from + OPENING_BYTES;
        pipeline->cost += job->cost;
        *(pipeline->oldest ? &pipeline->newest->later : &pipeline->oldest) = job;
        pipeline->newest = job;
        thread_pool_add(pipeline->chunkers, &job->job);
    }
}

/* Each of the next functions returns 1 when its phase is over. */

static int load_parents(struct pipeline *pipeline, struct error *error)
{
    uint64_t known = range_queue_bytes(pipeline->queue);
    int r;

    if (has_stopped_writers(pipeline))
        known = MAX(known, pipeline->setup->expected_bytes);
    else if (!pipeline->manifest && known < parents_break_even_bytes(&pipeline->parents))
        return 0;
    parents_limit(&pipeline->parents, known);
    r = parents_load(&pipeline->parents, pipeline->setup->transfer, pipeline->setup->key,
                     &pipeline->plan.index, error);
    return r < 0 ? r : 1;
}

static int chunk_and_plan(struct pipeline *pipeline, struct error *error)
{
    int waits, r = plan_chunked_ranges(pipeline, error);

    if (r < 0)
        return r;
    waits = plan_settle(&pipeline->plan, error);
    r = waits < 0 ? waits : uploader_advance(pipeline->uploader, error);
    if (r < 0)
        return r;
    if (!waits)
        start_chunking(pipeline);
    return !pipeline->oldest && range_queue_is_exhausted(pipeline->queue);
}

static int settle_last_chunks(struct pipeline *pipeline, struct error *error)
{
    int r;

    if (uploader_load(pipeline->uploader).confirming > 0)
        return 0;
    r = plan_finish(&pipeline->plan, error);
    uploader_expect_end(pipeline->uploader);
    return r < 0 ? r : 1;
}

/* The table does not wait until the packs have arrived: nothing refers to it yet. */
static int upload_table(struct pipeline *pipeline, struct error *error)
{
    struct pack_layout *layout = &pipeline->layout;
    int r;

    if (plan_next_pack(&pipeline->plan) || uploader_load(pipeline->uploader).unnamed > 0)
        return 0;
    r = plan_make_table(pipeline->manifest, &pipeline->plan, layout, error);
    if (r == 0)
        r = uploader_put_layer(pipeline->uploader, LAYER_CHUNKS, layout->table, layout->table_bytes,
                               &pipeline->table_object, error);
    free(STEAL_PTR(layout->table));
    return r < 0 ? r : 1;
}

static int advance_phases(struct pipeline *pipeline, struct error *error)
{
    static int (*const steps[])(struct pipeline *,
                                struct error *) = {[PHASE_WAITING] = load_parents,
                                                   [PHASE_CHUNKING] = chunk_and_plan,
                                                   [PHASE_CONFIRMING] = settle_last_chunks,
                                                   [PHASE_ENCODING] = upload_table};
    int r = 1;

    while (r > 0 && pipeline->phase < PHASE_UPLOADING) {
        r = steps[pipeline->phase](pipeline, error);
        if (r > 0)
            pipeline->phase++;
    }
    plan_release(&pipeline->plan);
    return r < 0 ? r : uploader_advance(pipeline->uploader, error);
}

static int choose_wait_msec(const struct pipeline *pipeline)
{
    const unsigned jobs =
        thread_pool_load(pipeline->chunkers) + uploader_load(pipeline->uploader).working;

    if (!is_following(pipeline))
        return -1;
    return jobs >= pipeline->threads || plan_next_pack(&pipeline->plan) ? BUSY_POLL_MSEC
                                                                        : STREAM_POLL_MSEC;
}

/* The phases come after the uploader, so that they have seen all that happened before the wait. */
static int run_phases(struct pipeline *pipeline, struct error *error)
{
    for (;;) {
        int r = receive_command(pipeline, error);

        if (r == 0)
            r = follow_stream(pipeline, error);
        if (r == 0)
            r = uploader_advance(pipeline->uploader, error);
        if (r == 0)
            r = advance_phases(pipeline, error);
        /* The last request may have been that of a thread, and then nothing would end the wait. */
        if (r < 0 ||
            (pipeline->phase == PHASE_UPLOADING && uploader_load(pipeline->uploader).requests == 0))
            return r;
        r = uploader_wait(pipeline->uploader, pipeline->socket, choose_wait_msec(pipeline), error);
        if (r < 0)
            return r;
    }
}

static int list_objects(const struct pipeline *pipeline, struct upload_body *ret_list,
                        struct error *error)
{
    const struct pack_layout *layout = &pipeline->layout;
    const size_t bytes = (layout->pack_count + 2) * sizeof(struct object);
    CLEANUP(free_ptr) struct object *objects = allocate(bytes);

    objects[0] = pipeline->manifest_object;
    objects[1] = pipeline->table_object;
    memcpy(objects + 2, layout->packs, layout->pack_count * sizeof *objects);
    return upload_body_from(objects, bytes, ret_list, error);
}

static int start_pipeline(struct pipeline *pipeline, struct pipeline_setup *setup,
                          struct error *error)
{
    int r = setup->search ? setup->search(setup->search_context, &pipeline->parents, error) : 0;

    if (r < 0)
        return r;
    /* In memory, a table takes as many times its size as the snapshot must have for it. */
    parents_limit(&pipeline->parents, setup->budget.parents);
    pipeline->event = eventfd(0, EFD_CLOEXEC | EFD_NONBLOCK);
    if (pipeline->event < 0)
        return error_set(error, "system", errno, "Can't create an eventfd");
    r = thread_pool_start(pipeline->threads, setup->idle, pipeline->event, run_chunk_job, setup,
                          &pipeline->chunkers, error);
    return r < 0 ? r
                 : uploader_start(setup, &pipeline->plan, pipeline->event, &pipeline->uploader,
                                  error);
}

static void pipeline_done(struct pipeline *pipeline)
{
    uploader_free(pipeline->uploader);
    thread_pool_free(pipeline->chunkers);
    close_fd(&pipeline->event);
    while (pipeline->oldest)
        remove_oldest_job(pipeline);
    plan_done(&pipeline->plan);
    pack_layout_done(&pipeline->layout);
    parent_list_done(&pipeline->parents);
    manifest_free(pipeline->manifest);
    range_queue_free(pipeline->queue);
}

int pipeline_run(int socket, void *context)
{
    struct pipeline_setup *setup = context;
    CLEANUP(pipeline_done)
    struct pipeline pipeline = {.setup = setup,
                                .socket = socket,
                                .event = -1,
                                .queue = range_queue_new(),
                                .threads = setup->budget.threads};
    CLEANUP(upload_body_done) struct upload_body list = UPLOAD_BODY_INIT;
    CLEANUP(error_done) struct error error = ERROR_INIT;
    struct error_packet answer;
    int r;

    /* Inherited descriptors would keep locks, pipes and device memory alive as long as this
     * process. */
    fd_close_others(STDERR_FILENO + 1,
                    (const int[]){socket, setup->directory, transfer_fd(setup->transfer)}, 3);
    (void)prctl(PR_SET_NAME, "stasis-packer");
    /* If memory runs out all the same, that has to cost the snapshot and not the source. */
    leaf_offer_to_oom_killer();
    r = start_pipeline(&pipeline, setup, &error);
    if (r == 0)
        r = fault_point("packer-begin", &error);
    if (r == 0)
        r = run_phases(&pipeline, &error);
    if (r == 0)
        r = list_objects(&pipeline, &list, &error);
    error_pack(r, &error, &answer);
    if (ipc_send(socket, &answer, error_packet_length(&answer), &list.fd, r == 0) == 0 && r == 0)
        uploader_await_cache(pipeline.uploader, socket);
    return 0;
}
