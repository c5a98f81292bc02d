/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/calls.h"

#include <errno.h>
#include <string.h>
#include <sys/mman.h>

#include "base/basic/page.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/records.h"
#include "host/criu/inside/core/tracee.h"

static struct records calls;

void calls_begin(int images)
{
    calls = records_open(images, CALLS_FILE, sizeof(struct call_record));
}

bool calls_wait_for(uint32_t process)
{
    const struct call_record *records = calls.data;

    for (size_t i = 0; i < calls.count; i++) {
        if (records[i].process == process)
            return true;
    }
    return false;
}

static int make_call(struct tracee *tracee, const struct call_record *call, unsigned long page)
{
    int64_t a[4];
    long r;

    memcpy(a, call->arguments, sizeof a);
    if (call->data_at != CALL_NO_DATA) {
        a[call->data_at] = (int64_t)page;
        r = tracee_write(tracee, page, call->data, sizeof call->data);
        if (r < 0)
            return (int)r;
    }
    r = tracee_call(tracee, call->number, a[0], a[1], a[2], a[3]);
    if (call->may_fail)
        return 0;
    if (r < 0 && print_on_level)
        print_on_level(1, "Error (stasis): system call %d of process %u: %s\n", call->number,
                       call->process, strerror((int)-r));
    return r < 0 ? (int)r : 0;
}

int calls_make(struct tracee *tracee, uint32_t process)
{
    const struct call_record *records = calls.data;
    unsigned long page = tracee_map(tracee, PAGE, PROT_READ | PROT_WRITE);
    int r = page ? 0 : -ENOMEM;

    for (size_t i = 0; r == 0 && i < calls.count; i++) {
        if (records[i].process == process)
            r = make_call(tracee, &records[i], page);
    }
    if (page)
        tracee_unmap(tracee, page, PAGE);
    return r;
}
