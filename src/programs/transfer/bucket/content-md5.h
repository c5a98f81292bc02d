/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The header Content-MD5. Azure, SeaweedFS, and Google with a token compare an upload with nothing
 * else. MD5 is slow, so it is left out for servers that are known to compare the SHA-256.
 */
#pragma once

#include "programs/transfer/bucket/bucket.h"
#include "programs/transfer/bucket/headers.h"

/* Adds the header for the body of a request. "snapshot-read", also if the body no longer has its
 * digest. "store-setting" (-ENOTSUP): libcrypto has no MD5. */
int content_md5_add(struct headers *headers, const struct bucket_request *request,
                    struct error *error);
