/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/save.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/error-packet.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/bulk/sink.h"
#include "data/copy/helper.h"
#include "data/pack/write/stream.h"
#include "host/gpu/memory/buffer.h"
#include "host/gpu/memory/gpu.h"
#include "host/gpu/memory/objects.h"
#include "host/gpu/memory/pieces.h"
#include "host/gpu/memory/shared-objects.h"
#include "host/gpu/memory/zeros.h"

enum {
    PIECE = ZEROS_PIECE,
    GPU_STEP = 256 << 20, /* bytes of a GPU before the next one in the list */
    /* Pieces that each thread copies at the same time. Four were a sixth slower on an H200. */
    PENDING = 2,
    THREADS_MAXIMUM = 16,
    PROCESSORS_LEFT = 1, /* for CRIU, which has one thread */
};

/* A process whose memory is copied. */
struct saved_process {
    pid_t inner;
    struct device_objects objects;
    size_t first; /* index of its first object in the list of the leaf */
};

/* Memory of a source that is mapped into the leaf. */
struct imported_memory {
    stasis_cu_handle handle;
    stasis_cu_pointer pointer;
    uint64_t size;
};

/* The first failures after which the leaf has continued. A packet of zeros means success. */
struct worker_problems {
    struct error_packet gpu;   /* one of several GPUs has refused a context */
    struct error_packet zeros; /* the search for zeros */
};

struct device_save {
    unsigned threads;
    struct bulk_sink *sink;
    struct stasis_cu_uuid gpu_uuids[VAULT_GPUS];
    size_t gpu_count;
    const uint64_t *buffer_sizes; /* for each of them, valid in the leaf only; NULL: none */
    uint64_t room;
    int near, far; /* sockets: vaults go to the leaf */
    struct helper *helper;
    struct saved_process processes[DEVICE_SAVE_PROCESSES];
    size_t count;
    struct shared_objects *shared_objects; /* memory that this process shares with the leaf */
    struct worker_problems *problems;      /* likewise */

    /* The members from here on are used in the leaf only. */
    struct gpus gpus;
    struct device_piece *objects;
    struct device_pieces pieces; /* `objects`, as the source of the copy */
    uint64_t *sizes;
    size_t object_count;
    struct zeros_finder finders[VAULT_GPUS];
    struct device_buffer buffer;
    struct imported_memory *imported;
    size_t imported_count;
};

/* --- the leaf --- */

static void record_problem(struct error_packet *packet, int result, struct error *error)
{
    if (result < 0 && packet->result == 0)
        error_pack(result, error, packet);
    error_done(error);
}

static void open_finders(struct device_save *save)
{
    for (size_t i = 0; i < save->gpus.count; i++) {
        struct error own = ERROR_INIT;

        if (!save->finders[i].gpus)
            record_problem(&save->problems->zeros,
                           zeros_open(&save->gpus, i, &save->finders[i], &own), &own);
    }
}

/* Maps an object, to copy it. */
static int map_object(struct device_save *save, const struct device_objects *objects,
                      uint32_t index, int fd, struct device_piece *piece, struct error *error)
{
    const struct vault_object *object = &objects->list[index];
    int gpu = gpus_require(&save->gpus, &objects->header.gpus[object->gpu], error);
    stasis_cu_handle handle;
    stasis_cu_result result;
    int r;

    if (gpu < 0)
        return gpu;
    piece->gpu = (size_t)gpu;
    result = save->gpus.functions.mem_import(&handle, (void *)(intptr_t)fd,
                                             STASIS_CU_MEM_HANDLE_TYPE_POSIX_FD);
    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(&save->gpus, "cuMemImportFromShareableHandle", result, error);
    r = gpus_map(&save->gpus, piece->gpu, handle, object->size, &piece->pointer, error);
    if (r == 0)
        save->imported[save->imported_count++] =
            (struct imported_memory){handle, piece->pointer, object->size};
    return r;
}

/* Lets the owner return the memory to the sources. */
static void release_sources(void *context)
{
    const struct device_save *save = context;

    (void)ipc_send(save->far, "", 1, NULL, 0);
    /* While the buffer is written, this process must not keep memory that a source frees. */
    for (size_t i = 0; save->buffer_sizes && i < save->imported_count; i++) {
        (void)save->gpus.functions.mem_unmap(save->imported[i].pointer, save->imported[i].size);
        (void)save->gpus.functions.mem_release(save->imported[i].handle);
    }
}

