/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Requests to an object store. A child process, stasis-transfer, talks to the network; a second
 * one reads the credentials for it. It repeats what fails, and limits time, rate and connections.
 * Nothing that it returns is trusted.
 *
 * Buckets, registries and folders look alike here. An *object* never changes, and is named by its
 * SHA-256. A *tag* names a small document (data/format/artifact.h), and can be replaced. It has the
 * characters [A-Za-z0-9._-], and does not begin with '.' or '-'.
 *
 * Codes: those of base/basic/catalogue-store.def, "disk-full", and those of interrupt_check(). What
 * does not exist is -ENOENT with "store-not-found", and no other failure is -ENOENT.
 */
#pragma once

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/cleanup.h"
#include "base/basic/error.h"
#include "data/format/artifact.h"
#include "data/remote/location.h"

struct transfer;
struct transfer_channel;

struct transfer_options {
    uint64_t rate;        /* bytes in a second; 0: as $STASIS_STORE_RATE says, or no limit */
    unsigned connections; /* the most at a time; 0: as $STASIS_STORE_CONNECTIONS says */

    /* For a caller that would rather wait than fail. A store that can't be reached from the start
     * gets so many seconds, at most $STASIS_STORE_TIMEOUT, and any store is asked often while it is
     * away. 0: its address may be wrong, so it gets only a moment. */
    unsigned outage_seconds;

    bool has_keys; /* so the child warns if it can't isolate itself fully */
};

/* Totals since transfer_start(), in memory that the children of the process share. */
struct transfer_counters {
    atomic_uint_least64_t received, sent; /* bytes of objects */
    atomic_uint_least64_t cached;         /* bytes that were read from the cache instead */
    atomic_uint_least64_t requests, retries;
    atomic_uint_least64_t hedges;         /* second requests for stragglers */
    atomic_uint_least64_t ignored_ranges; /* answers with a whole object instead of a range */
};

/* Starts the child. Does not wait for it, and sends no request. The caller must not have threads.
 * The child ends with the caller, and ignores the signals of the terminal, so that the caller can
 * still clean up. `options` may be NULL. */
int transfer_start(const struct location *location, const struct transfer_options *options,
                   struct transfer **ret_transfer, struct error *error);

/* `transfer` may be NULL. */
void transfer_free(struct transfer *transfer);

DEFINE_CLEANUP(free_transfer, struct transfer *, transfer_free)

struct transfer_counters *transfer_counters(const struct transfer *transfer);

/* Returns how many requests the child runs at a time, for now. The others wait. */
unsigned transfer_width(const struct transfer *transfer);

/* Whether the store is a folder of this machine, and not a server. */
bool transfer_is_local(const struct transfer *transfer);
/* Whether objects can come only from the server that has the tags. Not so with a mirror, or with a
 * registry, which has mirrors of its own and redirects. This does not rely on the child. */
bool transfer_has_one_origin(const struct transfer *transfer);

/* The only descriptor that a child of the caller has to keep open to use the transfer. */
int transfer_fd(const struct transfer *transfer);

/* Whether the store has answered, but refuses this very request. It may then still serve others:
 * one object can be archived, locked or denied, or lie on a bad block of a disk. */
static inline bool transfer_error_is_refusal(const struct error *error)
{
    return error_is(error, "store-refused") || error_is(error, "store-denied") ||
           error_is(error, "store-folder");
}

/* --- many requests at a time --- */

enum transfer_verb {
    TRANSFER_OBJECT_GET,
    TRANSFER_OBJECT_PUT,
    TRANSFER_OBJECT_HEAD, /* succeeds if it can be read, and has this length */
    TRANSFER_OBJECT_DELETE,
    TRANSFER_OBJECT_LIST,
    TRANSFER_TAG_GET,
    TRANSFER_TAG_PUT,
    TRANSFER_TAG_DELETE,
    TRANSFER_TAG_LIST,
};

/* A part of what is sent: a range of a file that does not change meanwhile. The child gets the
 * descriptor, so open it only for reading, and without O_DIRECT. */
struct transfer_segment {
    int fd; /* -1: zeros */
    uint64_t offset, length;
};

enum { TRANSFER_SEGMENTS_MAXIMUM = 1024, TRANSFER_FILES_MAXIMUM = 128 /* different descriptors */ };

struct transfer_request;

typedef void transfer_receive(struct transfer_request *request, uint64_t offset, const void *data,
                              size_t length);

/* It belongs to the channel until it is complete. */
struct transfer_request {
    enum transfer_verb verb;
    struct object object;
    const char *tag; /* with TRANSFER_TAG_LIST: how the tags begin */

    uint64_t offset, length; /* TRANSFER_OBJECT_GET: a range within the object, not empty */
    bool fresh;              /* the same: the last answer was wrong, so no mirror is asked */
    bool exclusive; /* TRANSFER_TAG_PUT: -EEXIST if it exists. Some servers don't notice. */

