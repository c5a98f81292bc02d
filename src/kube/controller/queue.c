/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/controller/queue.h"

#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"
#include "base/loop/timer-heap.h"
#include "kube/controller/hash.h"

struct queue_item {
    struct hash_node node; /* by key */
    struct timer_entry timer;
    bool working;
    uint64_t again_usec; /* when to repeat, if added while it is processed; else LOOP_NEVER */
    unsigned failures;
    char key[];
};

struct kube_queue {
    struct loop *loop;
    struct kube_queue_options options;
    struct hash_table items;
    struct timer_heap waiting;
    struct loop_source *timer;
    size_t working;
};

static struct queue_item *queue_item_from_timer(struct timer_entry *entry)
{
    return (struct queue_item *)(void *)((char *)entry - offsetof(struct queue_item, timer));
}

static bool queue_item_has_key(const struct hash_node *node, const void *key)
{
    return strcmp(((const struct queue_item *)node)->key, key) == 0;
}

static struct queue_item *find_queue_item(const struct kube_queue *queue, const char *key)
{
    return (struct queue_item *)hash_find(&queue->items, hash_text(key), queue_item_has_key, key);
}

static struct queue_item *get_queue_item(struct kube_queue *queue, const char *key)
{
    struct queue_item *item = find_queue_item(queue, key);
    size_t length = strlen(key);

    if (item)
        return item;
    item = allocate(sizeof *item + length + 1);
    memcpy(item->key, key, length + 1);
    item->again_usec = LOOP_NEVER;
    hash_insert(&queue->items, &item->node, hash_text(key));
    return item;
}

/* Sets the timer for the next key that can be processed. */
static void queue_schedule(struct kube_queue *queue)
{
    const struct timer_entry *first = timer_heap_first(&queue->waiting);
    bool can = first && !queue->options.paused && queue->working < queue->options.at_once;

    loop_timer_set(queue->timer, can ? first->at : LOOP_NEVER);
}

static void queue_timer(struct loop_source *source, uint64_t now_usec, void *context)
{
    struct kube_queue *queue = context;
    struct timer_entry *first = timer_heap_first(&queue->waiting);
    struct queue_item *item;

    (void)source;
    if (!first || first->at > now_usec || queue->options.paused ||
        queue->working >= queue->options.at_once) {
        queue_schedule(queue);
        return;
    }
    item = queue_item_from_timer(first);
    timer_heap_remove(&queue->waiting, first);
    item->working = true;
    queue->working++;
    queue_schedule(queue); /* one key per call, because the function may modify or free the queue */
    queue->options.work(queue, item->key, queue->options.context);
}

struct kube_queue *kube_queue_new(struct loop *loop, const struct kube_queue_options *options)
{
    struct kube_queue *queue = allocate(sizeof *queue);

    queue->loop = loop;
    queue->options = *options;
    if (!queue->options.at_once)
        queue->options.at_once = 1;
    if (!queue->options.retry_least_msec)
        queue->options.retry_least_msec = 5;
    if (!queue->options.retry_most_msec)
        queue->options.retry_most_msec = 300000;
    loop_add_timer(loop, LOOP_NEVER, queue_timer, queue, &queue->timer);
    return queue;
}

static void free_item(struct hash_node *node, void *context)
{
    (void)context;
    free(node);
}

void kube_queue_free(struct kube_queue *queue)
{
    if (!queue)
        return;
    loop_source_free(queue->timer);
    timer_heap_done(&queue->waiting);
    hash_each(&queue->items, free_item, NULL);
    hash_done(&queue->items);
    free(queue);
}

void kube_queue_pause(struct kube_queue *queue, bool paused)
{
    queue->options.paused = paused;
    queue_schedule(queue);
}

static void queue_add_at(struct kube_queue *queue, const char *key, uint64_t at)
{
    struct queue_item *item = get_queue_item(queue, key);

    /* A key is never processed twice at the same time. But the running work may have read the state
     * before this change, so kube_queue_done() queues the key again. */
    if (item->working) {
        if (at < item->again_usec)
            item->again_usec = at;
    } else if (item->timer.position == 0 || at < item->timer.at) {
        timer_heap_set(&queue->waiting, &item->timer, at);
        queue_schedule(queue);
    }
}

void kube_queue_add(struct kube_queue *queue, const char *key)
{
    queue_add_at(queue, key, loop_now(queue->loop));
}

void kube_queue_add_after(struct kube_queue *queue, const char *key, uint64_t delay_usec)
{
    queue_add_at(queue, key, loop_now(queue->loop) + delay_usec);
}

static uint64_t retry_pause(const struct kube_queue *queue, const struct queue_item *item)
{
    uint64_t least = (uint64_t)queue->options.retry_least_msec * 1000;
    uint64_t most = (uint64_t)queue->options.retry_most_msec * 1000;
    unsigned doublings = item->failures - 1;

    /* The first test keeps the shift from overflowing after many failures. */
    return doublings >= 30 || least << doublings > most ? most : least << doublings;
}

void kube_queue_done(struct kube_queue *queue, const char *key, enum kube_outcome outcome)
{
    struct queue_item *item = find_queue_item(queue, key);
    uint64_t at;

    if (!item || !item->working)
        return;
    item->working = false;
    queue->working--;
    at = item->again_usec;
    item->again_usec = LOOP_NEVER;
    item->failures = outcome == KUBE_WORK_RETRY ? item->failures + 1 : 0;
    if (outcome == KUBE_WORK_RETRY) {
        uint64_t retry_at = loop_now(queue->loop) + retry_pause(queue, item);

        at = retry_at < at ? retry_at : at;
    }
    /* The key was added again during the work, or must be retried. */
    if (at != LOOP_NEVER) {
        timer_heap_set(&queue->waiting, &item->timer, at);
    } else {
        hash_remove(&queue->items, &item->node);
        free(item);
    }
    queue_schedule(queue);
}

unsigned kube_queue_failures(const struct kube_queue *queue, const char *key)
{
    const struct queue_item *item = find_queue_item(queue, key);

    return item ? item->failures : 0;
}

bool kube_queue_is_working(const struct kube_queue *queue, const char *key)
{
    const struct queue_item *item = find_queue_item(queue, key);

    return item && item->working;
}

size_t kube_queue_waiting(const struct kube_queue *queue)
{
    return queue->waiting.count;
}

size_t kube_queue_working(const struct kube_queue *queue)
{
    return queue->working;
}
