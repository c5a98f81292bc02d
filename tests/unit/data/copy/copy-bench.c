/* SPDX-License-Identifier: Apache-2.0 */
#include "copy-bench.h"

#include <errno.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "data/copy/zeros.h"
#include "fixture.h"

enum { BUFFER_ALIGNMENT = 2 * 1024 * 1024 }; /* more than the engine asks for */

/* The assertions of cmocka use longjmp(3), and work only in the main thread. Other threads use
 * this. */
#define REQUIRE(condition)                                                                  \
    do {                                                                                    \
        if (!(condition)) {                                                                 \
            (void)fprintf(stderr, "%s:%d: not true: %s\n", __FILE__, __LINE__, #condition); \
            abort();                                                                        \
        }                                                                                   \
    } while (0)

static void *ring_get(void *context, size_t size)
{
    struct ring *ring = context;

    REQUIRE(size == BUFFER && pthread_equal(pthread_self(), ring->thread));
    if (ring->gets == ring->available)
        return NULL;
    REQUIRE(!ring->out[ring->gets]);
    ring->out[ring->gets] = true;
    return ring->memory + ring->gets++ * BUFFER;
}

static void ring_put(void *context, void *buffer)
{
    struct ring *ring = context;
    size_t slot = (size_t)((char *)buffer - ring->memory) / BUFFER;

    REQUIRE(pthread_equal(pthread_self(), ring->thread));
    REQUIRE(slot < ring->available && ring->out[slot] && buffer == ring->memory + slot * BUFFER);
    ring->out[slot] = false;
    ring->puts++;
}

static const struct copy_buffer_ops ring_ops = {.get = ring_get, .put = ring_put};

static void ring_make(struct ring *ring, size_t available)
{
    *ring = (struct ring){.available = available, .thread = pthread_self()};
    ring->memory = aligned_alloc(BUFFER_ALIGNMENT, BUFFER_ALIGNMENT);
    assert_non_null(ring->memory);
    memset(ring->memory, 0xaa, BUFFER_ALIGNMENT);
}

static size_t ring_slot(const struct ring *ring, const void *buffer)
{
    size_t offset = (size_t)((const char *)buffer - ring->memory);

    REQUIRE(offset % BUFFER == 0 && offset / BUFFER < ring->available);
    REQUIRE(ring->out[offset / BUFFER]);
    return offset / BUFFER;
}

static void ring_take(struct ring *ring, const void *buffer)
{
    size_t in_use = atomic_fetch_add(&ring->in_use, 1) + 1, most = atomic_load(&ring->most_in_use);

    REQUIRE(!atomic_exchange(&ring->busy[ring_slot(ring, buffer)], true));
    while (in_use > most && !atomic_compare_exchange_weak(&ring->most_in_use, &most, in_use))
        ;
}

static void ring_release(struct ring *ring, const void *buffer)
{
    REQUIRE(atomic_exchange(&ring->busy[ring_slot(ring, buffer)], false));
    (void)atomic_fetch_sub(&ring->in_use, 1);
}

/* The device of one thread of the engine. */
struct device {
    struct endpoint *endpoint;
    pthread_t thread;
    pthread_mutex_t lock; /* of what follows */
    pthread_cond_t changed;
    struct copy_request *pending[BUFFERS_MAXIMUM], *complete[BUFFERS_MAXIMUM];
    size_t pending_count, complete_count;
    uint64_t random;
    bool waited_for, cancelled, closed;
};

static bool fails_here(const struct endpoint *endpoint, enum point point,
                       const struct copy_request *request)
{
    return endpoint->fails == point && request->object == endpoint->fail_object &&
           request->offset <= endpoint->fail_offset &&
           endpoint->fail_offset < request->offset + request->length;
}

static int move_bytes(struct endpoint *endpoint, struct copy_request *request)
{
    char *bytes = endpoint->objects[request->object] + request->offset;

    if (fails_here(endpoint, COMPLETE, request)) {
        request->moved = endpoint->fail_offset - request->offset;
        return error_set(&request->error, "disk-full", ENOSPC, "made to fail");
    }
    if (request->zero)
        atomic_fetch_add(&endpoint->zeros, request->length);
    else if (endpoint->writes)
        memcpy(bytes, request->buffer, request->length);
    else if (endpoint->finds_zero && copy_is_zero(bytes, request->length))
        request->zero = true;
    else
        memcpy(request->buffer, bytes, request->length);
    return 0;
}

/* With `lock` held. */
static bool device_may_work(const struct device *device)
{
    if (device->pending_count == 0)
        return false;
    if (device->cancelled)
        return true;
    if (device->endpoint->hangs && device->pending[0]->object == 0)
        return false;
    return device->waited_for || !device->endpoint->patient;
}

static void *device_main(void *argument)
{
    struct device *device = argument;

    (void)pthread_mutex_lock(&device->lock);
    for (;;) {
        struct copy_request *request;
        size_t next;

        while (!device->closed && !device_may_work(device))
            (void)pthread_cond_wait(&device->changed, &device->lock);
        if (device->pending_count == 0)
            break;
        next = device->endpoint->patient ? device->pending_count - 1
                                         : fixture_random(&device->random) % device->pending_count;
        request = device->pending[next];
        device->pending[next] = device->pending[--device->pending_count];
        device->waited_for = false;
        request->result = device->cancelled ? -ECANCELED : 0;
        (void)pthread_mutex_unlock(&device->lock);
        if (request->result == 0)
            request->result = move_bytes(device->endpoint, request);
        (void)pthread_mutex_lock(&device->lock);
        device->complete[device->complete_count++] = request;
        (void)pthread_cond_broadcast(&device->changed);
    }
    (void)pthread_mutex_unlock(&device->lock);
    return NULL;
}

static int device_open(void *context, unsigned thread, void **ret_context, struct error *error)
{
    struct endpoint *endpoint = context;
    struct device *device;

    if (endpoint->fails == OPEN)
        return error_set(error, "copy-read", EIO, "made to fail");
    device = allocate(sizeof *device);
    device->endpoint = endpoint;
    device->random = thread;
    (void)pthread_mutex_init(&device->lock, NULL);
    (void)pthread_cond_init(&device->changed, NULL);
    REQUIRE(pthread_create(&device->thread, NULL, device_main, device) == 0);
    atomic_fetch_add(&endpoint->opened, 1);
    *ret_context = device;
    return 0;
}

static void device_close(void *context)
{
    struct device *device = context;

    (void)pthread_mutex_lock(&device->lock);
    REQUIRE(device->pending_count == 0 && device->complete_count == 0);
    device->closed = true;
    (void)pthread_cond_broadcast(&device->changed);
    (void)pthread_mutex_unlock(&device->lock);
    (void)pthread_join(device->thread, NULL);
    (void)pthread_mutex_destroy(&device->lock);
    (void)pthread_cond_destroy(&device->changed);
    atomic_fetch_add(&device->endpoint->closed, 1);
    free(device);
}

struct cursor {
    uint64_t next; /* where the next request begins, if they come in order */
    unsigned pending;
};

static int device_begin(void *context, const struct copy_range *range, void **ret_cursor,
                        struct error *error)
{
    struct endpoint *endpoint = ((struct device *)context)->endpoint;
    struct cursor *cursor;

    if (endpoint->fails == BEGIN && range->object == endpoint->fail_object)
        return error_set(error, "copy-read", EIO, "made to fail");
    cursor = allocate(sizeof *cursor);
    cursor->next = range->offset;
    atomic_fetch_add(&endpoint->begun, 1);
    *ret_cursor = cursor;
    return 0;
}

static int device_end(void *context, void *cursor, const struct copy_range *range, bool complete,
                      struct error *error)
{
    struct endpoint *endpoint = ((struct device *)context)->endpoint;

    REQUIRE(((struct cursor *)cursor)->pending == 0);
    free(cursor);
    atomic_fetch_add(&endpoint->ended, 1);
    atomic_fetch_add(&endpoint->whole, complete);
    if (endpoint->fails == END && range->object == endpoint->fail_object)
        return error_set(error, "copy-read", EIO, "made to fail");
    return 0;
}

static int device_submit(void *context, struct copy_request *request)
{
    struct device *device = context;
    struct endpoint *endpoint = device->endpoint;
    struct cursor *cursor = request->cursor;

    REQUIRE(!request->error.code && request->moved == 0 && request->length > 0);
    REQUIRE(request->offset % COPY_ALIGNMENT == 0);
    if (request->offset != cursor->next) {
        REQUIRE(!endpoint->in_order);
        atomic_fetch_add(&endpoint->out_of_order, 1);
    }
    cursor->next = request->offset + request->length;
    if (endpoint->ring && !endpoint->writes)
        ring_take(endpoint->ring, request->buffer);
    atomic_fetch_add(&endpoint->submitted, 1);
    if (fails_here(endpoint, SUBMIT, request))
        return -EIO;
    cursor->pending++;
    (void)pthread_mutex_lock(&device->lock);
    device->pending[device->pending_count++] = request;
    (void)pthread_cond_broadcast(&device->changed);
    (void)pthread_mutex_unlock(&device->lock);
    return COPY_PENDING;
}

static int device_complete(void *context, struct copy_request **ret_request, bool wait)
{
    struct device *device = context;
    struct endpoint *endpoint = device->endpoint;
    struct copy_request *request = NULL;

    (void)pthread_mutex_lock(&device->lock);
    while (wait && device->complete_count == 0) {
        device->waited_for = true;
        (void)pthread_cond_broadcast(&device->changed);
        (void)pthread_cond_wait(&device->changed, &device->lock);
    }
    if (device->complete_count > 0)
        request = device->complete[--device->complete_count];
    (void)pthread_mutex_unlock(&device->lock);
    if (!request)
        return -EAGAIN;
    ((struct cursor *)request->cursor)->pending--;
    if (atomic_fetch_add(&endpoint->completed, 1) == 0 && endpoint->other)
        endpoint->others_submitted = endpoint->other->submitted;
    if (endpoint->ring && endpoint->writes)
        ring_release(endpoint->ring, request->buffer);
    *ret_request = request;
    return 0;
}

static void device_cancel(void *context)
{
    struct device *device = context;

    (void)pthread_mutex_lock(&device->lock);
    device->cancelled = true;
    (void)pthread_cond_broadcast(&device->changed);
    (void)pthread_mutex_unlock(&device->lock);
    atomic_fetch_add(&device->endpoint->cancelled, 1);
}

#define DEVICE_OPS                                                                        \
    .open = device_open, .close = device_close, .begin = device_begin, .end = device_end, \
    .submit = device_submit, .complete = device_complete, .cancel = device_cancel

const struct copy_endpoint_ops device_ops = {DEVICE_OPS};
const struct copy_endpoint_ops ordered_ops = {DEVICE_OPS, .in_order = true};
const struct copy_endpoint_ops sparse_ops = {DEVICE_OPS, .takes_zeros = true};
const struct copy_endpoint_ops sparse_ordered_ops = {DEVICE_OPS, .takes_zeros = true,
                                                     .in_order = true};

const uint64_t bench_sizes[OBJECTS] = {3000001, 0, 1, 4 * BUFFER, 1048576};

void bench_make(struct bench *bench, unsigned threads, size_t buffers)
{
    memset(bench, 0, sizeof *bench);
    for (size_t i = 0; i < OBJECTS; i++) {
        bench->from[i] = allocate(bench_sizes[i]);
        bench->to[i] = allocate(bench_sizes[i]);
        fixture_fill(bench->from[i], bench_sizes[i], i);
    }
    ring_make(&bench->ring, buffers);
    bench->source = (struct endpoint){.objects = bench->from, .ring = &bench->ring};
    bench->sink = (struct endpoint){
        .objects = bench->to, .ring = &bench->ring, .writes = true, .other = &bench->source};
    bench->job = (struct copy_job){
        .sizes = bench_sizes,
        .count = OBJECTS,
        .source = {&device_ops, &bench->source},
        .sink = {&device_ops, &bench->sink},
        .buffers = {.ops = &ring_ops, .context = &bench->ring, .size = BUFFER, .maximum = buffers},
        .range = 1048576,
        .threads = threads};
}

void bench_check_balance(const struct bench *bench)
{
    const struct endpoint *ends[] = {&bench->source, &bench->sink};

    for (int i = 0; i < 2; i++) {
        assert_int_equal(ends[i]->opened, ends[i]->closed);
        assert_int_equal(ends[i]->begun, ends[i]->ended);
    }
    assert_int_equal(bench->ring.gets, bench->ring.puts);
    assert_true(bench->ring.most_in_use <= bench->job.buffers.maximum);
}

void bench_free(struct bench *bench)
{
    for (size_t i = 0; i < OBJECTS; i++) {
        free(bench->from[i]);
        free(bench->to[i]);
    }
    free(bench->ring.memory);
}

void bench_copy(struct bench *bench)
{
    struct error error = ERROR_INIT;

    if (copy_run(&bench->job, &error) < 0)
        fail_msg("%s", error.message);
    for (size_t i = 0; i < OBJECTS; i++)
        assert_memory_equal(bench->from[i], bench->to[i], bench_sizes[i]);
    bench_check_balance(bench);
    assert_int_equal(bench->source.whole, bench->source.begun);
    assert_int_equal(bench->sink.whole, bench->sink.begun);
    assert_int_equal(bench->source.cancelled + bench->sink.cancelled, 0);
}
