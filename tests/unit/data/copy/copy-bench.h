/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A job of the copy engine between two simulated devices. Each is a thread that completes requests
 * out of order, and fails where the test wants it.
 */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "data/copy/engine.h"

enum {
    BUFFER = 65536,
    BUFFERS_MAXIMUM = 24,
    OBJECTS = 5,
};

extern const uint64_t bench_sizes[OBJECTS];

/* A ring of buffers in one aligned piece of memory. */
struct ring {
    char *memory;
    size_t available;
    bool out[BUFFERS_MAXIMUM];
    atomic_bool busy[BUFFERS_MAXIMUM]; /* between the source's request and the end of the sink's */
    atomic_size_t in_use, most_in_use;
    size_t gets, puts;
    pthread_t thread;
};

enum point { NOWHERE, OPEN, BEGIN, SUBMIT, COMPLETE, END, POINTS };

/* A source or a sink that copies objects in memory. */
struct endpoint {
    char *const *objects;
    struct ring *ring; /* NULL: buffers are not checked */
    bool writes;
    bool in_order;
    bool patient;    /* completes only when the engine waits for it, the newest first */
    bool finds_zero; /* reports zeros instead of reading them */
    bool hangs;      /* completes nothing of object 0 before it is cancelled */
    enum point fails;
    size_t fail_object;
    uint64_t fail_offset;
    atomic_size_t opened, closed, begun, ended, whole, submitted, completed, cancelled;
    atomic_size_t out_of_order; /* requests submitted before others of lower offsets */
    atomic_uint_least64_t zeros;
    struct endpoint *other;
    atomic_size_t
        others_submitted; /* requests of the other endpoint when the first completed here */
};

extern const struct copy_endpoint_ops device_ops, ordered_ops, sparse_ops, sparse_ordered_ops;

/* A job between two devices, with a ring of buffers. */
struct bench {
    char *from[OBJECTS], *to[OBJECTS];
    struct ring ring;
    struct endpoint source, sink;
    struct copy_job job;
};

void bench_make(struct bench *bench, unsigned threads, size_t buffers);
void bench_free(struct bench *bench);

/* Runs the job, which has to copy everything. */
void bench_copy(struct bench *bench);

/* Fails the test if something that was opened, begun or taken was not given back. */
void bench_check_balance(const struct bench *bench);
