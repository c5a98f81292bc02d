/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/deferred-state.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/page.h"
#include "base/basic/text.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/inherited-memory.h"
#include "host/criu/images/message.h"
#include "host/criu/images/timers.h"
#include "host/criu/inside/confine/deferred-state.h"
#include "host/criu/inside/core/calls.h"
#include "host/criu/inside/memory/reserve.h"
#include "host/criu/inside/quirks/subreapers.h"

enum { MODE_32_BIT = 2 };

static const uint64_t memory_end = UINT64_C(1) << 47;

/* CRIU can map this much again beside it, also in a process that has forked. There it counts the
 * pages of a mapping in an int, which larger ones overflow. */
static const uint64_t private_maximum = UINT64_C(1) << 43;

struct deferral {
    int directory;
    bool strict;
    bool reserves;
    struct deferred_state *records;
    size_t count;
    json_t *seen; /* for image_fix_inherited_memory() */
};

static int refuse_image(struct error *error, const char *name, const char *why)
{
    return error_set(error, "criu-images", EBADMSG, "%s: %s", name, why);
}

/* Checks the mappings that CRIU's restorer will create. */
static bool is_in_order(const Criu__Memory *memory)
{
    uint64_t last = 0;
    bool guards = false;

    for (size_t i = 0; i < memory->n_mappings; i++) {
        const Criu__Mapping *mapping = memory->mappings[i];
        bool is_guard = mapping->status & MAPPING_GUARD;

        if (mapping->start % PAGE || mapping->end % PAGE || mapping->start >= mapping->end ||
            mapping->status & ~(uint32_t)MAPPING_SAVED)
            return false;
        if (!(mapping->status & MAPPING_VSYSCALL) && mapping->end > memory_end)
            return false;
        /* Values that CRIU sets itself when it restores: the file or the System V segment to
         * map. */
        if (mapping->descriptor != -1 ||
            (mapping->status & MAPPING_SYSTEM_V && !(mapping->status & MAPPING_SHARED)))
            return false;
        /* The restorer looks for free addresses for itself between the mappings, in their order in
         * the image. A mapping in the wrong position could be created over it. Guard pages come
         * last, and lie within other mappings. */
        if (is_guard ? mapping->end > last : guards || mapping->start < last)
            return false;
        guards |= is_guard;
        last = is_guard ? last : mapping->end;
    }
    return memory->n_mappings > 0;
}

/* Takes the addresses of the vDSO and its data. */
static bool take_kernel_code(const Criu__Memory *memory, struct deferred_state *record)
{
    for (size_t i = 0; i < memory->n_mappings; i++) {
        Criu__Mapping *mapping = memory->mappings[i];

        if (mapping->status & MAPPING_DATA && !record->data)
            record->data = mapping->start;
        if (mapping->status & MAPPING_CODE) {
            record->code = mapping->start;
            record->end = mapping->end;
        }
        /* Without their flags CRIU treats the two as ordinary private mappings. */
        mapping->status &= ~(uint32_t)(MAPPING_CODE | MAPPING_DATA);
    }
    if (!record->data || record->data > record->code)
        record->data = record->code;
    return record->code != 0;
}

static bool is_over_maximum(const Criu__Memory *memory)
{
    uint64_t sum = 0;

    for (size_t i = 0; i < memory->n_mappings; i++) {
        const Criu__Mapping *mapping = memory->mappings[i];

        if (!(mapping->status & (MAPPING_SHARED | MAPPING_GUARD)))
            sum += mapping->end - mapping->start;
    }
    return sum > private_maximum;
}

static int defer_memory(struct deferral *deferral, struct deferred_state *record,
                        struct error *error)
{
    CLEANUP(free_ptr) char *name = text_format("mm-%d.img", (int)record->process);
    CLEANUP(image_free_message) Criu__Memory *memory = NULL;
    int r = image_read_memory(deferral->directory, record->process, &memory, error);