    /* What a PUT sends. The descriptors may be closed after transfer_submit(). */
    const struct transfer_segment *segments;
    size_t segment_count;

    /* Takes the answer of a GET or LIST, within transfer_complete(): in order, each byte once, and
     * never more than was asked for. `offset` counts from the beginning of the answer. The memory
     * is shared with the child, and valid only during the call: copy it, and check the copy. */
    transfer_receive *receive;

    int result;         /* 0 or a negative errno, once it is complete */
    struct error error; /* the owner releases it */
};

/* Bytes that don't match their digest may have been damaged on their way, or by a mirror. They are
 * requested so many times in all. */
enum { TRANSFER_GET_ATTEMPTS = 3 };

/* Returns the request for one of these attempts, counted from 0. Only the first may use a
 * mirror. */
static inline struct transfer_request transfer_get_request(const struct object *object,
                                                           uint64_t offset, uint64_t length,
                                                           unsigned attempt,
                                                           transfer_receive *receive)
{
    return (struct transfer_request){.verb = TRANSFER_OBJECT_GET,
                                     .object = *object,
                                     .offset = offset,
                                     .length = length,
                                     .fresh = attempt > 0,
                                     .receive = receive};
}

/* A channel belongs to one thread, of this process or of any child that it has forked since
 * transfer_start(). Freeing it, or the end of its process, cancels its pending requests. */
int transfer_channel_new(struct transfer *transfer, struct transfer_channel **ret_channel,
                         struct error *error);
void transfer_channel_free(struct transfer_channel *channel);

DEFINE_CLEANUP(free_transfer_channel, struct transfer_channel *, transfer_channel_free)

/* Adds a request; any number may be pending. They begin in the order in which they came. A failure
 * is reported by transfer_complete(). */
void transfer_submit(struct transfer_channel *channel, struct transfer_request *request);

/* Returns any pending request that is complete. NULL: there was none within `timeout_msec` (0:
 * does not wait; -1: no limit), a signal has arrived, or nothing is pending. */
struct transfer_request *transfer_complete(struct transfer_channel *channel, int timeout_msec);

/* For poll(2), after transfer_complete() has returned NULL: it is readable when an answer
 * arrives. */
int transfer_channel_fd(const struct transfer_channel *channel);

/* Lets all pending and later requests complete at once, with -ECANCELED. Any thread may call it. */
void transfer_cancel(struct transfer_channel *channel);

/* --- one request, and wait; these obey interrupt_check() --- */

struct transfer_entry {
    char *name;     /* a tag, or the hexadecimal digest of an object */
    uint64_t bytes; /* this and the next only for objects */
    int64_t date;   /* of the last PUT, by the server's clock, in seconds since 1970 */
};

struct transfer_listing {
    struct transfer_entry *entries; /* of all pages, in any order */
    size_t count;
};

#define TRANSFER_LISTING_INIT ((struct transfer_listing){0})

void transfer_listing_done(struct transfer_listing *listing);

/* Sends bytes from memory, and returns their name. */
int transfer_put_object(struct transfer *transfer, const void *data, size_t length,
                        struct object *ret_object, struct error *error);

/* Returns a whole object, followed by a zero byte. The caller has limited its length, and frees it.
 * Checks the digest, and asks again if it is wrong. "snapshot-damaged": it stays wrong. */
int transfer_get_object(struct transfer *transfer, const struct object *object, void **ret_data,
                        struct error *error);

/* A registry has neither TRANSFER_OBJECT_LIST nor TRANSFER_OBJECT_DELETE. It removes objects itself
 * that no tag needs. */
int transfer_list_objects(struct transfer *transfer, struct transfer_listing *ret_listing,
                          struct error *error);
int transfer_delete_object(struct transfer *transfer, const struct object *object,
                           struct error *error);

/* The document has at most ARTIFACT_BYTES_MAXIMUM. The caller frees it. */
int transfer_get_tag(struct transfer *transfer, const char *tag, char **ret_document,
                     struct error *error);

/* "store-tag-exists" (-EEXIST): see `exclusive` above. A repeated request may find its own tag. */
int transfer_put_tag(struct transfer *transfer, const char *tag, const char *document,
                     bool exclusive, struct error *error);

/* Also succeeds if there is no such tag. A registry removes all tags with the same document. */
int transfer_delete_tag(struct transfer *transfer, const char *tag, struct error *error);

/* A repository that does not exist yet is empty. */
int transfer_list_tags(struct transfer *transfer, const char *prefix,
                       struct transfer_listing *ret_listing, struct error *error);

/* Returns the time by the server's clock, in seconds since 1970, as far as its answers have shown
 * it; else by ours. Machines that share a store need not agree on the time. */
int64_t transfer_date(const struct transfer *transfer);

/* From now on, waiting for one request ignores interrupt_check(), and gives up after `seconds`
 * instead; 0 ends that. For cleaning up after an interruption. */
void transfer_set_grace(struct transfer *transfer, unsigned seconds);