/* Receives an object of the last process. One that others may have, too, is mapped later: only one
 * of them knows for sure on which GPU it is. */
static int receive_object(void *context, const struct device_objects *objects, uint32_t index,
                          int *fd, struct error *error)
{
    const struct vault_object *object = &objects->list[index];
    struct device_save *save = context;
    struct device_piece *piece = &save->objects[save->object_count];
    uint32_t process = (uint32_t)save->count - 1;

    *piece = (struct device_piece){.owner = save->processes[process].inner,
                                   .start = objects->bytes - object->size};
    save->sizes[save->object_count++] = object->size;
    if (!(object->flags & VAULT_SHARED))
        return map_object(save, objects, index, *fd, piece, error);
    return shared_objects_add(save->shared_objects, process, index, object, steal_fd(fd)) == 0
               ? 0
               : error_set(error, "gpu-memory-pieces", E2BIG,
                           "The processes share more than %d pieces of GPU memory",
                           SHARED_OBJECTS_MAXIMUM);
}

/* Maps memory that several processes share for one of them, and copies nothing for the others. */
static int map_shared_objects(struct device_save *save, struct error *error)
{
    struct shared_objects *shared = save->shared_objects;
    int r = 0;

    shared_objects_find(shared);
    for (uint32_t i = 0; r == 0 && i < shared->count; i++) {
        const struct shared_object *entry = &shared->list[i];
        const struct saved_process *process = &save->processes[entry->process];
        size_t piece = process->first + entry->object;

        if (shared_objects_original(shared, entry->process, entry->object))
            save->sizes[piece] = 0;
        else if (entry->described.sharing & VAULT_SIZE_UNKNOWN)
            r = error_set(error, "gpu-memory-unmapped", 0,
                          "Process %d has imported GPU memory, and not mapped it yet",
                          (int)process->inner);
        else
            r = map_object(save, &process->objects, entry->object, entry->fd, &save->objects[piece],
                           error);
    }
    shared_objects_close(shared);
    return r;
}

/* Adds the parts of all objects of a GPU that begin in one step of its memory. Returns whether the
 * GPU has more. */
static bool add_step(const struct device_save *save, size_t gpu, uint64_t step,
                     struct device_piece *pieces, uint64_t *sizes, size_t *count)
{
    uint64_t position = 0, begin = step * GPU_STEP, end = begin + GPU_STEP;

    for (size_t i = 0; i < save->object_count && position < end; i++) {
        const struct device_piece *object = &save->objects[i];
        uint64_t size = object->gpu == gpu ? save->sizes[i] : 0;
        uint64_t from = position < begin ? begin - position : 0;
        uint64_t to = position + size > end ? end - position : size;

        if (from < to) {
            pieces[*count] = *object;
            pieces[*count].start += from;
            pieces[*count].pointer += from;
            sizes[(*count)++] = to - from;
        }
        position += size;
    }
    return position >= end;
}

/* The threads copy objects in the order of the list. So the memory of all GPUs is mixed in steps,
 * or the threads would be busy with one GPU after the other, and only one bus be used. */
static void mix_gpus(struct device_save *save)
{
    struct device_piece *pieces;
    uint64_t *sizes, total = 0;
    size_t count = 0;
    bool more = save->gpus.count > 1;

    if (!more)
        return;
    for (size_t i = 0; i < save->object_count; i++)
        total += save->sizes[i];
    /* Each boundary between two steps splits at most one object. */
    count = save->object_count + total / GPU_STEP + save->gpus.count;
    pieces = allocate(count * sizeof *pieces);
    sizes = allocate(count * sizeof *sizes);
    count = 0;
    for (uint64_t step = 0; more; step++) {
        more = false;
        for (size_t gpu = 0; gpu < save->gpus.count; gpu++)
            more = add_step(save, gpu, step, pieces, sizes, &count) || more;
    }
    free(save->objects);
    free(save->sizes);
    save->objects = pieces;
    save->sizes = sizes;
    save->object_count = count;
}

/* Finds pieces that are all zero. They are neither copied nor stored. An object that can't be
 * searched is copied as a whole, and the sink omits its zeros. */