    if (r < 0)
        return r;
    if (!is_in_order(memory))
        r = refuse_image(error, name, "impossible mappings");
    if (r == 0)
        r = image_fix_inherited_memory(deferral->directory, record->process, memory, deferral->seen,
                                       error);
    deferral->reserves |= is_over_maximum(memory);
    if (r == 0 && take_kernel_code(memory, record))
        r = image_write_memory(deferral->directory, record->process, memory, error);
    return r;
}

static void take_sequences(Criu__Core *core, struct deferred_state *record)
{
    const Criu__RestartableSequence *rseq = core->thread->rseq;

    record->area = rseq->area;
    record->area_size = rseq->size;
    record->signature = rseq->signature;
    record->sequence = rseq->sequence;
    criu__restartable_sequence__free_unpacked(core->thread->rseq, NULL);
    core->thread->rseq = NULL;
}

/* Returns 1 for a 32-bit program, which is left as it is. */
static int defer_core(const struct deferral *deferral, const Criu__ProcessEntry *process,
                      struct deferred_state *record, struct error *error)
{
    CLEANUP(image_free_message) Criu__Core *core = NULL;
    int r = image_read_core(deferral->directory, (uint32_t)record->thread, &core, error);
    bool changed;

    if (r < 0)
        return r;
    if (core->x86 && core->x86->registers->mode == MODE_32_BIT)
        return 1;
    changed = image_fix_posix_timers(deferral->directory, process, core);
    if (core->thread && core->thread->rseq)
        take_sequences(core, record);
    else if (!changed)
        return 0;
    return image_write_core(deferral->directory, (uint32_t)record->thread, core, error);
}

static int defer_process(struct deferral *deferral, const Criu__ProcessEntry *process,
                         struct error *error)
{
    for (size_t i = 0; i < process->n_threads; i++) {
        struct deferred_state record = {.process = process->pid, .thread = process->threads[i]};
        int r = defer_core(deferral, process, &record, error);

        if (r > 0 && deferral->strict)
            return error_set(error, "program-32-bit", 0, "Process %u runs a 32-bit program",
                             process->pid);
        if (r == 0 && i == 0)
            r = defer_memory(deferral, &record, error);
        if (r != 0)
            return r < 0 ? r : 0;
        if (!record.area && !record.code)
            continue;
        if (ARRAY_GROW(deferral->records, deferral->count) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many threads");
        deferral->records[deferral->count++] = record;
    }
    return 0;
}

static int defer_all(struct deferral *deferral, struct error *error)
{
    CLEANUP(image_done) struct image image = IMAGE_INIT;
    CLEANUP(image_free_message) Criu__ProcessEntry *process = NULL;
    int r = image_open(deferral->directory, "pstree.img", MAGIC_TREE, &image, error), more;

    while (r == 0 && (more = image_next_process(&image, &process)) != 0) {
        if (more < 0)
            return refuse_image(error, "pstree.img", "can't be decoded");
        if (image_has_memory(deferral->directory, process->pid))
            r = defer_process(deferral, process, error);
    }
    return r;
}

int criu_images_defer_state(int directory, bool strict, bool *ret_reserves, struct error *error)
{
    struct deferral deferral = {.directory = directory, .strict = strict, .seen = json_object()};
    int r = 0;

    *ret_reserves = false;
    /* Only a restore writes these files. A snapshot that already has them could make its processes
     * execute any system call. */
    (void)unlinkat(directory, DEFERRED_STATE_FILE, 0);
    (void)unlinkat(directory, RESERVE_FILE, 0);
    (void)unlinkat(directory, CALLS_FILE, 0);
    (void)unlinkat(directory, SUBREAPERS_FILE, 0);
    r = defer_all(&deferral, error);
    if (r == 0 && deferral.count > 0)
        r = image_write_file(directory, DEFERRED_STATE_FILE, deferral.records,
                             deferral.count * sizeof *deferral.records, error);
    *ret_reserves = deferral.reserves;
    free(deferral.records);
    json_decref(deferral.seen);
    return r;
}
