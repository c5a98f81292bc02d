/* SPDX-License-Identifier: Apache-2.0 */
/* The client, the channels and the scheduler together, with the backend of scripted.c. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>
#include <fcntl.h>
#include <libgen.h>
#include <pthread.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/resource.h>

#include "base/basic/child.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "data/remote/process.h"
#include "scripted.h"

enum { MIB = 1 << 20, WAIT_SECONDS = 120 };

struct get {
    struct transfer_request request;
    uint64_t received;
    bool wrong;
};

static struct transfer *transfer;
static struct transfer_channel *channel, *other;
static struct error error;

/* Without `timeout` nothing times out, however slow this machine is. */
static void start(const char *url, unsigned connections, const char *timeout)
{
    CLEANUP(free_ptr) char *copy = text_copy(url);

    assert_int_equal(setenv("STASIS_STORE_TIMEOUT", timeout ? timeout : "86400", 1), 0);
    assert_int_equal(transfer_start(&(struct location){.url = copy},
                                    &(struct transfer_options){.connections = connections},
                                    &transfer, &error),
                     0);
    assert_int_equal(transfer_channel_new(transfer, &channel, &error), 0);
    assert_int_equal(transfer_channel_new(transfer, &other, &error), 0);
}

static int stop(void **state)
{
    (void)state;
    transfer_channel_free(STEAL_PTR(channel));
    transfer_channel_free(STEAL_PTR(other));
    transfer_free(STEAL_PTR(transfer));
    error_done(&error);
    return 0;
}

static void check_piece(struct transfer_request *request, uint64_t offset, const void *data,
                        size_t length)
{
    struct get *get = (struct get *)request;

    get->wrong |= offset != get->received;
    for (size_t i = 0; i < length; i++)
        get->wrong |=
            ((const unsigned char *)data)[i] != scripted_byte(request->offset + offset + i);
    get->received += length;
}

static void submit_get(struct transfer_channel *to, struct get *get, const char *name,
                       uint64_t offset, uint64_t length)
{
    *get = (struct get){.request = {.verb = TRANSFER_OBJECT_GET,
                                    .object.bytes = offset + length,
                                    .offset = offset,
                                    .length = length,
                                    .receive = check_piece}};
    (void)snprintf((char *)get->request.object.digest.bytes, SHA256_BYTES, "%s", name);
    transfer_submit(to, &get->request);
}

/* `code`: NULL for success. */
static struct transfer_request *expect_complete(struct transfer_channel *from, const char *code)
{
    struct transfer_request *request = transfer_complete(from, WAIT_SECONDS * 1000);

    assert_non_null(request);
    if (!text_equal(request->error.code, code) || (request->result < 0) != (code != NULL))
        fail_msg("%s: %s", request->error.code, request->error.message);
    error_done(&request->error);
    if (!code && request->receive == check_piece) {
        assert_false(((struct get *)request)->wrong);
        assert_int_equal(((struct get *)request)->received, request->length);
    }
    return request;
}

static void expect_all(struct transfer_channel *from, size_t count, const char *code)
{
    for (size_t i = 0; i < count; i++)
        (void)expect_complete(from, code);
}

static char *read_tag(const char *tag)
{
    char *document = NULL;

    if (transfer_get_tag(transfer, tag, &document, &error) < 0)
        fail_msg("%s", error.message);
    return document;
}

static unsigned count_events(const char *event)
{
    CLEANUP(free_ptr) char *journal = read_tag("journal");
    unsigned count = 0;

    for (const char *at = journal; (at = strstr(at, event)); at++)
        count++;
    return count;
}

static void await_events(const char *event, unsigned count)
{
    uint64_t begin = clock_now_usec();

    while (count_events(event) < count) {
        assert_true(clock_seconds_since(begin) < WAIT_SECONDS);
        clock_sleep_msec(10);
    }
}

static void expect_tag_error(const char *tag, const char *code)
{
    char *document = NULL;

    assert_true(transfer_get_tag(transfer, tag, &document, &error) < 0);
    assert_string_equal(error.code, code);
}

static void test_thousands_of_ranges(void **state)
{
    enum { COUNT = 3000 };
    CLEANUP(free_ptr) struct get *gets = allocate(COUNT * sizeof *gets);
    uint64_t total = 0;

    (void)state;
    start("test", 0, NULL);
    for (size_t i = 0; i < COUNT; i++) {
        submit_get(channel, &gets[i], "plain", i * 7, i % 100 == 0 ? MIB + i : i);
        total += gets[i].request.length;
    }
    expect_all(channel, COUNT, NULL);
    assert_null(transfer_complete(channel, -1));
    assert_int_equal(transfer_counters(transfer)->received, total);
}

