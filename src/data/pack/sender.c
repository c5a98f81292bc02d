/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/sender.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>

#include "base/basic/error-packet.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "data/copy/engine.h"
#include "data/pack/assemble.h"
#include "data/pack/crew.h"
#include "data/pack/cutter.h"
#include "data/pack/shipping.h"

enum {
    /* The process waits for threads, a journal, a channel and its owner, by looking at them. */
    LOOK_MSEC = 4,
    STRETCHES_FOR_EACH_THREAD = 3,
    OPENING_BYTES = 64 << 10, /* opening a file takes about as long as cutting these */
};

enum sender_phase {
    PHASE_WAITING, /* until the snapshot is large enough for the tables of others, or complete */
    PHASE_CUTTING,
    PHASE_CONFIRMING, /* that the store has the shared packs */
    PHASE_ENCODING,
    PHASE_SENDING, /* the table is on its way */
};

struct cut_job {
    struct crew_job job; /* has to be first */
    struct stretch stretch;
    uint64_t cost;
    struct cut_job *later;
    bool finished;
    int result;
    struct error error;
};

struct sender {
    const struct sender_setup *setup;
    int socket;
    enum sender_phase phase;
    struct donor_list donors;
    struct cutter *cutter;
    size_t journal_position;
    unsigned threads;

    struct crew *cutting;
    struct cut_job *oldest, *newest; /* those that the plan has not got yet, in their order */
    uint64_t cost;                   /* of these */
    struct pack_plan plan;
    struct shipping *shipping;

    struct manifest *manifest; /* NULL before SENDER_FINISH */
    struct object manifest_object, table_object;
    struct assembly assembly;
};

static void cut_stretch(void *context, struct crew_job *base)
{
    const struct sender_setup *setup = context;
    struct cut_job *job = (struct cut_job *)base;
    CLEANUP(free_chunk_coder) struct chunk_coder *coder = chunk_coder_new(setup->key);

    job->result = stretch_cut(&job->stretch, setup->directory, coder, &job->error);
}

/* Reads a whole file of a known length. The caller frees `*data`, also after an error. */
static int read_known_file(int fd, uint64_t length, char **data)
{
    *data = malloc(length + 1);
    return *data ? file_read_at(fd, *data, length, 0) : -ENOMEM;
}

static int cut_the_rest(struct sender *sender, struct error *error)
{
    const struct manifest *manifest = sender->manifest;
    const struct manifest_file *file = manifest->bulk_index;
    uint64_t sizes[MANIFEST_SHARDS_MAXIMUM];
    struct extent_index index = {.shards = {.sizes = sizes,
                                            .count = manifest->shard_count,
                                            .model_sizes = manifest->model_sizes,
                                            .model_count = manifest->model_count}};
    CLEANUP(free_ptr) char *records = NULL;
    CLEANUP(close_fd) int fd = -1;
    int r;

    if (!file)
        return cutter_complete(sender->cutter, manifest, &index, error);
    for (size_t i = 0; i < manifest->shard_count; i++)
        sizes[i] = manifest->shards[i]->bytes;
    fd = file_open_beneath(sender->setup->directory, file->path, O_RDONLY | O_NONBLOCK, 0);
    r = fd < 0 ? fd : read_known_file(fd, file->bytes, &records);
    if (r < 0)
        return error_set(error, "snapshot-read", r, "Can't read '%s'", file->path);
    r = extent_index_parse(records, file->bytes, &index, error);
    return r < 0 ? r : cutter_complete(sender->cutter, manifest, &index, error);
}

static int accept_manifest(struct sender *sender, int fd, struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;
    struct stat st;
    int r = fstat(fd, &st) < 0 ? -errno : read_known_file(fd, (uint64_t)st.st_size, &text);

    if (r < 0)
        return error_set(error, "system", r, "Can't read the manifest");
    r = manifest_parse(text, (size_t)st.st_size, &sender->manifest, error);
    if (r == 0)
        r = cut_the_rest(sender, error);
    return r < 0 ? r
                 : shipping_send_layer(sender->shipping, LAYER_MANIFEST, text, (size_t)st.st_size,
                                       &sender->manifest_object, error);
}

static int follow_journal(struct sender *sender, struct error *error)
{
    const struct journal *journal = sender->manifest ? NULL : sender->setup->journal;
    const struct stored_extent *extent;
    int r = 0;

    while (r == 0 && journal && (extent = journal_at(journal, sender->journal_position))) {
        sender->journal_position++;
        r = cutter_follow(sender->cutter, extent, error);
    }
    return r;
}

