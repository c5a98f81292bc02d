/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the bytes of a snapshot's files, wherever they are. A blob is one file, and `struct blobs`
 * is the set of a version. Reads are asynchronous, because a remote store is only fast with many of
 * them in flight: each thread has a queue, starts reads there, and gets them back in any order.
 *
 * The bytes are not verified. Functions return 0 or a negative errno, and their callers choose the
 * code. Blobs and their set may be used by several threads, and in children of the process that has
 * opened them. An implementation starts no thread, except for BLOB_QUEUED (base/basic/leaf.h).
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/cleanup.h"

enum { BLOB_PENDING = 1 /* returned by `read`: `complete` will return the read later */ };

/* How a queue reads local files (data/blob/file.h). Remote stores ignore it. */
enum blob_access {
    BLOB_CACHED, /* through the page cache */
    BLOB_AHEAD,  /* into the page cache; the buffer stays as it is if the data is there already */
    BLOB_DIRECT, /* past the page cache where that is faster */
    BLOB_QUEUED, /* the same with io_uring; only in a leaf process */
};

/* The bases of what an implementation allocates. */
struct blobs {
    const struct blob_ops *ops;
    bool remote; /* each read waits long, so reads should be large and many */
};

struct blob {
    struct blobs *blobs;
    int fd; /* of the file if it is a local one, else -1; belongs to the blob */
};

struct blob_queue {
    struct blobs *blobs;
};

/* A read. It and its buffer belong to the queue until it is complete. */
struct blob_io {
    struct blob *blob;
    uint64_t offset;
    size_t length;
    void *buffer;
    /* Optional. A queue may call it within `read` whenever `done` has grown. These bytes are final,
     * and still in the cache of the processor. */
    void (*arrived)(struct blob_io *io);
    size_t done; /* 0 at first; in the end less than `length` only at the end of the blob */
    int result;  /* 0 or a negative errno; set before `complete` returns the read */
};

struct blob_ops {
    /* -ENOENT: there is no such file. A remote store may leave that to the first read. -EINVAL: it
     * is not a regular file. */
    int (*open)(struct blobs *blobs, const char *path, struct blob **ret_blob);
    void (*close)(struct blob *blob);

    /* Optional. Returns how many threads keep the storage of a blob busy; 0: one for each
     * processor. */
    unsigned (*threads)(const struct blob *blob, enum blob_access access);

    /* A queue belongs to one thread, which has at most `depth` reads pending in it, and none when
     * it frees the queue. */
    int (*queue_new)(struct blobs *blobs, enum blob_access access, unsigned depth,
                     struct blob_queue **ret_queue);
    void (*queue_free)(struct blob_queue *queue);

    /* Starts a read. Returns 0 if it is already complete, BLOB_PENDING, or a negative errno. */
    int (*read)(struct blob_queue *queue, struct blob_io *io);

    /* Returns any pending read that is complete. -EAGAIN: there is none yet. With `wait` it blocks
     * until there is one, and returns -EAGAIN only after a signal. */
    int (*complete)(struct blob_queue *queue, bool wait, struct blob_io **ret_io);

    /* Optional. Lets all pending and later reads complete soon, with any result. Any thread may
     * call it, also while the owner waits in `complete`. Must not block. */
    void (*cancel)(struct blob_queue *queue);

    /* Called after all blobs are closed. */
    void (*free)(struct blobs *blobs);
};

/* Opens a file by its path in the snapshot. Errors as for `open` above. */
int blob_open(struct blobs *blobs, const char *path, struct blob **ret_blob);

/* Reads once and waits. `ret_length` is less than `length` only at the end of the blob. */
int blob_read(struct blob *blob, uint64_t offset, void *buffer, size_t length, size_t *ret_length);

/* Both accept NULL. */
void blob_close(struct blob *blob);
void blobs_free(struct blobs *blobs);

DEFINE_CLEANUP(close_blob, struct blob *, blob_close)
DEFINE_CLEANUP(free_blobs, struct blobs *, blobs_free)
