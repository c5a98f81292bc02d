/* SPDX-License-Identifier: Apache-2.0 */
#include "host/records/record.h"

#include <errno.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"

enum { RECORD_MAXIMUM = 64 << 20 };

int record_read(int directory, const char *name, json_t **ret_record)
{
    CLEANUP(free_ptr) char *data = NULL;
    size_t length = 0;
    int r = file_read_regular(directory, name, RECORD_MAXIMUM, &data, &length);

    if (r < 0)
        return r;
    *ret_record = json_loadb(data, length, JSON_REJECT_DUPLICATES, NULL);
    return *ret_record ? 0 : -EBADMSG;
}
