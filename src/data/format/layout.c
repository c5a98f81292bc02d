/* SPDX-License-Identifier: Apache-2.0 */
#include "data/format/layout.h"

#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/copy/file.h"

static bool is_alphanumeric(char c)
{
    return (c >= 'A' && c <= 'Z') || (c >= 'a' && c <= 'z') || (c >= '0' && c <= '9');
}

int snapshot_id_check(const char *id, struct error *error)
{
    size_t length = strlen(id), good = 0;

    while (id[good] && (is_alphanumeric(id[good]) || (good > 0 && strchr("._-", id[good]))))
        good++;
    if (length == 0)
        return error_set(error, "snapshot-id", EINVAL, "The id of a snapshot is empty");
    if (length > SNAPSHOT_ID_MAXIMUM)
        return error_set(error, "snapshot-id", EINVAL, "The id of a snapshot has %zu characters",
                         length);
    if (good < length)
        return error_set(error, "snapshot-id", EINVAL,
                         "'%s' is not a valid snapshot id (see character %zu)", id, good + 1);
    return 0;
}

int snapshot_version_parse(const char *text, uint64_t *ret_version)
{
    uint64_t version = 0;

    if (text[0] < '1' || text[0] > '9' || text_to_uint64(text, &version) < 0 || version > INT64_MAX)
        return -EINVAL;
    *ret_version = version;
    return 0;
}

int snapshot_reference_parse(const char *reference, char **ret_id, char **ret_version,
                             struct error *error)
{
    const char *at = strchr(reference, '@');
    CLEANUP(free_ptr)
    char *id = at ? strndup(reference, (size_t)(at - reference)) : text_copy(reference);
    uint64_t version;
    int r;

    if (!id)
        return error_set(error, "out-of-memory", ENOMEM, "The name of the snapshot is too long");
    r = snapshot_id_check(id, error);
    if (r < 0)
        return r;
    if (at && snapshot_version_parse(at + 1, &version) < 0)
        return error_set(error, "snapshot-id", EINVAL,
                         "'%s' is not a valid snapshot version: use a number from 1", at + 1);
    *ret_version = at ? text_copy(at + 1) : NULL;
    *ret_id = STEAL_PTR(id);
    return 0;
}

const char *snapshot_write_code(int number)
{
    return copy_write_code(number, "snapshot-write");
}
