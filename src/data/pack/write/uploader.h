/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Uploads the full packs of a plan. Each is encoded by a thread, named together with others, looked
 * up in the store and sent, while another thread adds it to the cache. Only uploader_await_cache()
 * and uploader_wait() wait.
 */
#pragma once

#include "data/pack/write/pipeline.h"
#include "data/pack/write/plan.h"

struct uploader;

/* The arguments must outlive it. `event` is a non-blocking eventfd(2) for all
 * thread pools of the process. The caller frees the uploader, also after a failure. */
int uploader_start(const struct pipeline_setup *setup, struct pack_plan *plan, int event,
                   struct uploader **ret_uploader, struct error *error);

/* See packer_raise_priority(). */
void uploader_raise_priority(struct uploader *uploader);

/* The plan has got its last pack, so none waits for more to be named with it. */
void uploader_expect_end(struct uploader *uploader);

/* Goes on with what threads have finished, and begins to encode the packs for which there is room.
 * Asks the store for the packs of other snapshots that the plan wants, and records the answers. */
int uploader_advance(struct uploader *uploader, struct error *error);

/* Goes on with what the store has answered. If there is nothing, waits up to `timeout_msec` (-1: no
 * limit) until there is, a thread finishes a job, or `fd` is readable. */
int uploader_wait(struct uploader *uploader, int fd, int timeout_msec, struct error *error);

/* Sends the manifest or the table, whose media type is `layer`. Encrypts it if there is a key. */
int uploader_put_layer(struct uploader *uploader, const char *layer, const void *data,
                       size_t length, struct object *ret_object, struct error *error);

struct uploader_load {
    unsigned working; /* jobs of its encoders */
    unsigned unnamed; /* packs that it has taken from the plan */
    unsigned requests;
    unsigned confirming; /* of the requests */
};

struct uploader_load uploader_load(const struct uploader *uploader);

/* Returns when the cache has the packs, or `fd` is readable. */
void uploader_await_cache(struct uploader *uploader, int fd);

/* `uploader` may be NULL. */
void uploader_free(struct uploader *uploader);
