/* SPDX-License-Identifier: Apache-2.0 */
#include "data/remote/speed.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/param.h>
#include <sys/random.h>

#include "base/basic/clock.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "data/copy/engine.h"

enum {
    LOCAL_SECONDS_MINIMUM = 3,
    PROCESSOR_RATE = 500 << 20, /* about what one can receive, decode and copy */
    MARGIN_PERCENT = 130,
    READS_OF_PROCESSOR = 16,
    READS_MINIMUM = 32,
    READ_BYTES = 2 << 20,
    /* The measurement takes this share of the local time, within bounds. */
    TIME_SHARE = 20,
    MEASURE_USEC_MINIMUM = 100000,
    MEASURE_USEC_MAXIMUM = 1000000,
    WAIT_MSEC = 10,
};

struct speed_meter {
    uint64_t first_usec; /* when the first bytes came; these don't count */
    uint64_t bytes;
};

struct measured_read {
    struct transfer_request request; /* has to be first */
    struct speed_meter *meter;
};

static double winning_rate(const struct speed_contest *contest)
{
    return contest->local * MARGIN_PERCENT / 100;
}

bool speed_contest_is_open(const struct speed_contest *contest)
{
    return contest->local > 0 && (double)contest->bytes > contest->local * LOCAL_SECONDS_MINIMUM &&
           winning_rate(contest) < (double)copy_threads(0) * PROCESSOR_RATE;
}

bool speed_contest_favours_store(const struct speed_contest *contest)
{
    return contest->store > winning_rate(contest);
}

static void count_measured_bytes(struct transfer_request *request, uint64_t offset,
                                 const void *data, size_t length)
{
    struct speed_meter *meter = ((struct measured_read *)request)->meter;

    (void)offset;
    (void)data;
    if (meter->first_usec)
        meter->bytes += length;
    else
        meter->first_usec = clock_now_usec();
}

static void submit_measured_read(struct transfer_channel *channel, struct measured_read *read,
                                 const struct object *object)
{
    read->request =
        transfer_get_request(object, 0, MIN(object->bytes, READ_BYTES), 0, count_measured_bytes);
    transfer_submit(channel, &read->request);
}

/* Ends as soon as the store has won. */
static int measure_reads(struct speed_contest *contest, struct transfer_channel *channel,
                         const struct speed_meter *meter, struct error *error)
{
    const double share = (double)contest->bytes / contest->local * 1e6 / TIME_SHARE;
    const uint64_t end = clock_now_usec() + (uint64_t)MIN(share, MEASURE_USEC_MAXIMUM);
    int r = 0;

    while (r == 0 && clock_now_usec() < end && !speed_contest_favours_store(contest)) {
        struct transfer_request *request = transfer_complete(channel, WAIT_MSEC);

        if (request && request->result < 0) {
            error_move(error, &request->error);
            return request->result;
        }
        if (request)
            transfer_submit(channel, request);
        contest->store = (double)meter->bytes * 1e6 /
                         (double)MAX(clock_now_usec() - meter->first_usec, MEASURE_USEC_MINIMUM);
        r = interrupt_check(error);
    }
    return r;
}

int speed_contest_run(struct speed_contest *contest, struct transfer *transfer,
                      const struct object *objects, size_t count, struct error *error)
{
    const size_t width = MAX(copy_threads(0) * READS_OF_PROCESSOR, READS_MINIMUM);
    CLEANUP(free_ptr) struct measured_read *reads = allocate(width * sizeof *reads);
    struct transfer_channel *channel;
    struct speed_meter meter = {0};
    int r = transfer_channel_new(transfer, &channel, error);

    if (r < 0)
        return r;
    for (size_t i = 0; i < width; i++) {
        reads[i].meter = &meter;
        submit_measured_read(channel, &reads[i], &objects[i * count / width]);
    }
    r = measure_reads(contest, channel, &meter, error);
    transfer_channel_free(channel);
    for (size_t i = 0; i < width; i++)
        error_done(&reads[i].request.error);
    return r;
}

/* A registry removes the object by itself, and `gc` removes one that is left in a bucket. */
int speed_contest_run_with_sample(struct speed_contest *contest, struct transfer *transfer,
                                  struct error *error)
{
    CLEANUP(free_ptr) char *sample = allocate(READ_BYTES);
    struct object object;
    int r;

    for (ssize_t done = 0, n; done < READ_BYTES; done += MAX(n, 0)) {
        n = getrandom(sample + done, (size_t)(READ_BYTES - done), 0);
        if (n < 0 && errno != EINTR)
            return error_set(error, "system", errno, "Can't get random bytes");
    }
    r = transfer_put_object(transfer, sample, READ_BYTES, &object, error);
    if (r < 0)
        return r;
    r = speed_contest_run(contest, transfer, &object, 1, error);
    (void)transfer_delete_object(transfer, &object, NULL);
    return r;
}