static int obey_owner(struct sender *sender, int timeout_msec, struct error *error)
{
    CLEANUP(close_fd) int fd = -1;
    char order = 0;
    ssize_t n = ipc_receive(sender->socket, &order, sizeof order, &fd, 1, timeout_msec);
    int r;

    if (n == -EAGAIN)
        return 0;
    if (n <= 0)
        return error_set(error, "system", ECANCELED, "The upload was given up");
    crew_hurry(sender->cutting);
    shipping_hurry(sender->shipping);
    if (order != SENDER_FINISH)
        return 0;
    /* Only the whole journal shows whether a shard was written twice. */
    r = follow_journal(sender, error);
    return r < 0 ? r : accept_manifest(sender, fd, error);
}

static void remove_oldest_job(struct sender *sender)
{
    struct cut_job *job = sender->oldest;

    sender->oldest = job->later;
    sender->cost -= job->cost;
    free(job->stretch.chunks);
    error_done(&job->error);
    free(job);
}

/* The plan gets the stretches in their order, so it does not depend on which thread is faster. */
static int plan_finished_stretches(struct sender *sender, struct error *error)
{
    for (struct crew_job *job; (job = crew_take(sender->cutting));)
        ((struct cut_job *)job)->finished = true;
    while (sender->oldest && sender->oldest->finished) {
        struct cut_job *job = sender->oldest;
        const uint64_t unpacked = sender->plan.unpacked;
        int r = job->result < 0 ? job->result : plan_add(&sender->plan, &job->stretch, &job->error);

        if (r < 0) {
            error_move(error, &job->error);
            return r;
        }
        atomic_fetch_add(sender->setup->skipped, sender->plan.unpacked - unpacked);
        job->finished = r == 0;
        if (job->finished)
            remove_oldest_job(sender);
        else
            crew_add(sender->cutting, &job->job);
    }
    return 0;
}

/* Cutting waits for the drafts, which read the same bytes again: these should still be in the page
 * cache then. The size of a pack also depends on how much is known to be left. */
static void start_cutting(struct sender *sender)
{
    const uint64_t most = (uint64_t)sender->threads * STRETCHES_FOR_EACH_THREAD * STRETCH_BYTES;
    struct stretch stretch;

    while (sender->cost < most && !plan_next_draft(&sender->plan) &&
           cutter_next(sender->cutter, &stretch)) {
        struct cut_job *job = allocate(sizeof *job);

        job->stretch = stretch;
        job->stretch.grain = plan_grain(&sender->plan);
        job->cost = stretch.to - stretch.from + OPENING_BYTES;
        sender->cost += job->cost;
        *(sender->oldest ? &sender->newest->later : &sender->oldest) = job;
        sender->newest = job;
        crew_add(sender->cutting, &job->job);
    }
}

/* Each of the next functions returns 1 when its phase is over. */

static int load_donors(struct sender *sender, struct error *error)
{
    const uint64_t known = cutter_count_waiting(sender->cutter);
    int r;

    if (!sender->manifest && known < donors_worthwhile_bytes(&sender->donors))
        return 0;
    donors_limit(&sender->donors, known);
    r = donors_load(&sender->donors, sender->setup->transfer, sender->setup->key,
                    &sender->plan.inventory, error);
    return r < 0 ? r : 1;
}

static int cut_and_plan(struct sender *sender, struct error *error)
{
    int r = plan_finished_stretches(sender, error);

    if (r == 0)
        r = shipping_advance(sender->shipping, error);
    if (r < 0)
        return r;
    start_cutting(sender);
    if (sender->oldest || !cutter_is_exhausted(sender->cutter))
        return 0;
    r = plan_finish(&sender->plan, error);
    if (r == 0)
        r = shipping_confirm_shared(sender->shipping, error);
    return r < 0 ? r : 1;
}

static int replace_missing(struct sender *sender, struct error *error)
{
    int r;

    if (shipping_load(sender->shipping).confirming > 0)
        return 0;
    r = plan_replace_dropped(&sender->plan, error);
    return r < 0 ? r : 1;
}

