/* SPDX-License-Identifier: Apache-2.0 */
/* A request of a client, from its arrival to its result. Its attempts write one answer together. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "data/remote/protocol.h"
#include "programs/transfer/schedule/outlet.h"

struct lane;
struct run;

struct job {
    /* These never change. The segments have our descriptors. */
    struct channel_command *command;
    size_t segment_count;
    struct open_file **files;
    size_t file_count;
    struct outlet *outlet;

    /* The answer, under `lock`. */
    pthread_mutex_t lock;
    atomic_uint_least64_t delivered;
    int slot; /* has the last `fill` bytes that were delivered; -1: none */
    size_t fill;
    bool closed;

    /* The rest is under the lock of the scheduler. */
    struct job *next;
    struct lane *lane;
    struct run *runs;
    bool finished;  /* the client has the result */
    bool decided;   /* `result` is final, but the client does not have it yet */
    bool answering; /* a thread writes a document or listing */
    bool probed;    /* whether its object has arrived */
    int result;     /* this and the next two: of the last attempt that has ended */
    struct error error;
    bool may_pass; /* the error is worth another attempt after a pause */
    unsigned failures, repeats, hedges;
    unsigned takeovers; /* of work for which other attempts wait (hedge.c) */
    unsigned streak;    /* failures since the last progress */
    unsigned excused;   /* seconds of pauses that the server has asked for */
    uint64_t begun_usec, not_before_usec, progress_usec;
    uint64_t lost_usec; /* before `progress_usec`: with answers that stalled and were replaced */
    uint64_t progress_mark, counted_mark; /* bytes: at `progress_usec`, and in the totals */
};

/* Copies a COMMAND_SUBMIT of `length` bytes. Takes the descriptors, which end with -1, and replaces
 * them by that. "system". */
int job_new(const struct channel_command *command, size_t length, int *fds, struct outlet *outlet,
            struct job **ret_job, struct error *error);
void job_free(struct job *job);

DEFINE_CLEANUP(free_job, struct job *, job_free)

/* Whether a late attempt could undo what a later request does. */
bool job_is_ordered(const struct job *job);

/* Whether `job` has to wait until all attempts of `earlier` have ended. */
bool job_follows(const struct job *job, const struct job *earlier);

bool job_has_answer(const struct job *job);

/* Adds bytes that begin at `offset` of the answer, except those that it has already. Waits for the
 * client as outlet_take_slot() does. Returns the number of new bytes, or -1 if it has stopped. */
int64_t job_write(struct job *job, uint64_t offset, const void *data, size_t length,
                  struct watch *watch, const atomic_bool *stop);

/* Passes on the bytes that do not fill a slot. */
void job_flush(struct job *job);

/* Sends the result. Nothing can be written afterwards. */
void job_send_result(struct job *job, int result, const struct error *error);
