/* SPDX-License-Identifier: Apache-2.0 */
#include "host/records/connections.h"

#include <errno.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "host/records/directory.h"
#include "host/records/retention.h"

#define RECORDS ".connections"

enum { RECORDS_KEPT = 1000 };

bool connections_were_continued(const char *state, const char *key)
{
    CLEANUP(close_fd) int records = state_directory_open(state, RECORDS, false, NULL);

    return records >= 0 && faccessat(records, key, F_OK, 0) == 0;
}

int connections_record_continued(const char *state, const char *key, struct error *error)
{
    const struct retention newest = {.kept = RECORDS_KEPT, .dated_by = "."};
    CLEANUP(close_fd) int records = state_directory_open(state, RECORDS, true, error);

    if (records < 0)
        return records;
    if ((mkdirat(records, key, 0700) < 0 && errno != EEXIST) || fsync(records) < 0)
        return error_set(error, errno == ENOSPC ? "disk-full" : "system", errno,
                         "Can't create %s/" RECORDS "/%s", state, key);
    retention_apply(records, &newest);
    return 0;
}