static int find_zeros(struct device_save *save, struct error *error)
{
    struct error own = ERROR_INIT;
    struct pinned pinned;
    uint32_t *marks;
    size_t pieces = 0;
    int r;

    for (size_t i = 0; i < save->object_count; i++)
        pieces += save->sizes[i] / PIECE;
    r = pinned_make_mapped(&save->gpus, pieces * sizeof *marks, &pinned, &own);
    record_problem(&save->problems->zeros, r, &own);
    if (r < 0)
        return 0;
    marks = (uint32_t *)(void *)pinned.memory;
    memset(marks, 0, pieces * sizeof *marks);
    open_finders(save); /* for GPUs that device_save_prepare() did not know */
    for (size_t i = 0; i < save->object_count; i++) {
        struct device_piece *object = &save->objects[i];
        const struct zeros_finder *finder = &save->finders[object->gpu];

        if (finder->function && save->sizes[i] > 0) {
            int begun = zeros_begin(finder, object->pointer, save->sizes[i], marks, &own);

            object->marks = begun == 0 ? marks : NULL;
            record_problem(&save->problems->zeros, begun, &own);
        }
        marks += save->sizes[i] / PIECE;
    }
    /* All GPUs have begun by now, so they work at the same time. */
    for (size_t gpu = 0; r == 0 && gpu < save->gpus.count; gpu++) {
        if (save->finders[gpu].function)
            r = zeros_finish(&save->finders[gpu], error);
    }
    return r;
}

static int check_room_for_data(const struct device_save *save, struct error *error)
{
    CLEANUP(free_ptr) char *data_text = NULL, *room_text = NULL;
    uint64_t data = 0;

    for (size_t i = 0; save->room > 0 && i < save->object_count; i++) {
        for (size_t piece = 0; piece < save->sizes[i] / PIECE; piece++)
            data += device_piece_has_data(&save->objects[i], piece) ? PIECE : 0;
    }
    if (data <= save->room)
        return 0;
    data_text = text_bytes(data);
    room_text = text_bytes(save->room);
    return error_set(error, "disk-full", 0, "%s of GPU memory have data, and there is room for %s",
                     data_text, room_text);
}

/* Receives the sources: their ids, and the vaults in the same order. */
static int receive_processes(struct device_save *save, struct error *error)
{
    int32_t inner[DEVICE_SAVE_PROCESSES];
    int vaults[DEVICE_SAVE_PROCESSES];
    ssize_t n = ipc_receive(save->far, inner, sizeof inner, vaults, DEVICE_SAVE_PROCESSES,
                            IPC_WAIT_FOREVER);
    size_t count = n > 0 ? (size_t)n / sizeof inner[0] : 0;
    int r = n <= 0 ? -ECANCELED : 0;

    save->objects = allocate((count * VAULT_OBJECTS + 1) * sizeof *save->objects);
    save->sizes = allocate((count * VAULT_OBJECTS + 1) * sizeof *save->sizes);
    save->imported = allocate((count * VAULT_OBJECTS + 1) * sizeof *save->imported);
    for (size_t i = 0; i < count; i++) {
        struct saved_process *process = &save->processes[save->count++];

        *process = (struct saved_process){.inner = inner[i], .first = save->object_count};
        if (r == 0)
            r = device_objects_look(vaults[i], receive_object, save, &process->objects, error);
        close_fd(&vaults[i]);
    }
    return r < 0 ? r : map_shared_objects(save, error);
}

/* Creates the contexts, which takes long. One of several GPUs may be full, and have no memory to
 * save: map_object() requires those that have. But if none has room, nothing can be copied. */
static int open_gpus(struct device_save *save, struct error *error)
{
    int r = gpus_open(&save->gpus, error);

    save->buffer.gpus = &save->gpus;
    for (size_t i = 0; r >= 0 && i < save->gpu_count; i++) {
        CLEANUP(error_done) struct error own = ERROR_INIT;
        int gpu = gpus_require(&save->gpus, &save->gpu_uuids[i], &own);

        if (gpu >= 0 && save->buffer_sizes)
            r = device_buffer_add(&save->buffer, (size_t)gpu, save->buffer_sizes[i], error);
        record_problem(&save->problems->gpu, gpu, &own);
    }
    if (r < 0 || save->gpus.count > 0 || save->gpu_count == 0)
        return r;
    return device_save_check_gpus(save, error);
}

