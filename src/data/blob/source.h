/* SPDX-License-Identifier: Apache-2.0 */
/* Whole files of a remote store as a source of the copy engine. */
#pragma once

#include <stdatomic.h>

#include "data/blob/blob.h"
#include "data/copy/engine.h"

struct blob_source {
    struct blobs *blobs;
    enum blob_access access; /* with BLOB_AHEAD the sink does not get the bytes */
    bool trusts_cache;       /* only with BLOB_AHEAD: what the cache has already is not checked */
    const char *const *paths;
    const uint64_t *sizes;
    size_t count;
    /* Optional, for each file. A damaged one gets an errno here and continues with zeros, instead
     * of failing the job: EBADMSG, ENOENT, or ENODATA if it is too short. */
    atomic_int *failures;
    struct blob_window window; /* set by blob_source_endpoint() */
};

/* Returns the source for a job with the default range, and with the buffers that the endpoint
 * names. Errors of the job: those of blobs_report(). */
struct copy_endpoint blob_source_endpoint(struct blob_source *source, unsigned threads);
