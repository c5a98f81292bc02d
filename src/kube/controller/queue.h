/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A work queue of keys. A key is in the queue at most once, and is never processed twice at the
 * same time. If it is added while it is processed, it is processed again afterwards. The work is
 * asynchronous: a function starts it, and kube_queue_done() ends it.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/loop/loop.h"

struct kube_queue;

/* Starts the work on a key, which belongs to the queue. Call kube_queue_done() at the end, within
 * this function or later. */
typedef void kube_work_function(struct kube_queue *queue, const char *key, void *context);

struct kube_queue_options {
    unsigned at_once;          /* number of keys processed in parallel; 0: 1 */
    unsigned retry_least_msec; /* 0: 5 */
    unsigned retry_most_msec;  /* 0: 300,000 */
    bool paused;               /* starts no work before kube_queue_pause(queue, false) */
    kube_work_function *work;
    void *context;
};

struct kube_queue *kube_queue_new(struct loop *loop, const struct kube_queue_options *options);

/* Afterwards, kube_queue_done() must not be called. Accepts NULL. */
void kube_queue_free(struct kube_queue *queue);

/* While the queue is paused, no work starts. Current work continues, and keys stay in the queue. */
void kube_queue_pause(struct kube_queue *queue, bool paused);

/* Processes the key as soon as possible, but never within this call. */
void kube_queue_add(struct kube_queue *queue, const char *key);

/* Processes the key after a delay. If it is added several times, the earliest time counts. */
void kube_queue_add_after(struct kube_queue *queue, const char *key, uint64_t delay_usec);

enum kube_outcome {
    KUBE_WORK_DONE,  /* resets the count of failures */
    KUBE_WORK_RETRY, /* repeats after a pause, which doubles with each failure up to the maximum */
};

void kube_queue_done(struct kube_queue *queue, const char *key, enum kube_outcome outcome);

/* The number of consecutive retries of the key. */
unsigned kube_queue_failures(const struct kube_queue *queue, const char *key);

bool kube_queue_is_working(const struct kube_queue *queue, const char *key);
size_t kube_queue_waiting(const struct kube_queue *queue); /* including delayed keys */
size_t kube_queue_working(const struct kube_queue *queue);
