/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parallel copy engine. It copies the bytes of a list of objects (files, memory ranges, device
 * memory, remote objects) from a source through buffers to a sink. Both are endpoints. An endpoint
 * accepts requests (`submit`) and finishes them later (`complete`), so that reading and writing
 * overlap. Simple endpoints finish a request within `submit`. This is how different kinds of
 * endpoints work:
 *
 *   pread, process_vm_readv, checksums  finish within `submit`; threads make them parallel
 *   blobs (io_uring, a remote store)    one queue for each thread (`open`); `cancel` wakes it
 *   device memory                       one stream for each thread; pinned buffers from the job;
 *                                       zeros found on the device are reported, not copied
 *
 * The engine divides objects into ranges, and a thread divides each of its ranges into pieces.
 * Every piece has its own buffer, and a thread can work on pieces of several ranges at the same
 * time. The same thread submits and completes a request. So endpoints need no locks for data that
 * belongs to a range or a thread.
 *
 * With one thread the engine runs in the calling thread and starts no other. With more threads the
 * caller must be a leaf (data/copy/helper.h).
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "data/copy/progress.h"

enum {
    COPY_ALIGNMENT = 4096,            /* of buffers, and of pieces within an object */
    COPY_BUFFER_DEFAULT = 256 * 1024, /* small enough to stay in the cache of the processor */
    COPY_RANGE_DEFAULT = 64 * 1024 * 1024,
    COPY_ZERO_GRAIN = 64 * 1024, /* the engine searches for zeros in units of this size */
    COPY_THREADS_MAXIMUM = 64,
    COPY_PENDING = 1, /* returned by `submit`: `complete` will return the request later */
};

/* The part of an object that one thread copies. */
struct copy_range {
    size_t object;   /* index */
    uint64_t offset; /* a multiple of the job's range size */
    uint64_t length;
};

/* A request to read a piece into a buffer or to write it from there. It belongs to the endpoint
 * from `submit` until it is complete. */
struct copy_request {
    size_t object;
    uint64_t offset; /* in the object */
    uint64_t length; /* at most the job's buffer size, except for zeros */
    /* A source fills the buffer, a sink reads it. It is aligned to COPY_ALIGNMENT, and its size is
     * `length` rounded up to a multiple of that, because direct I/O reads whole blocks. */
    void *buffer;
    /* The piece is zero. A source may set this instead of filling the buffer. A sink gets such
     * requests, without a buffer, only with `takes_zeros` or `takes_holes`. */
    bool zero;
    void *cursor;       /* from `begin` */
    int result;         /* 0 or a negative errno; set by the endpoint before `complete` */
    struct error error; /* optional, with a negative result; the engine adds object and offset */
    uint64_t moved;     /* optional: bytes copied so far, for the offset in error messages */
    void *own;          /* for use by the endpoint */
};

/* The functions of an endpoint. `context` is the one that `open` returned for the thread. Without
 * `open` it is that of the endpoint, which all threads share. The errors of `open`, `begin` and
 * `end` have to name the object. */
struct copy_endpoint_ops {
    /* Optional. Called when a thread of the job starts, and when it ends. All its requests are
     * complete then. */
    int (*open)(void *endpoint, unsigned thread, void **ret_context, struct error *error);
    void (*close)(void *context);

    /* Optional. Called before the first request of a range, and after the last one is complete.
     * `*ret_cursor` is passed with each request of the range. `complete`: the whole range was
     * copied. */
    int (*begin)(void *context, const struct copy_range *range, void **ret_cursor,
                 struct error *error);
    int (*end)(void *context, void *cursor, const struct copy_range *range, bool complete,
               struct error *error);

    /* Starts a request. Returns 0 if it is already complete, COPY_PENDING, or a negative errno if
     * it has failed. An endpoint may postpone the work until `complete`, which is always called. An
     * endpoint that wraps another one passes on the same request (data/snapshot/verify.c). */
    int (*submit)(void *context, struct copy_request *request);

    /* Returns any pending request that is complete. -EAGAIN: no request is complete yet. With
     * `wait` the function blocks until one is, and returns -EAGAIN only after a signal or `cancel`.
     * NULL for endpoints that never return COPY_PENDING. */
    int (*complete)(void *context, struct copy_request **ret_request, bool wait);

    /* Optional. Called when the job stops early. All requests that are pending or still submitted
     * have to become complete soon, with any result. May be called by any thread between `open` and
     * `close`, also while another thread waits in `complete`. Must not block. */
    void (*cancel)(void *context);

