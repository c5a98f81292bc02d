/* SPDX-License-Identifier: Apache-2.0 */
/* Where the requests for a bucket go: the server, the region, and the style of addresses. */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"
#include "data/remote/location.h"
#include "programs/transfer/bucket/url.h"
#include "programs/transfer/s3/profiles.h"

struct region {
    char name[64];
};

struct endpoint {
    struct url server; /* without a host for AWS, where that follows from the region */
    char *bucket;
    struct region region; /* as far as the settings show it */
    bool bucket_in_host;
    bool google, fips;
};

#define ENDPOINT_INIT ((struct endpoint){0})

/* Reads the settings. "store-setting". */
int endpoint_configure(const struct location *location, const struct profiles *profiles,
                       struct endpoint *ret_endpoint, struct error *error);

/* These return the header Host, and the encoded path of a key or, with NULL, of the bucket. The
 * caller frees them. */
char *endpoint_host(const struct endpoint *endpoint, const struct region *region);
char *endpoint_path(const struct endpoint *endpoint, const char *key);

void endpoint_done(struct endpoint *endpoint);

/* Returns false if `name` is NULL or could not be one part of a host name. */
bool region_parse(const char *name, struct region *ret_region);

/* Returns "amazonaws.com", or what China or the European Sovereign Cloud has instead. */
const char *region_domain(const struct region *region);
