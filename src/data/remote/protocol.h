/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What stasis-transfer and its clients send to each other (base/basic/ipc.h).
 *
 * The *control socket* carries one `struct greeting`, and then one message for each channel, with
 * its socket and its ring. The *ring* is shared memory that is divided into slots. The child fills
 * a slot with a piece of an answer, and names it in a reply. The client reads the pieces in that
 * order, and releases them by their number.
 *
 * The child never waits for a socket, and always reads. So a client may wait for room in a socket.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error-packet.h"
#include "data/remote/transfer.h"

/* Before the URL, for the second child. Its CONTROL_FD leads to MONITOR_FD of the first. */
#define MONITOR_ARGUMENT "--monitor"

#define MIRROR_VARIABLE "STASIS_STORE_MIRROR"

enum {
    PROTOCOL_VERSION = 4,
    CONTROL_FD = 3, /* in the child */
    MONITOR_FD = 4,

    SLOT_BYTES = 128 << 10,
    /* Each connection fills a slot of its own. Pages exist only for those that were ever used. */
    RING_SLOTS = 576,
    RING_BYTES = RING_SLOTS * SLOT_BYTES,
    RING_WINDOW = 32,  /* with so many pieces that are not released, the child begins no other */
    RELEASE_BATCH = 8, /* a client may keep fewer pieces than this for any time */

    TAG_LENGTH_MAXIMUM = 255,
    LISTING_BYTES_MAXIMUM = 256 << 20,
};

/* Comes with the descriptor of a `struct shared_totals`. */
struct greeting {
    uint32_t version;
    struct transfer_options options;
};

struct shared_totals {
    struct transfer_counters counters;
    atomic_int_least64_t clock_offset; /* the server's time minus ours, in seconds */
    atomic_uint width;                 /* see transfer_width() */
};

enum command_kind { COMMAND_SUBMIT = 1, COMMAND_RELEASE };

/* From the client. It ends after its last segment. There `fd` is a position among the descriptors
 * that come with it, or -1. */
struct channel_command {
    uint32_t kind;     /* enum command_kind */
    uint32_t released; /* COMMAND_RELEASE: the number of pieces. The rest is for COMMAND_SUBMIT. */
    uint32_t id;
    uint32_t verb; /* enum transfer_verb */
    struct object object;
    uint64_t offset, length;
    bool fresh, exclusive;
    char tag[TAG_LENGTH_MAXIMUM + 1];
    struct transfer_segment segments[];
};

enum reply_kind { REPLY_PIECE = 1, REPLY_DONE };

struct reply_head {
    uint32_t kind; /* enum reply_kind */
    uint32_t id;
    uint32_t slot, length; /* these and the next only with REPLY_PIECE */
    uint64_t offset;
};

/* From the child. Only a request that has failed has more than the head. */
struct channel_reply {
    struct reply_head head;
    struct error_packet failure;
};

/* Whether the text has the characters and the length of a tag. */
bool tag_is_valid(const char *tag);

/* Returns the most bytes that the answer to a request can have. `length` is that of its range. */
uint64_t answer_limit(enum transfer_verb verb, uint64_t length);

/* Whether a reply of `length` bytes is well-formed, for a request that has received `received`
 * bytes so far. */
bool reply_is_valid(const struct channel_reply *reply, size_t length,
                    const struct transfer_request *request, uint64_t received);

/* Returns the result of a valid REPLY_DONE. Gives the error only codes and numbers that a store can
 * cause, and a printable message. */
int reply_result(const struct channel_reply *reply, size_t length, struct error *error);
