/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Keeps the probes of monitors (uprobes) out of a snapshot. For a probe, the kernel gives a process
 * its own copy of a page of code, with a breakpoint or a call in it. A restored process would have
 * that page without the probe, and die of SIGTRAP.
 *
 * So CRIU saves only those pages of code that the program has changed itself. A copy gets all
 * others from their files, and the kernel adds the probes that exist then. The source is only read.
 * CRIU does not see the mappings that the kernel has added (host/criu/inside/memory/uprobes.h).
 *
 * These cases remain:
 * - A probed return is found by its address on a thread's stack. Before Linux 6.11, an address that
 *   is left from an earlier call also causes the refusal. The stack of a coroutine that does not
 *   run is not searched, so a copy ends if such a coroutine returns through a probe.
 * - In code that has been writable, a probe for one process that has not fired looks like the
 *   program's own breakpoint. It is saved, with a warning.
 * - A breakpoint that a program has written through /proc/self/mem is taken for a probe, if nothing
 *   else has changed in its page.
 * - The copy of a process that has forked without exec may not be probed until the monitor sets its
 *   probes again.
 * - The semaphore of a static probe (USDT) stays raised, so a copy prepares its arguments even if
 *   no monitor reads them.
 */
#pragma once

#include <sys/types.h>

#include "base/basic/error.h"
#include "base/proc/maps.h"
#include "base/proc/pagemap.h"

struct uprobes_report {
    struct page_runs file_code; /* pages of code that a copy gets from their files */
    char *obstacle; /* "it has …": why the process can't be saved now; or NULL; owned */
    char *doubt;    /* the same for a breakpoint that is saved as the program's own */
};

/* Examines a process, whose /proc/PID is `directory`. The report is certain only if the process is
 * stopped. The caller frees it with uprobes_report_done(). Errors: "process-unreadable",
 * "process-gone", "out-of-memory". */
int uprobes_examine(pid_t pid, int directory, const struct mapping_table *mappings,
                    struct uprobes_report *ret_report, struct error *error);

void uprobes_report_done(struct uprobes_report *report);