/* They all wait for the only connection, and neither process could have a descriptor for each. */
static int upload_with_few_descriptors(void *context)
{
    enum { COUNT = 2000 };
    static struct transfer_request requests[COUNT];
    const struct object object = {sha256_of("bc\0\0\0a", 6), 6};
    int fd = memfd_create("test", MFD_CLOEXEC);
    struct get get;

    (void)context;
    assert_int_equal(setrlimit(RLIMIT_NOFILE, &(struct rlimit){100, 100}), 0);
    assert_int_equal(file_write_all(fd, "abc", 3), 0);
    start("test", 1, NULL);
    submit_get(other, &get, "hang", 0, 1);
    while (transfer_counters(transfer)->requests == 0)
        clock_sleep_msec(10);
    for (size_t i = 0; i < COUNT; i++) {
        CLEANUP(close_fd) int copy = dup(fd);
        const struct transfer_segment segments[] = {{copy, 1, 2}, {-1, 0, 3}, {copy, 0, 1}};

        requests[i] = (struct transfer_request){.verb = TRANSFER_OBJECT_PUT,
                                                .object = object,
                                                .segments = segments,
                                                .segment_count = 3};
        transfer_submit(channel, &requests[i]);
    }
    transfer_cancel(other);
    expect_all(channel, COUNT, NULL);
    return 0;
}

static void test_thousands_of_uploads(void **state)
{
    (void)state;
    assert_int_equal(child_run(CHILD_DIES_WITH_PARENT, upload_with_few_descriptors, NULL), 0);
}

static void test_invalid_requests_fail_alone(void **state)
{
    const struct transfer_segment closed = {.fd = 999, .length = 1};
    struct transfer_request requests[] = {
        {.verb = TRANSFER_OBJECT_GET, .object.bytes = 10, .offset = 5, .length = 6},
        {.verb = TRANSFER_TAG_GET, .tag = "../a"},
        {.verb = TRANSFER_OBJECT_PUT, .object.bytes = 1, .segments = &closed, .segment_count = 1}};
    struct get get;

    (void)state;
    start("test", 0, NULL);
    for (size_t i = 0; i < 3; i++)
        transfer_submit(channel, &requests[i]);
    expect_all(channel, 3, "system");
    submit_get(channel, &get, "plain", 0, 10);
    expect_all(channel, 1, NULL);
}

static void test_single_requests(void **state)
{
    CLEANUP(transfer_listing_done) struct transfer_listing listing = TRANSFER_LISTING_INIT;
    CLEANUP(free_ptr) void *data = NULL;
    struct object object;

    (void)state;
    start("test", 0, NULL);
    assert_int_equal(transfer_put_object(transfer, "\0\1\2", 3, &object, &error), 0);
    assert_int_equal(transfer_get_object(transfer, &object, &data, &error), 0);
    assert_memory_equal(data, "\0\1\2", 4);
    object.digest = sha256_of("other", 5);
    assert_int_equal(transfer_get_object(transfer, &object, &data, &error), -EBADMSG);
    assert_string_equal(error.code, "snapshot-damaged");
    assert_int_equal(count_events("fresh plain"), 2);
    assert_int_equal(transfer_list_tags(transfer, "b.", &listing, &error), 0);
    assert_int_equal(listing.count, 1);
    assert_string_equal(listing.entries[0].name, "b.v1");
    assert_int_equal(transfer_delete_tag(transfer, "1.store-not-found", &error), 0);
}

static void test_retries_by_class(void **state)
{
    static const char *const temporary[] = {"2.store-timeout", "2.store-unreachable",
                                            "1.store-throttled", "2.store-server",
                                            "2.store-answer"};

    (void)state;
    start("test", 0, NULL);
    for (size_t i = 0; i < sizeof temporary / sizeof temporary[0]; i++) {
        CLEANUP(free_ptr) char *document = read_tag(temporary[i]);

        assert_string_equal(document, temporary[i]); /* without the garbage of the failures */
    }
    assert_int_equal(transfer_counters(transfer)->retries, 9);
    expect_tag_error("1.store-denied", "store-denied");
    assert_string_equal(error.message, "Failed with ?1.store-denied");
    expect_tag_error("1.interrupted", "system");
    assert_int_equal(transfer_counters(transfer)->retries, 9);
    expect_tag_error("renewed", "store-denied");
    assert_int_equal(count_events("begin renewed"), 6);
    expect_tag_error("tomorrow", "store-throttled");
    assert_int_equal(count_events("begin tomorrow"), 1);
}

