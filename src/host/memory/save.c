/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/save.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/uio.h>
#include <unistd.h>

#include "base/basic/text.h"
#include "data/bulk/sink.h"
#include "data/copy/engine.h"
#include "data/copy/helper.h"
#include "host/memory/generator-search.h"

enum { PIECE = 1 << 20 };

struct memory_save {
    const struct memory_selection *selection;
    struct bulk_sink *sink;
    struct generator_search *search;
    uint64_t *sizes;
    struct helper *helper;
};

/* process_vm_readv(2) pins the pages that it reads, and the kernel gives a process its own copy of
 * a shared page before it pins it. The source would need that memory twice. /proc/PID/mem is
 * slower, but leaves the pages shared. */
static ssize_t read_forked_memory(pid_t pid, void *data, size_t size, uint64_t address)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/mem", (int)pid);
    CLEANUP(close_fd) int memory = open(path, O_RDONLY | O_CLOEXEC);
    ssize_t n = memory < 0 ? -1 : pread(memory, data, size, (off_t)address);

    return n < 0 ? -errno : n;
}

static ssize_t read_own_memory(pid_t pid, void *data, size_t size, uint64_t address)
{
    ssize_t n = process_vm_readv(pid, &(struct iovec){data, size}, 1,
                                 &(struct iovec){(void *)(uintptr_t)address, size}, 1, 0);

    return n < 0 ? -errno : n;
}

int memory_range_read(const struct memory_range *range, uint64_t offset, void *data, size_t size,
                      struct error *error)
{
    for (size_t done = 0; done < size;) {
        ssize_t n = (range->set ? read_forked_memory : read_own_memory)(
            range->pid, (char *)data + done, size - done, range->start + offset + done);

        if (n <= 0)
            return error_set(error, "process-unreadable", n < 0 ? (int)n : EFAULT,
                             "Can't read memory of process %d", (int)range->pid);
        done += (size_t)n;
    }
    return 0;
}

static int read_memory(void *context, struct copy_request *request)
{
    const struct memory_save *save = context;
    const struct memory_range *range = &save->selection->ranges[request->object];
    int r = memory_range_read(range, request->offset, request->buffer, request->length,
                              &request->error);

    if (r < 0)
        return r;
    if (save->search)
        generator_search_piece(save->search, range, request->offset, request->buffer,
                               request->length);
    request->moved = request->length;
    return 0;
}

static char *name_memory(void *context, const struct copy_request *request)
{
    const struct memory_save *save = context;
    const struct memory_range *range = &save->selection->ranges[request->object];

    return text_format("memory of process %d from %#llx", (int)range->pid,
                       (unsigned long long)range->start);
}

static struct extent identify_memory(void *context, size_t object)
{
    const struct memory_save *save = context;
    const struct memory_range *range = &save->selection->ranges[object];

    if (range->set)
        return (struct extent){.kind = EXTENT_FORKED, .owner = range->set, .start = range->start};
    return (struct extent){.kind = range->inode ? EXTENT_SHARED : EXTENT_PROCESS,
                           .owner = (uint64_t)range->inner,
                           .start = range->start};
}

static int run_memory_save(void *context, const struct progress *progress, struct error *error)
{
    static const struct copy_endpoint_ops source = {.submit = read_memory, .name = name_memory};
    struct memory_save *save = context;
    const struct copy_job job = {.sizes = save->sizes,
                                 .count = save->selection->count,
                                 .source = {.ops = &source, .context = save},
                                 .sink = bulk_sink_endpoint(save->sink, BULK_OMITS_ZEROS),
                                 .buffers = {.size = PIECE},
                                 .threads = copy_threads(0),
                                 .progress = progress};

    return copy_run(&job, error);
}

int memory_save_start(const struct memory_selection *selection, struct bulk_writer *bulk,
                      struct generator_search *search, struct memory_save **ret_save,
                      struct error *error)
{
    CLEANUP(free_memory_save) struct memory_save *save = allocate(sizeof *save);
    int r;

    save->selection = selection;
    save->search = search;
    save->sizes = calloc(selection->count + 1, sizeof *save->sizes);
    if (!save->sizes)
        return error_set(error, "out-of-memory", ENOMEM, "Too many pieces of memory");
    for (size_t i = 0; i < selection->count; i++)
        save->sizes[i] = selection->ranges[i].length;
    r = bulk_sink_new(bulk, copy_threads(0), identify_memory, save, &save->sink, error);
    if (r == 0)
        r = helper_start(run_memory_save, save, HELPER_REPORTS, &save->helper, error);
    if (r < 0)
        return r;
    *ret_save = STEAL_PTR(save);
    return 0;
}

int memory_save_finish(struct memory_save *save, const struct progress *progress,
                       struct error *error)
{
    int r = helper_finish(save->helper, progress, error);

    if (r < 0)
        return r;
    /* The helper drops reports while nobody reads them, and the last one may be among those. */
    progress_update(progress, save->selection->bytes, save->selection->bytes);
    return bulk_sink_register(save->sink, save->selection->bytes, error);
}

void memory_save_free(struct memory_save *save)
{
    if (!save)
        return;
    helper_free(save->helper);
    bulk_sink_free(save->sink);
    free(save->sizes);
    free(save);
}
