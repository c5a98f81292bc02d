/* SPDX-License-Identifier: Apache-2.0 */
/* Single requests whose caller waits. Each has a channel of its own, so any thread or child can
 * make one, and it does not queue behind bulk data. */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/mman.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "data/remote/listing.h"
#include "data/remote/process.h"

enum { CHECK_INTERVAL_MSEC = 100 };

struct single {
    struct transfer_request request; /* first, so that `receive` finds the rest */
    struct buffer answer;
    int answer_result;
};

static void single_done(struct single *single)
{
    error_done(&single->request.error);
    buffer_done(&single->answer);
}

static void collect_answer(struct transfer_request *request, uint64_t offset, const void *data,
                           size_t length)
{
    struct single *single = (struct single *)request;

    (void)offset;
    if (single->answer_result == 0)
        single->answer_result = buffer_append(&single->answer, data, length);
}

static int check_waiting(const struct transfer *transfer, uint64_t start_usec, struct error *error)
{
    if (transfer->grace_seconds == 0)
        return interrupt_check(error);
    if (clock_seconds_since(start_usec) < transfer->grace_seconds)
        return 0;
    return error_set(error, "store-timeout", ETIMEDOUT, "The store %s did not answer within %u s",
                     transfer->url, transfer->grace_seconds);
}

static int single_perform(struct transfer *transfer, struct single *single, struct error *error)
{
    CLEANUP(free_transfer_channel) struct transfer_channel *channel = NULL;
    struct transfer_request *request = &single->request;
    uint64_t start = clock_now_usec();
    int r = check_waiting(transfer, start, error);

    if (r == 0)
        r = transfer_channel_new(transfer, &channel, error);
    if (r < 0)
        return r;
    single->answer = BUFFER_INIT(answer_limit(request->verb, request->length));
    request->receive = collect_answer;
    transfer_submit(channel, request);
    while (!transfer_complete(channel, CHECK_INTERVAL_MSEC)) {
        r = check_waiting(transfer, start, error);
        if (r < 0)
            return r;
    }
    if (request->result < 0) {
        error_move(error, &request->error);
        return request->result;
    }
    if (single->answer_result < 0)
        return error_set(error, "out-of-memory", ENOMEM, "Can't keep an answer of the store %s",
                         transfer->url);
    return 0;
}

static char *take_answer(struct single *single)
{
    return single->answer.data ? STEAL_PTR(single->answer.data) : text_copy("");
}

static int send_from_memory(struct transfer *transfer, struct transfer_request request,
                            const void *data, size_t length, struct error *error)
{
    CLEANUP(single_done) struct single single = {.request = request};
    CLEANUP(close_fd) int fd = memfd_create("stasis-body", MFD_CLOEXEC);
    const struct transfer_segment segment = {.fd = fd, .length = length};
    int r = fd < 0 ? -errno : file_write_all(fd, data, length);

    if (r < 0)
        return error_set(error, "system", r, "Can't prepare a request to the store %s",
                         transfer->url);
    single.request.segments = &segment;
    single.request.segment_count = 1;
    return single_perform(transfer, &single, error);
}

int transfer_put_object(struct transfer *transfer, const void *data, size_t length,
                        struct object *ret_object, struct error *error)
{
    const struct transfer_request request = {.verb = TRANSFER_OBJECT_PUT,
                                             .object = {sha256_of(data, length), length}};
    int r = send_from_memory(transfer, request, data, length, error);

    if (r == 0)
        *ret_object = request.object;
    return r;
}

int transfer_get_object(struct transfer *transfer, const struct object *object, void **ret_data,
                        struct error *error)
{
    for (unsigned attempt = 0; attempt < TRANSFER_GET_ATTEMPTS; attempt++) {
        CLEANUP(single_done)
        struct single single = {
            .request = transfer_get_request(object, 0, object->bytes, attempt, collect_answer)};
        CLEANUP(free_ptr) char *data = NULL;
        struct sha256 digest;
        int r = object->bytes > 0 ? single_perform(transfer, &single, error) : 0;

        if (r < 0)
            return r;
        data = take_answer(&single);
        digest = sha256_of(data, object->bytes);
        if (sha256_equal(&digest, &object->digest)) {
            *ret_data = STEAL_PTR(data);
            return 0;
        }
    }
    return error_set(error, "snapshot-damaged", EBADMSG,
                     "The object %s of the store %s has the wrong contents",
                     sha256_to_hex(&object->digest).text, transfer->url);
}

int transfer_delete_object(struct transfer *transfer, const struct object *object,
                           struct error *error)
{
    CLEANUP(single_done)
    struct single single = {.request = {.verb = TRANSFER_OBJECT_DELETE, .object = *object}};

    return single_perform(transfer, &single, error);
}

/* `prefix`: of tags; NULL lists the objects. */
static int list_entries(struct transfer *transfer, const char *prefix,
                        struct transfer_listing *ret_listing, struct error *error)
{
    CLEANUP(single_done)
    struct single single = {
        .request = {.verb = prefix ? TRANSFER_TAG_LIST : TRANSFER_OBJECT_LIST, .tag = prefix}};
    int r = single_perform(transfer, &single, error);

    if (r < 0)
        return r;
    return transfer_listing_parse(single.answer.data, single.answer.length, prefix, ret_listing,
                                  error);
}

int transfer_list_objects(struct transfer *transfer, struct transfer_listing *ret_listing,
                          struct error *error)
{
    return list_entries(transfer, NULL, ret_listing, error);
}

int transfer_list_tags(struct transfer *transfer, const char *prefix,
                       struct transfer_listing *ret_listing, struct error *error)
{
    return list_entries(transfer, prefix ? prefix : "", ret_listing, error);
}

int transfer_get_tag(struct transfer *transfer, const char *tag, char **ret_document,
                     struct error *error)
{
    CLEANUP(single_done) struct single single = {.request = {.verb = TRANSFER_TAG_GET, .tag = tag}};
    int r = single_perform(transfer, &single, error);

    if (r == 0)
        *ret_document = take_answer(&single);
    return r;
}

int transfer_put_tag(struct transfer *transfer, const char *tag, const char *document,
                     bool exclusive, struct error *error)
{
    const struct transfer_request request = {
        .verb = TRANSFER_TAG_PUT, .tag = tag, .exclusive = exclusive};

    return send_from_memory(transfer, request, document, strlen(document), error);
}

int transfer_delete_tag(struct transfer *transfer, const char *tag, struct error *error)
{
    CLEANUP(single_done)
    struct single single = {.request = {.verb = TRANSFER_TAG_DELETE, .tag = tag}};
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    int r = single_perform(transfer, &single, &failure);

    if (r == 0 || r == -ENOENT)
        return 0;
    error_move(error, &failure);
    return r;
}