static void test_a_range_is_resumed(void **state)
{
    struct get get;

    (void)state;
    start("test", 0, NULL);
    submit_get(channel, &get, "break", 5, MIB);
    expect_all(channel, 1, NULL);
    assert_int_equal(count_events("begin break"), 4);
    assert_int_equal(transfer_counters(transfer)->received, MIB);
}

static void test_stragglers_get_a_second_attempt(void **state)
{
    struct get get;

    (void)state;
    start("test", 0, NULL);
    free(read_tag("silent"));
    await_events("cancelled silent", 1);
    submit_get(channel, &get, "stall", 0, MIB);
    expect_all(channel, 1, NULL);
    await_events("cancelled stall", 1);
    assert_int_equal(count_events("resume stall"), 1);
    assert_int_equal(transfer_counters(transfer)->hedges, 2);
    assert_int_equal(transfer_counters(transfer)->retries, 0);
}

static void test_an_unanswered_upload_is_sent_again_only_if_it_is_missing(void **state)
{
    struct transfer_request there = {.verb = TRANSFER_OBJECT_PUT, .object.digest = {"unanswered"}};
    struct transfer_request lost = {.verb = TRANSFER_OBJECT_PUT,
                                    .object.digest = {"unanswered-lost"}};

    (void)state;
    start("test", 0, NULL);
    transfer_submit(channel, &there);
    transfer_submit(channel, &lost);
    expect_all(channel, 2, NULL);
    assert_int_equal(count_events("begin unanswered;"), 2);
    assert_int_equal(count_events("begin unanswered-lost;"), 3);
    await_events("cancelled unanswered", 2);
}

static void test_uploads_that_are_all_late_wait_until_one_overtakes_them(void **state)
{
    struct transfer_request late[] = {
        {.verb = TRANSFER_OBJECT_PUT, .object.digest = {"unanswered-lost-1"}},
        {.verb = TRANSFER_OBJECT_PUT, .object.digest = {"unanswered-lost-2"}},
        {.verb = TRANSFER_OBJECT_PUT, .object.digest = {"unanswered-lost-3"}}};
    struct transfer_request next = {.verb = TRANSFER_OBJECT_PUT, .object.digest = {"next"}};

    (void)state;
    start("test", 0, NULL);
    for (size_t i = 0; i < 3; i++)
        transfer_submit(channel, &late[i]);
    await_events("begin unanswered-lost", 6); /* with the questions whether they have arrived */
    assert_null(transfer_complete(channel, 1500));
    transfer_submit(channel, &next);
    expect_all(channel, 4, NULL);
}

static void test_a_delete_waits_for_a_cancelled_put(void **state)
{
    CLEANUP(close_fd) int fd = memfd_create("test", MFD_CLOEXEC);
    const struct transfer_segment segment = {.fd = fd, .length = 3};
    struct transfer_request put = {
        .verb = TRANSFER_TAG_PUT, .tag = "gate", .segments = &segment, .segment_count = 1};
    struct transfer_request delete = {.verb = TRANSFER_TAG_DELETE, .tag = "gate"};

    (void)state;
    assert_int_equal(file_write_all(fd, "doc", 3), 0);
    start("test", 0, NULL);
    transfer_submit(channel, &put);
    await_events("begin gate", 1);
    free(read_tag("silent")); /* by now the PUT is late, too */
    transfer_channel_free(STEAL_PTR(channel));
    transfer_submit(other, &delete);
    assert_int_equal(count_events("delete gate"), 0);
    free(read_tag("open"));
    expect_all(other, 1, NULL);
    assert_int_equal(count_events("stored doc;"), 1);
    assert_int_equal(count_events("stored doc;delete gate;"), 1);
}

static void test_jobs_begin_in_order(void **state)
{
    struct get gets[3];

    (void)state;
    start("test", 1, NULL);
    submit_get(channel, &gets[0], "a", 0, 1);
    submit_get(channel, &gets[1], "b", 0, 1);
    submit_get(channel, &gets[2], "c", 0, 1);
    expect_all(channel, 3, NULL);
    assert_int_equal(count_events("begin a;begin b;begin c;"), 1);
}