static int save_memory(void *context, const struct progress *progress, struct error *error)
{
    struct device_save *save = context;
    size_t buffers = (size_t)save->threads * PENDING;
    struct pinned pinned = {.memory = NULL};
    int r;

    close_fd(&save->near); /* so that this process notices when the owner ends */
    r = open_gpus(save, error);
    if (r >= 0 && save->gpus.count > 0)
        r = pinned_make(&save->gpus, buffers * PIECE, &pinned, error);
    if (r < 0)
        return r;
    open_finders(save);
    /* Everything that takes long is done. The owner may stop the source now. */
    (void)ipc_send(save->far, "", 1, NULL, 0);
    r = receive_processes(save, error);
    if (r >= 0)
        mix_gpus(save);
    if (r >= 0 && !pinned.memory) /* device_save_prepare() did not know any GPU */
        r = pinned_make(&save->gpus, buffers * PIECE, &pinned, error);
    if (r >= 0)
        r = find_zeros(save, error);
    if (r >= 0)
        r = check_room_for_data(save, error);
    if (r >= 0)
        r = device_buffer_fill(&save->buffer, save->objects, save->sizes, save->object_count,
                               error);
    if (r < 0)
        return r;
    save->pieces = (struct device_pieces){.gpus = &save->gpus, .list = save->objects};
    device_pieces_notify(&save->pieces, save->sizes, save->object_count, release_sources, save);
    return copy_run(&(struct copy_job){.sizes = save->sizes,
                                       .count = save->object_count,
                                       .source = device_pieces_source(&save->pieces),
                                       .sink = bulk_sink_endpoint(save->sink, BULK_OMITS_ZEROS),
                                       .buffers = pinned_buffers(&pinned, PIECE, buffers),
                                       .threads = save->threads,
                                       .progress = progress},
                    error);
}

/* --- the process that owns the snapshot --- */

unsigned device_save_threads(void)
{
    unsigned threads = copy_threads(0);

    if (threads > THREADS_MAXIMUM)
        threads = THREADS_MAXIMUM;
    return threads > 2 * PROCESSORS_LEFT ? threads - PROCESSORS_LEFT : threads;
}

void device_worker_limit(struct helper *worker, unsigned timeout_seconds)
{
    enum { START_SECONDS = 10 };

    if (timeout_seconds > 0)
        helper_require_progress(worker, "The GPU worker",
                                timeout_seconds > START_SECONDS ? timeout_seconds : START_SECONDS);
}

int device_save_prepare(struct bulk_writer *bulk, const struct device_save_options *options,
                        struct device_save **ret_save, struct error *error)
{
    CLEANUP(free_device_save) struct device_save *save = allocate(sizeof *save);
    int r;

    save->near = save->far = -1;
    save->buffer_sizes = options->buffer_sizes;
    save->room = options->room;
    save->threads = device_save_threads();
    save->shared_objects = helper_memory(sizeof *save->shared_objects);
    save->problems = helper_memory(sizeof *save->problems);
    if (!save->shared_objects || !save->problems)
        return error_set(error, "out-of-memory", ENOMEM, "No memory for the GPU worker");
    for (; save->gpu_count < options->gpu_count && save->gpu_count < VAULT_GPUS; save->gpu_count++)
        save->gpu_uuids[save->gpu_count] = options->gpus[save->gpu_count];
    r = ipc_pair(&save->near, &save->far);
    if (r < 0)
        return error_set(error, "system", r, "Can't create a socket for the GPU worker");
    r = bulk_sink_new(bulk, save->threads, device_pieces_identify, &save->pieces, &save->sink,
                      error);
    if (r == 0)
        r = helper_start(save_memory, save, HELPER_REPORTS, &save->helper, error);
    close_fd(&save->far);
    if (r < 0)
        return r;
    device_worker_limit(save->helper, options->timeout_seconds);
    if (bulk_writer_stream(bulk))
        helper_excuse_waits(save->helper, shard_stream_waits(bulk_writer_stream(bulk)));
    *ret_save = STEAL_PTR(save);
    return 0;
}

/* The leaf has ended before it has read the memory. */
static int report_early_end(struct device_save *save, struct error *error)
{
    int r = helper_finish(save->helper, NULL, error);

    return r < 0 ? r
                 : error_set(error, "gpu-memory-failed", EPROTO,
                             "The GPU worker has ended too early");
}

/* The leaf sends a byte when it is ready, and another one when it has read the memory. */
static int await_leaf_message(struct device_save *save, const struct progress *progress,
                              struct error *error)
{
    char byte;
    int r = helper_await(save->helper, save->near, progress, error);

    return r < 0 || ipc_receive(save->near, &byte, 1, NULL, 0, 0) == 1
               ? r
               : report_early_end(save, error);
}

