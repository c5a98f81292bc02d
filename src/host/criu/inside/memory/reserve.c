/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/memory/reserve.h"

#include <stddef.h>
#include <sys/syscall.h>

#include "host/criu/inside/core/records.h"
#include "host/criu/inside/core/tracee.h"

static struct records reserved;

void reserve_begin(int images)
{
    reserved = records_open(images, RESERVE_FILE, sizeof(struct reserve_record));
}

bool reserve_has(uint32_t process)
{
    const struct reserve_record *records = reserved.data;

    for (size_t i = 0; i < reserved.count; i++) {
        if (records[i].process == process)
            return true;
    }
    return false;
}

static int put_record(struct tracee *tracee, const struct reserve_record *record)
{
    long size = (long)(record->end - record->start);
    int r = tracee_map_at(tracee, record->start, (size_t)size, (int)record->protection,
                          (int)record->flags);

    for (int advice = 0; r == 0 && advice < 64; advice++) {
        if (record->advice >> advice & 1)
            r = (int)tracee_call(tracee, SYS_madvise, (long)record->start, size, advice, 0);
    }
    return r;
}

int reserve_put(struct tracee *tracee, uint32_t process)
{
    const struct reserve_record *records = reserved.data;
    int r = 0;

    for (size_t i = 0; r == 0 && i < reserved.count; i++) {
        if (records[i].process == process)
            r = put_record(tracee, &records[i]);
    }
    return r;
}