static void test_single_requests_pass_the_queue(void **state)
{
    struct get gets[300];

    (void)state;
    start("test", 16, NULL);
    for (size_t i = 0; i < 300; i++)
        submit_get(channel, &gets[i], "gate", 0, 1000);
    await_events("begin gate", 15);
    assert_int_equal(count_events("begin gate"), 15);
    free(read_tag("open"));
    expect_all(channel, 300, NULL);
}

static void test_a_stopped_client_gives_its_connections_to_others(void **state)
{
    struct get gets[4], get;

    (void)state;
    start("test", 2, NULL);
    for (size_t i = 0; i < 4; i++)
        submit_get(channel, &gets[i], "large", i, 6 * MIB);
    await_events("begin large", 1);
    submit_get(other, &get, "plain", 0, 6 * MIB);
    expect_all(other, 1, NULL);
    assert_in_range(transfer_counters(transfer)->received, 6 * MIB,
                    6 * MIB + (RING_WINDOW + 4) * SLOT_BYTES);
    expect_all(channel, 4, NULL);
    assert_int_equal(transfer_counters(transfer)->retries, 0);
}

static void test_a_stopped_client_is_no_timeout(void **state)
{
    struct get get;

    (void)state;
    start("test", 0, "3");
    submit_get(channel, &get, "large", 0, 8 * MIB);
    while (transfer_counters(transfer)->received < RING_WINDOW * SLOT_BYTES)
        clock_sleep_msec(10);
    expect_tag_error("hang", "store-timeout");
    expect_all(channel, 1, NULL);
    assert_int_equal(transfer_counters(transfer)->requests, 2);
}

static void test_an_upload_waits_longer_while_others_succeed(void **state)
{
    struct transfer_request put = {.verb = TRANSFER_OBJECT_PUT, .object.digest = {"gate"}};
    uint64_t begin;

    (void)state;
    start("test", 0, "4");
    transfer_submit(channel, &put);
    await_events("begin gate;", 1);
    for (begin = clock_now_usec(); clock_seconds_since(begin) < 4.5; clock_sleep_msec(50))
        free(read_tag("other"));
    free(read_tag("open"));
    expect_all(channel, 1, NULL);
}

static void test_the_queue_fails_with_the_first_job(void **state)
{
    struct get gets[100];

    (void)state;
    start("test", 2, "1");
    for (size_t i = 0; i < 100; i++)
        submit_get(channel, &gets[i], "hang", 0, 1);
    expect_all(channel, 100, "store-timeout");
    assert_in_range(transfer_counters(transfer)->requests, 1, 10);
}

/* The pauses between 12 failures fit into the whole time, but not into an eighth of it. */
static void test_a_store_that_was_never_reached_fails_early(void **state)
{
    (void)state;
    start("test", 0, "20");
    expect_tag_error("12.store-unreachable", "store-unreachable");
}

static void *cancel_when_begun(void *context)
{
    (void)context;
    await_events("begin hang", 2);
    transfer_cancel(channel);
    return NULL;
}

static void test_cancel_from_another_thread(void **state)
{
    struct get gets[3];
    pthread_t thread;

    (void)state;
    start("test", 0, NULL);
    submit_get(channel, &gets[0], "hang", 0, 1);
    submit_get(channel, &gets[1], "hang", 0, 1);
    assert_int_equal(pthread_create(&thread, NULL, cancel_when_begun, NULL), 0);
    expect_all(channel, 2, "interrupted");
    assert_int_equal(pthread_join(thread, NULL), 0);
    submit_get(channel, &gets[2], "plain", 0, 1);
    assert_int_equal(expect_complete(channel, "interrupted")->result, -ECANCELED);
    await_events("cancelled hang", 2);
}

static int use_and_leave(void *context)
{
    int kept = transfer_fd(transfer);
    struct get gets[2];

    (void)context;
    fd_close_others(3, &kept, 1);
    assert_int_equal(transfer_channel_new(transfer, &channel, NULL), 0);
    submit_get(channel, &gets[0], "hang", 0, 1);
    submit_get(channel, &gets[1], "plain", 0, MIB);
    expect_all(channel, 1, NULL);
    await_events("begin hang", 1);
    return 0;
}

static void test_a_forked_child(void **state)
{
    (void)state;
    start("test", 0, NULL);
    assert_int_equal(child_run(CHILD_DIES_WITH_PARENT, use_and_leave, NULL), 0);
    await_events("cancelled hang", 1);
    assert_int_equal(transfer_counters(transfer)->received, MIB);
}