int device_save_await_ready(struct device_save *save, struct error *error)
{
    return await_leaf_message(save, NULL, error);
}

static int unpack_problem(const struct error_packet *packet, struct error *error)
{
    return packet->result == 0 ? 0 : error_unpack(packet, error_packet_length(packet), error);
}

int device_save_check_gpus(const struct device_save *save, struct error *error)
{
    return unpack_problem(&save->problems->gpu, error);
}

void device_save_report_zeros(const struct device_save *save, struct reporter *reporter)
{
    CLEANUP(error_done) struct error problem = ERROR_INIT;

    if (unpack_problem(&save->problems->zeros, &problem) == 0)
        return;
    reporter_notef(
        reporter,
        "the GPU can't search its memory for zeros, so all of it is read: %s [gpu-zeros-copied]",
        problem.message);
}

int device_save_await_read(struct device_save *save, const struct progress *progress,
                           struct error *error)
{
    return await_leaf_message(save, progress, error);
}

int device_save_begin(struct device_save *save, const struct device_source *sources, size_t count,
                      struct error *error)
{
    int32_t inner[DEVICE_SAVE_PROCESSES];
    int vaults[DEVICE_SAVE_PROCESSES], r = 0;

    if (count == 0 || count > DEVICE_SAVE_PROCESSES)
        return error_set(error, "gpu-memory-failed", E2BIG,
                         "Too many processes have device memory");
    for (size_t i = 0; r == 0 && i < count; i++) {
        inner[i] = sources[i].inner;
        vaults[i] = sources[i].vault;
        save->processes[i].inner = inner[i];
        r = device_objects_look(vaults[i], NULL, NULL, &save->processes[i].objects, error);
        save->count++;
    }
    if (r < 0)
        return r;
    r = ipc_send(save->near, inner, count * sizeof inner[0], vaults, count);
    if (r == -EPIPE)
        return report_early_end(save, error);
    return r < 0 ? error_set(error, "system", r, "Can't reach the GPU worker") : 0;
}

int device_save_finish(struct device_save *save, const struct progress *progress,
                       struct error *error)
{
    uint64_t bytes = 0;
    int r = helper_finish(save->helper, progress, error);

    for (size_t i = 0; i < save->count; i++)
        bytes += save->processes[i].objects.bytes;
    /* Memory that several processes share was copied only once. */
    for (uint32_t i = 0; r == 0 && i < save->shared_objects->count; i++) {
        const struct shared_object *entry = &save->shared_objects->list[i];

        if (shared_objects_original(save->shared_objects, entry->process, entry->object))
            bytes -= save->processes[entry->process].objects.list[entry->object].size;
    }
    return r < 0 ? r : bulk_sink_register(save->sink, bytes, error);
}

/* Adds "same": [[OBJECT, id of the process that has saved it, OBJECT of that process], …]. */
static json_t *describe_shared_objects(const struct device_save *save, size_t process, json_t *json)
{
    json_t *same = json_array();

    for (uint32_t i = 0; i < save->shared_objects->count; i++) {
        const struct shared_object *entry = &save->shared_objects->list[i];

        if (entry->process == process &&
            shared_objects_original(save->shared_objects, entry->process, entry->object))
            (void)json_array_append_new(same,
                                        json_build("[i, i, i]", (int)entry->object,
                                                   (int)save->processes[entry->of_process].inner,
                                                   (int)entry->of_object));
    }
    if (json_array_size(same) > 0)
        (void)json_object_set(json, "same", same);
    json_decref(same);
    return json;
}

json_t *device_save_describe(const struct device_save *save, pid_t inner)
{
    for (size_t i = 0; i < save->count; i++) {
        if (save->processes[i].inner == inner)
            return describe_shared_objects(save, i,
                                           device_objects_to_json(&save->processes[i].objects));
    }
    return NULL;
}

uint32_t device_save_unmatched(const struct device_save *save)
{
    return save->shared_objects->unmatched;
}

void device_save_free(struct device_save *save)
{
    if (!save)
        return;
    close_fd(&save->near);
    helper_free(save->helper);
    bulk_sink_free(save->sink);
    for (size_t i = 0; i < save->count; i++)
        device_objects_done(&save->processes[i].objects);
    helper_memory_free(save->shared_objects, sizeof *save->shared_objects);
    helper_memory_free(save->problems, sizeof *save->problems);
    free(save);
}
