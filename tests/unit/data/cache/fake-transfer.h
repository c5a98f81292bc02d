/* SPDX-License-Identifier: Apache-2.0 */
/* The channels of data/remote/transfer.h for objects in memory. Answers come in random pieces and
 * in random order. */
#pragma once

#include "data/remote/transfer.h"

enum { FAKE_OBJECTS = 64 };

struct fake_object {
    struct object object;
    const unsigned char *data; /* NULL: it is missing */
    atomic_uint_least64_t sent;
};

/* It is in memory that child processes share. */
struct transfer {
    struct transfer_counters counters;
    struct fake_object objects[FAKE_OBJECTS];
    size_t count;
    bool one_origin;     /* see transfer_has_one_origin() */
    bool bad_mirror;     /* answers are wrong unless they are fresh */
    const char *failure; /* the code with which all requests fail, or NULL */
    atomic_bool silent;  /* nothing is answered for now */
    atomic_uint channels;
};

struct transfer *fake_transfer_new(void);
void fake_transfer_free(struct transfer *transfer);

/* `data` remains the caller's, who may damage it afterwards. */
struct object fake_transfer_add(struct transfer *transfer, const void *data, size_t length);
struct fake_object *fake_transfer_find(struct transfer *transfer, const struct object *object);

/* Sets all counts to zero. */
void fake_transfer_forget(struct transfer *transfer);
