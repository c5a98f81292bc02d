/* SPDX-License-Identifier: Apache-2.0 */
/* What all wires of the program share, and how their owner creates, watches and cancels them. */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/basic/cleanup.h"
#include "programs/transfer/wire/settings.h"
#include "programs/transfer/wire/watch.h"
#include "programs/transfer/wire/wire.h"

struct network {
    struct transfer_settings settings;
    struct trust *trust;
    struct address_book *addresses;
    struct paces paces;
    atomic_uint_least64_t rate_clock_nsec; /* when the bytes that have passed are paid for */
    atomic_bool upload_broke;              /* the last one, before its answer */
    int trace;                             /* a file, or -1 */
};

/* Of a request. All is zero if it had no answer. */
struct wire_outcome {
    int status;
    unsigned retry_after; /* seconds */
    uint64_t body_bytes;  /* of the request */
    uint64_t delay_usec;  /* from the moment that it had a connection until the headers */
    char request_id[160]; /* the server's; may be empty */
};

struct wire {
    struct network *network;
    struct pump *pump;
    struct watch watch;
    atomic_bool cancelled;
    struct wire_outcome last;

    /* For the trace: the object or tag of the job, and the number of this attempt at it. */
    char subject[256];
    unsigned attempt;
};

/* Call it before there are threads. It opens all files that it will need. "installation-broken":
 * libcurl is not usable. "store-setting". */
int network_new(const struct transfer_settings *settings, struct network **ret_network,
                struct error *error);
void network_free(struct network *network);

DEFINE_CLEANUP(free_network, struct network *, network_free)

/* Returns NULL if memory or descriptors are exhausted. */
struct wire *wire_new(struct network *network);
void wire_free(struct wire *wire);

DEFINE_CLEANUP(free_wire, struct wire *, wire_free)

/* Prepares a wire that nobody uses for the next attempt. */
void wire_reset(struct wire *wire);

/* Lets its requests fail with -ECANCELED, until wire_reset(). Any thread may call it. */
void wire_cancel(struct wire *wire);

/* Waits until the rate limit allows so many more bytes, or the wire is cancelled. */
void wire_obey_rate(struct wire *wire, uint64_t bytes);
