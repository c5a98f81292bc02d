/* SPDX-License-Identifier: Apache-2.0 */
/* The state of one request of a wire, for the files that implement programs/transfer/wire/wire.h.
 */
#pragma once

#include "base/basic/text.h"
#include "base/http/curl-shared.h"
#include "programs/transfer/wire/addresses.h"
#include "programs/transfer/wire/network.h"
#include "programs/transfer/wire/route.h"
#include "programs/transfer/wire/segments.h"
#include "programs/transfer/wire/trust.h"

struct wire_call {
    struct wire *wire;
    const struct wire_request *request;
    const struct route *route;
    CURL *easy;
    struct curl_slist *header_list, *resolve_list;
    struct address_choice choice;
    X509_STORE *authorities;
    bool all_authorities;

    bool connected;
    char peer[INET6_ADDRSTRLEN];

    struct segment_reader reader;
    uint64_t length, given; /* of the request's body: in all, and so far to libcurl */

    struct wire_answer answer;
    size_t header_count, header_bytes;
    bool has_headers; /* all of them, of the final answer */
    struct buffer body;
    uint64_t received; /* of the body */
    uint64_t arrivals; /* counts headers and parts of the body */
    bool stopped;      /* by `receive` */

    uint64_t begun_usec;
    /* From then until it had a connection, until the headers, and until the end. */
    uint64_t connect_usec, answer_usec, total_usec;

    struct error failure; /* why a callback has ended the transfer */
    char problem[CURL_ERROR_SIZE];
};

/* Sets all options of `easy`. */
int wire_call_configure(struct wire_call *call, struct error *error);

/* Sets the callbacks that move the bodies and collect the headers. */
bool wire_call_set_callbacks(struct wire_call *call);