    /* Optional. Returns the name of the object of a request for error messages. The caller frees
     * it. */
    char *(*name)(void *context, const struct copy_request *request);

    /* Optional, for sources. Returns how many bytes from `offset` on are zero, up to `length`, as
     * far as this is known without reading them. */
    uint64_t (*zeros)(void *context, void *cursor, size_t object, uint64_t offset, uint64_t length);

    /* Optional, for sources that choose the pieces themselves. Returns the length of the piece at
     * `offset`, within its range. What the buffer contains is then up to the source and the sink,
     * so the piece may be longer than the buffer. */
    uint64_t (*piece_length)(void *context, size_t object, uint64_t offset);

    /* Optional, for sources with pending requests. Whether another one would only wait behind them.
     * The engine then leaves its other buffers alone, so they need no pages. `complete` returns
     * -EAGAIN when that changes. */
    bool (*is_saturated)(void *context);

    /* Optional, for sinks. Returns memory in which the sink wants the next piece, or NULL. If it
     * can, the engine lets the source read the piece there instead of into a buffer. The sink gets
     * it as one or more requests, whose buffers are parts of this memory. */
    void *(*provide_buffer)(void *context, size_t size);

    /* For sinks: the engine searches all data for zeros and submits these as requests with `zero`,
     * which can have any length. */
    bool takes_zeros;
    /* For sinks: the engine submits requests with `zero` only for data that the source reports as
     * zero, and does not search other data. */
    bool takes_holes;
    /* For sinks: the pieces of a range are submitted in the order of their offsets, as a running
     * checksum requires. Otherwise each piece is submitted as soon as it was read. Ranges have no
     * order: if a whole object has to be in order, the job's range must be as large as the
     * object. */
    bool in_order;
    /* The error of a request is complete, and the engine adds no object and offset. */
    bool describes_errors;
};

struct copy_endpoint {
    const struct copy_endpoint_ops *ops;
    void *context;
    /* Optional, for a source that is only fast with these `size` and `maximum` of copy_buffers. */
    size_t buffer_size, buffers;
};

/* Allocates the buffers of a job, for example pinned memory or buffers that several jobs share.
 * Only the thread that calls copy_run() uses these functions. */
struct copy_buffer_ops {
    /* Returns a buffer of `size` bytes, aligned to COPY_ALIGNMENT, or NULL if no more are
     * available. The job then uses those that it has, and fails only if it has none. */
    void *(*get)(void *context, size_t size);
    /* Releases a buffer. Called for all buffers before copy_run() returns, also after errors. */
    void (*put)(void *context, void *buffer);
};

struct copy_buffers {
    const struct copy_buffer_ops *ops; /* NULL: ordinary memory */
    void *context;
    size_t size;    /* of each; a multiple of COPY_ALIGNMENT; 0: COPY_BUFFER_DEFAULT */
    size_t maximum; /* number of buffers for the whole job, which also limits the threads; 0: one
                       for each thread, or four if an endpoint has pending requests */
};

struct copy_job {
    const uint64_t *sizes; /* bytes of each object */
    size_t count;
    struct copy_endpoint source;
    struct copy_endpoint sink;
    struct copy_buffers buffers;
    uint64_t range;   /* size of a range in bytes, a multiple of COPY_ALIGNMENT; 0:
                         COPY_RANGE_DEFAULT */
    unsigned threads; /* 0: one for each processor that this process may use, at most 16 */
    /* The objects are divided into this many parts. Each thread begins with another one, and helps
     * with the next when that is done. 0: one, so all threads work on the same objects. */
    unsigned lanes;
    bool ignores_interrupts;         /* for work that undoes an interrupted one */
    const struct progress *progress; /* may be NULL; called in the calling thread */
};

/*
 * Runs a job and waits for its end. The first error stops all threads, and is returned with the
 * name of the object and the offset. A signal that base/basic/interrupt.h has recorded is such an
 * error
 * ("interrupted"). If an endpoint returns only an errno, the code is "copy-read", "copy-write" or
 * "disk-full".
 */
int copy_run(const struct copy_job *job, struct error *error);

/* Returns the number of threads for `wanted`, as in copy_job: 0 selects it by the processors. */
unsigned copy_threads(unsigned wanted);

/* Returns the code for a failed write with this errno: "disk-full" if the disk is full, else
 * `code`. */
const char *copy_write_code(int number, const char *code);
