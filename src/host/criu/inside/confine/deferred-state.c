/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/confine/deferred-state.h"

#include <fcntl.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/confine/vdso.h"
#include "host/criu/inside/core/calls.h"
#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/records.h"
#include "host/criu/inside/core/threads.h"
#include "host/criu/inside/core/tracee.h"
#include "host/criu/inside/memory/reserve.h"

enum { SEQUENCE_AT = 8 /* rseq_cs in struct rseq (linux/rseq.h) */ };

static struct records records;
static int proc = -1;

void deferred_state_begin(int images)
{
    records = records_open(images, DEFERRED_STATE_FILE, sizeof(struct deferred_state));
    if (records.count == 0)
        return;
    reserve_begin(images);
    calls_begin(images);
    proc = fd_move_up(open("/proc", O_PATH | O_DIRECTORY | O_CLOEXEC));
    if (proc < 0)
        _exit(INSIDE_FAILED);
}

static const struct deferred_state *find_record(const struct thread_ids *ids)
{
    const struct deferred_state *record = records.data;

    for (size_t i = 0; i < records.count; i++, record++) {
        if (record->process == ids->process && record->thread == ids->thread)
            return record;
    }
    return NULL;
}

static int register_rseq_area(struct tracee *tracee, const struct deferred_state *record)
{
    long r =
        tracee_call(tracee, SYS_rseq, (long)record->area, record->area_size, 0, record->signature);

    /* This pointer is written after the call: the kernel clears it when the thread runs outside of
     * the sequence. */
    if (r == 0 && record->sequence)
        r = tracee_write(tracee, record->area + SEQUENCE_AT, &record->sequence,
                         sizeof record->sequence);
    return (int)r;
}

/* The steps for a borrowed thread, in their order. */
static int restore_state(struct tracee *tracee, const struct thread_ids *ids,
                         const struct deferred_state *record)
{
    /* Reserved memory comes first, because its addresses are fixed. The steps after it map memory
     * at any free address, which could be one of those. */
    int r = ids->main ? reserve_put(tracee, ids->process) : 0;

    if (r == 0 && record->code)
        r = vdso_restore(tracee, proc, record->data, record->code, record->end);
    if (r == 0 && ids->main && calls_wait_for(ids->process))
        r = calls_make(tracee, ids->process);
    /* Last: each later call outside of the restartable sequence could make the kernel clear the
     * pointer to it. */
    if (r == 0 && record->area)
        r = register_rseq_area(tracee, record);
    return r;
}

static bool has_process_steps(const struct thread_ids *ids)
{
    return ids->main && (reserve_has(ids->process) || calls_wait_for(ids->process));
}

/* The search for a syscall instruction takes a millisecond in Python, so the threads of a process
 * share it. But the main thread may move the code that has it. */
static int borrow_restored(struct tracee *tracee, pid_t thread, const struct thread_ids *ids)
{
    static uint32_t last_process;
    static unsigned long entry;
    int r = ids->process == last_process ? tracee_borrow_another(tracee, entry, thread)
                                         : tracee_borrow(tracee, proc, thread);

    last_process = r == 0 && !ids->main ? ids->process : 0;
    entry = tracee->entry;
    return r;
}

static int finish_thread(pid_t thread)
{
    static const struct deferred_state nothing;
    const struct deferred_state *record;
    struct tracee tracee;
    struct thread_ids ids;
    int r = thread_ids_read(proc, thread, &ids), returned;

    if (r < 0)
        return r;
    record = find_record(&ids);
    if (!record)
        record = &nothing;
    if (!record->area && !record->code && !has_process_steps(&ids))
        return 0;
    r = borrow_restored(&tracee, thread, &ids);
    if (r < 0)
        return r;
    r = restore_state(&tracee, &ids, record);
    returned = tracee_return(&tracee);
    return r < 0 ? r : returned;
}

int deferred_state_restore(pid_t thread)
{
    int r = records.count > 0 ? finish_thread(thread) : 0;

    if (r < 0 && print_on_level)
        print_on_level(1, "Error (stasis): can't finish thread %d: %s\n", (int)thread,
                       strerror(-r));
    return r;
}
