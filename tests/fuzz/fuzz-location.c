/* SPDX-License-Identifier: Apache-2.0 */
/* Any text as the URL of an object store. */
#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/remote/location.h"
#include "fuzz.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    CLEANUP(location_done) struct location first = LOCATION_INIT;
    CLEANUP(location_done) struct location again = LOCATION_INIT;
    CLEANUP(location_done) struct location below = LOCATION_INIT;
    CLEANUP(free_ptr) char *text = fuzz_text(data, size);
    CLEANUP(free_ptr) char *longer = NULL;

    if (location_parse(text, &first, NULL) < 0)
        return 0;
    must(location_parse(first.url, &again, NULL) == 0);
    must(text_equal(first.url, again.url) && text_equal(first.host, again.host) &&
         text_equal(first.bucket, again.bucket) && text_equal(first.path, again.path));
    longer = text_format("%s/team-a", text);
    must(location_parse(longer, &below, NULL) == 0);
    must(text_equal(first.host, below.host) && text_equal(first.bucket, below.bucket) &&
         text_starts_with(below.path, first.path) && text_ends_with(below.path, "team-a"));
    return 0;
}
