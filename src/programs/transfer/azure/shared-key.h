/* SPDX-License-Identifier: Apache-2.0 */
/* Authorizes a request with the key of a storage account ("Authorize with Shared Key"). */
#pragma once

#include <stdint.h>

#include "programs/transfer/bucket/credentials.h"
#include "programs/transfer/bucket/headers.h"

struct shared_key_input {
    const char *method;
    const char *path;       /* encoded */
    const char *parameters; /* "\nNAME:VALUE" for each of the query: sorted, and not encoded */
    uint64_t length;        /* of the body */
};

/* Adds the header Authorization, which covers all that are there. */
void shared_key_add(struct headers *headers, const struct shared_key_input *input,
                    const struct credentials *credentials);
