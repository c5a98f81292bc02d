/* SPDX-License-Identifier: Apache-2.0 */
/* Signature Version 4, in the header Authorization. libcurl has one, but that signs queries wrongly
 * in the versions of Debian 12 and 13. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "data/copy/sha256.h"
#include "programs/transfer/bucket/credentials.h"
#include "programs/transfer/bucket/headers.h"

struct signature_input {
    const char *method;
    const char *path;      /* encoded with url_encode() */
    const char *query;     /* likewise, and sorted by name; may be empty */
    struct sha256 payload; /* the digest of the body, which the server checks */
    const char *region, *service;
    int64_t date;
    bool google; /* Google's names for the same algorithm */
};

/*
 * Adds the headers that authorize a request with keys, and returns the signature. Of the headers
 * that are there, it covers "host" and those that begin with "content-", which Ceph demands, or
 * "x-". "range" stays out, because caches change it to fetch whole slices.
 */
struct sha256_hex signature_add(struct headers *headers, const struct signature_input *input,
                                const struct credentials *credentials);
