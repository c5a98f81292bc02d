/* SPDX-License-Identifier: Apache-2.0 */
/*
 * read-named URL ID@VERSION DIGEST
 *
 * Reads a whole snapshot into the cache, with the options of an agent whose operator has named this
 * version and digest. Prints the digest and "store" or "cache", for what has opened it; or the
 * error. It waits for the store for $STASIS_STORE_TIMEOUT.
 */
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>

#include "data/snapshot/prefetch.h"
#include "data/snapshot/snapshot.h"
#include "data/store/store.h"

static int read_named(const char *url, const char *reference, const char *digest,
                      struct error *error)
{
    struct store_options options = {
        .transfer.outage_seconds = UINT_MAX, .keys = getenv("STASIS_KEYS"), .digest = digest};
    CLEANUP(free_store) struct store *store = NULL;
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    int r = cache_options_read(NULL, NULL, &options.cache, error);

    if (r == 0)
        r = store_open(url, &options, &store, error);
    if (r == 0)
        r = snapshot_open(store, reference, SNAPSHOT_PREFETCH, &snapshot, error);
    if (r != 0)
        return r;
    (void)printf("%s %s\n", snapshot_cache_document(snapshot).text,
                 store_outage(store) ? "cache" : "store");
    (void)fflush(stdout);
    return snapshot_prefetch(snapshot, false, NULL, error);
}

int main(int argc, char **argv)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (argc != 4)
        return 2;
    if (read_named(argv[1], argv[2], argv[3], &error) == 0)
        return 0;
    (void)fprintf(stderr, "%s\ncode: %s\n", error.message, error.code);
    return 1;
}