static int clean_up_after_signal(void *context)
{
    (void)context;
    interrupt_catch();
    assert_int_equal(raise(SIGINT), 0);
    expect_tag_error("a", "interrupted");
    transfer_set_grace(transfer, WAIT_SECONDS);
    free(read_tag("a"));
    transfer_set_grace(transfer, 1);
    expect_tag_error("hang", "store-timeout");
    return 0;
}

static void test_signals_and_grace(void **state)
{
    (void)state;
    start("test", 0, NULL);
    free(read_tag("a"));
    assert_int_equal(kill(transfer->child, SIGINT), 0);
    assert_int_equal(kill(transfer->child, SIGTERM), 0);
    assert_int_equal(child_run(CHILD_DIES_WITH_PARENT, clean_up_after_signal, NULL), 0);
}

static void test_the_child_has_no_rights_to_spare(void **state)
{
    CLEANUP(free_ptr) char *path = NULL;
    CLEANUP(free_ptr) char *status = NULL;
    size_t length;

    (void)state;
    start("test", 0, NULL);
    free(read_tag("a"));
    path = text_format("/proc/%d/status", transfer->child);
    assert_int_equal(file_read(AT_FDCWD, path, MIB, &status, &length), 0);
    assert_non_null(strstr(status, "NoNewPrivs:\t1"));
    assert_non_null(strstr(status, "CapPrm:\t0000000000000000"));
    assert_null(strstr(status, "Uid:\t0\t"));
}

static void test_a_killed_child(void **state)
{
    struct get gets[3];

    (void)state;
    start("test", 0, NULL);
    submit_get(channel, &gets[0], "hang", 0, 1);
    submit_get(channel, &gets[1], "hang", 0, 1);
    child_kill(&transfer->child);
    expect_all(channel, 2, "transfer-died");
    submit_get(other, &gets[2], "plain", 0, 1);
    expect_all(other, 1, "transfer-died");
    expect_tag_error("a", "transfer-died");
}

static void test_a_lying_child(void **state)
{
    static const char *const lies[] = {"lie:id",    "lie:slot",  "lie:order", "lie:long",
                                       "lie:empty", "lie:early", "lie:kind"};

    for (size_t i = 0; i < sizeof lies / sizeof lies[0]; i++) {
        struct get get;

        start(lies[i], 0, NULL);
        submit_get(channel, &get, "plain", 0, 1000);
        assert_ptr_equal(transfer_complete(channel, WAIT_SECONDS * 1000), &get.request);
        error_move(&error, &get.request.error);
        assert_non_null(strstr(error.message, "invalid message"));
        assert_int_equal(get.received, 0);
        (void)stop(state);
    }
}

static void test_errors_of_the_start_reach_every_request(void **state)
{
    start("broken", 0, NULL);
    expect_tag_error("a", "store-credentials");
    expect_tag_error("b", "store-credentials");
    (void)stop(state);
    start("test", 0, "soon");
    expect_tag_error("a", "store-setting");
}

#define TEST(name) cmocka_unit_test_teardown(name, stop)

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        TEST(test_thousands_of_ranges),
        TEST(test_thousands_of_uploads),
        TEST(test_invalid_requests_fail_alone),
        TEST(test_single_requests),
        TEST(test_retries_by_class),
        TEST(test_a_range_is_resumed),
        TEST(test_stragglers_get_a_second_attempt),
        TEST(test_an_unanswered_upload_is_sent_again_only_if_it_is_missing),
        TEST(test_uploads_that_are_all_late_wait_until_one_overtakes_them),
        TEST(test_a_delete_waits_for_a_cancelled_put),
        TEST(test_jobs_begin_in_order),
        TEST(test_single_requests_pass_the_queue),
        TEST(test_a_stopped_client_gives_its_connections_to_others),
        TEST(test_a_stopped_client_is_no_timeout),
        TEST(test_an_upload_waits_longer_while_others_succeed),
        TEST(test_the_queue_fails_with_the_first_job),
        TEST(test_a_store_that_was_never_reached_fails_early),
        TEST(test_cancel_from_another_thread),
        TEST(test_a_forked_child),
        TEST(test_signals_and_grace),
        TEST(test_the_child_has_no_rights_to_spare),
        TEST(test_a_killed_child),
        TEST(test_a_lying_child),
        TEST(test_errors_of_the_start_reach_every_request),
    };

    (void)argc;
    /* A failed assertion in a child or thread must not go on with the next test. */
    if (setenv("STASIS_LIBEXEC", dirname(argv[0]), 1) < 0 ||
        setenv("CMOCKA_TEST_ABORT", "1", 1) < 0)
        return 1;
    return cmocka_run_group_tests(tests, NULL, NULL);
}
