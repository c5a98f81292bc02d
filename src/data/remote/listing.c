/* SPDX-License-Identifier: Apache-2.0 */
#include "data/remote/listing.h"

#include <errno.h>
#include <string.h>

#include "base/basic/array.h"
#include "base/basic/text.h"
#include "data/remote/protocol.h"

/* Beyond the year 10000, so that callers can add to a date. */
#define DATE_MAXIMUM (UINT64_C(1) << 40)

void transfer_listing_done(struct transfer_listing *listing)
{
    if (!listing)
        return;
    for (size_t i = 0; i < listing->count; i++)
        free(listing->entries[i].name);
    free(listing->entries);
    *listing = TRANSFER_LISTING_INIT;
}

/* Cuts the last field off a line. */
static int cut_number(char *line, uint64_t *ret_number)
{
    char *blank = strrchr(line, ' ');

    if (!blank)
        return -EINVAL;
    *blank = 0;
    return text_to_uint64(blank + 1, ret_number);
}

static bool name_is_wanted(const char *name, const char *prefix)
{
    struct sha256 digest;

    if (prefix)
        return tag_is_valid(name) && text_starts_with(name, prefix);
    return sha256_from_hex(name, &digest) == 0;
}

static int listing_add_line(struct transfer_listing *listing, const char *text, size_t length,
                            const char *prefix)
{
    CLEANUP(free_ptr) char *line = strndup(text, length);
    uint64_t bytes, date;

    if (!line)
        return -ENOMEM;
    if (strlen(line) != length || cut_number(line, &date) < 0 || cut_number(line, &bytes) < 0 ||
        date > DATE_MAXIMUM)
        return -EBADMSG;
    if (!name_is_wanted(line, prefix))
        return 0;
    if (ARRAY_GROW(listing->entries, listing->count) < 0)
        return -ENOMEM;
    listing->entries[listing->count++] =
        (struct transfer_entry){.name = STEAL_PTR(line), .bytes = bytes, .date = (int64_t)date};
    return 0;
}

int transfer_listing_parse(const char *text, size_t length, const char *prefix,
                           struct transfer_listing *ret_listing, struct error *error)
{
    CLEANUP(transfer_listing_done) struct transfer_listing listing = TRANSFER_LISTING_INIT;

    for (size_t start = 0; start < length;) {
        const char *line = text + start, *end = memchr(line, '\n', length - start);
        int r = end ? listing_add_line(&listing, line, (size_t)(end - line), prefix) : -EBADMSG;

        if (r == -ENOMEM)
            return error_set(error, "out-of-memory", ENOMEM, "Can't read a listing of the store");
        if (r < 0)
            return error_set(error, "store-answer", EBADMSG, "A listing of the store is malformed");
        start = (size_t)(end - text) + 1;
    }
    *ret_listing = listing;
    listing = TRANSFER_LISTING_INIT;
    return 0;
}