/* The table does not wait until the packs have arrived: nothing refers to it yet. */
static int send_table(struct sender *sender, struct error *error)
{
    struct assembly *assembly = &sender->assembly;
    int r;

    if (plan_next_draft(&sender->plan) || shipping_load(sender->shipping).encoding > 0)
        return 0;
    r = assembly_make(sender->manifest, &sender->plan, assembly, error);
    if (r == 0)
        r = shipping_send_layer(sender->shipping, LAYER_CHUNKS, assembly->table,
                                assembly->table_bytes, &sender->table_object, error);
    free(STEAL_PTR(assembly->table));
    return r < 0 ? r : 1;
}

static int advance_phases(struct sender *sender, struct error *error)
{
    static int (*const steps[])(struct sender *,
                                struct error *) = {[PHASE_WAITING] = load_donors,
                                                   [PHASE_CUTTING] = cut_and_plan,
                                                   [PHASE_CONFIRMING] = replace_missing,
                                                   [PHASE_ENCODING] = send_table};
    int r = 1;

    while (r > 0 && sender->phase < PHASE_SENDING) {
        r = steps[sender->phase](sender, error);
        if (r > 0)
            sender->phase++;
    }
    return r < 0 ? r : shipping_advance(sender->shipping, error);
}

static int send_everything(struct sender *sender, struct error *error)
{
    int r = 0;

    while (r == 0) {
        const bool requests = shipping_load(sender->shipping).requests > 0;

        if (sender->phase == PHASE_SENDING && !requests)
            break;
        r = obey_owner(sender, requests ? 0 : LOOK_MSEC, error);
        if (r == 0)
            r = follow_journal(sender, error);
        if (r == 0)
            r = advance_phases(sender, error);
        if (r == 0)
            r = shipping_take_answers(sender->shipping, LOOK_MSEC, error);
    }
    return r;
}

static int list_objects(const struct sender *sender, struct draft_body *ret_list,
                        struct error *error)
{
    const struct assembly *assembly = &sender->assembly;
    const size_t bytes = (assembly->pack_count + 2) * sizeof(struct object);
    CLEANUP(free_ptr) struct object *objects = allocate(bytes);

    objects[0] = sender->manifest_object;
    objects[1] = sender->table_object;
    memcpy(objects + 2, assembly->packs, assembly->pack_count * sizeof *objects);
    return draft_body_from(objects, bytes, ret_list, error);
}

static int start_sender(struct sender *sender, struct sender_setup *setup, struct error *error)
{
    int r = setup->search ? setup->search(setup->search_context, &sender->donors, error) : 0;

    donors_limit(&sender->donors, UINT64_MAX);
    if (r == 0)
        r = crew_start(sender->threads, setup->idle, cut_stretch, setup, &sender->cutting, error);
    return r < 0 ? r
                 : shipping_start(setup, &sender->plan, sender->threads, &sender->shipping, error);
}

static void sender_done(struct sender *sender)
{
    shipping_free(sender->shipping);
    crew_free(sender->cutting);
    while (sender->oldest)
        remove_oldest_job(sender);
    plan_done(&sender->plan);
    assembly_done(&sender->assembly);
    donor_list_done(&sender->donors);
    manifest_free(sender->manifest);
    cutter_free(sender->cutter);
}

int sender_run(int socket, void *context)
{
    struct sender_setup *setup = context;
    CLEANUP(sender_done)
    struct sender sender = {
        .setup = setup, .socket = socket, .cutter = cutter_new(), .threads = copy_threads(0)};
    CLEANUP(draft_body_done) struct draft_body list = DRAFT_BODY_INIT;
    CLEANUP(error_done) struct error error = ERROR_INIT;
    struct error_packet answer;
    int r;

    /* Inherited descriptors would keep locks, pipes and device memory alive as long as this
     * process. */
    fd_close_others(STDERR_FILENO + 1,
                    (const int[]){socket, setup->directory, transfer_fd(setup->transfer)}, 3);
    (void)prctl(PR_SET_NAME, "stasis-packer");
    r = start_sender(&sender, setup, &error);
    if (r == 0)
        r = send_everything(&sender, &error);
    if (r == 0)
        r = list_objects(&sender, &list, &error);
    error_pack(r, &error, &answer);
    if (ipc_send(socket, &answer, error_packet_length(&answer), &list.fd, r == 0) == 0 && r == 0)
        shipping_await_cache(sender.shipping, socket, LOOK_MSEC);
    return 0;
}
