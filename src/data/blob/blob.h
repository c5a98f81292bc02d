/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Reads the bytes of a snapshot's files, wherever they are. A blob is one file, and `struct blobs`
 * is the set of a version. Reads are asynchronous, because a remote store is only fast with many of
 * them in flight: each thread has a queue, starts reads there, and gets them back in any order.
 *
 * The bytes are not compared with the manifest. Functions return 0 or a negative errno, and their
 * callers choose the code, unless blobs_explain() has one. Blobs and their set may be used by
 * several threads, and in children of the process that has opened them. An implementation starts no
 * thread, except for BLOB_QUEUED (base/basic/leaf.h).
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"

struct cache;
struct chunk_table;
struct chunked_file;

enum { BLOB_PENDING = 1 /* returned by `read`: `complete` will return the read later */ };

/* How a queue reads local files (data/blob/file.h), and those in the cache of a remote store. With
 * BLOB_AHEAD a remote store fetches only what its cache will keep. */
enum blob_access {
    BLOB_CACHED, /* through the page cache */
    BLOB_AHEAD,  /* into the page cache; the buffer may stay as it is */
    BLOB_DIRECT, /* past the page cache where that is faster */
    BLOB_QUEUED, /* the same with io_uring; only in a leaf process */
};

/* Why the files of a remote store will be read. */
enum blobs_purpose {
    BLOBS_VERIFY,   /* from the store itself */
    BLOBS_PREFETCH, /* through the cache */
    BLOBS_RESTORE, /* the same while that costs no time; without a cache, through a little memory */
};

/* The bases of what an implementation allocates. */
struct blobs {
    const struct blob_ops *ops;
    bool remote;    /* each read waits long, so reads should be large and many */
    bool is_signed; /* checksums alone don't vouch for bytes */
    /* For object stores, after blobs_prepare(). */
    const struct chunk_table *table; /* data/format/chunks.h */
    struct cache *cache;             /* NULL: reads are not kept */
    bool cached;                     /* it has everything, so reads are as fast as local ones */
    uint64_t step_memory;            /* by blobs_leave_memory(); 0: it was not called */
};

struct blob {
    struct blobs *blobs;
    int fd; /* of the file if it is a local one, else -1; belongs to the blob */
    const struct chunked_file *chunks; /* a read costs whole ones; NULL: it has no chunks */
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
    /* The caller has checksums of its own, so bytes may come from the cache or the store without a
     * check. The queue then sets `unchecked`. If such a read fails or has wrong bytes, the caller
     * repeats it without `caller_checks`, which repairs the cache. */
    bool caller_checks, unchecked;
    size_t done; /* 0 at first; in the end less than `length` only at the end of the blob */
    int result;  /* 0 or a negative errno; set before `complete` returns the read */
};

struct blob_ops {
    /* Optional. See blobs_prepare(). */
    int (*prepare)(struct blobs *blobs, enum blobs_purpose purpose, struct error *error);

    /* Optional. See blobs_yield_ahead(). */
    void (*yield_ahead)(struct blobs *blobs);
    /* Optional. Returns the failure for which a function has returned -EREMOTEIO. */
    int (*explain)(struct blobs *blobs, struct error *error);
    /* Optional. See blobs_name_damage(). Returns only the clause. */
    char *(*name_damage)(const struct blobs *blobs, const struct chunked_file *file);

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

    /* Optional. Whether the pending reads keep the store busy, if so many threads do the same. */
    bool (*is_saturated)(struct blob_queue *queue, unsigned threads);

    /* Returns any pending read that is complete. -EAGAIN: no read is. With `wait` it blocks
     * until one is, and returns -EAGAIN only after a signal, after a fraction of a second in which
     * a remote store has completed none, or when the queue is no longer saturated. */
    int (*complete)(struct blob_queue *queue, bool wait, struct blob_io **ret_io);

    /* Optional. Lets all pending and later reads complete soon, with any result. Any thread may
     * call it, also while the owner waits in `complete`. Must not block. */
    void (*cancel)(struct blob_queue *queue);

    /* Called after all blobs are closed. */
    void (*free)(struct blobs *blobs);
};

/* Fetches what is needed to open the files of a remote store, all in one round trip. Call it first,
 * before there are threads or children. Without it, that is fetched on demand, and no cache is
 * used. Errors: those of the store, "snapshot-damaged", and those of data/format/chunks.h. */
int blobs_prepare(struct blobs *blobs, enum blobs_purpose purpose, struct error *error);

/* The loads have begun, and keep the link busy. From now on, reads with BLOB_AHEAD in any process
 * leave to them what they can fetch as well, which saves a way through the cache. */
void blobs_yield_ahead(struct blobs *blobs);

/* Looks at the result of opening or reading a blob. If the store has failed or the wait for it was
 * interrupted, returns that error with its own code. Otherwise returns 0. */
int blobs_explain(struct blobs *blobs, int result, struct error *error);

/* Whether such a result proves that a remote store has wrong bytes (-EBADMSG) or lacks them
 * (-ENOENT). */
bool blobs_show_damage(const struct blobs *blobs, int result);

/* Appends to a text, which it replaces, the objects of a file that reads in any process have found
 * damaged or missing in a remote store: "; the object DIGEST is missing". `file` may be NULL. */
void blobs_name_damage(const struct blobs *blobs, const struct chunked_file *file, char **text);

/* Reports any such result that is negative: as blobs_explain() does, or as "snapshot-damaged"
 * (whose number is ENOENT for what is missing), or as "snapshot-read". */
int blobs_report(struct blobs *blobs, const char *path, int result, struct error *error);

/* Keeps all later steps from the memory that restored processes are going to take. */
void blobs_leave_memory(struct blobs *blobs, uint64_t bytes);

/* Returns how much memory one step may spend on a remote store: a small share of what the machine
 * and the control group have left. The restored processes may need the rest. */
uint64_t blobs_affordable_memory(const struct blobs *blobs);

enum { BLOB_REMOTE_READ_BYTES = 2 << 20 }; /* the shortest `read_bytes` of a window */

/* The reads that a job keeps pending with a remote store, in all its threads together. */
struct blob_window {
    unsigned reads;
    size_t read_bytes;
};

/* A store answers late, and slowly on each connection. So the window is what the threads can take
 * in about a fifth of a second: from 128 MiB to 2 GiB, whatever the size of the snapshot. It is
 * smaller if that is not affordable. */
struct blob_window blob_remote_window(const struct blobs *blobs, unsigned threads);

/* Opens a file by its path in the snapshot. Errors as for `open` above. */
int blob_open(struct blobs *blobs, const char *path, struct blob **ret_blob);

/* Reads once and waits. `ret_length` is less than `length` only at the end of the blob. */
int blob_read(struct blob *blob, uint64_t offset, void *buffer, size_t length, size_t *ret_length);

/* Both accept NULL. */
void blob_close(struct blob *blob);
void blobs_free(struct blobs *blobs);

DEFINE_CLEANUP(close_blob, struct blob *, blob_close)
DEFINE_CLEANUP(free_blobs, struct blobs *, blobs_free)
