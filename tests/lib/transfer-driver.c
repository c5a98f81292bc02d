/* SPDX-License-Identifier: Apache-2.0 */
/*
 * usage: transfer-driver URL
 *
 * Makes the requests of data/remote/transfer.h that the lines of its input name, and answers each
 * line with one of JSON: "result", "code" and "message" after a failure, and "counters".
 *
 *   put FILE [PIECE]                        "digest", "bytes"; with PIECE "objects", all at once
 *   get HEX BYTES                           checks the digest
 *   range HEX BYTES OFFSET LENGTH [fresh]   "digest" of what has arrived
 *   ranges HEX BYTES PIECE WINDOW [fresh]   the same for all, with WINDOW requests pending
 *   drain PIECE WINDOW HEX BYTES ...        reads objects and keeps nothing
 *   head HEX BYTES, delete HEX
 *   objects, tags [PREFIX]                  "entries": [name, bytes, date]
 *   put-tag TAG FILE [exclusive], get-tag TAG ("document"), delete-tag TAG
 *   date                                    "date"
 */
#include <fcntl.h>
#include <jansson.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>

#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/remote/transfer.h"

enum { ARGUMENTS_MAXIMUM = 4096 };

struct order {
    struct transfer *transfer;
    char *arguments[ARGUMENTS_MAXIMUM + 1]; /* after the command, up to NULL */
    json_t *answer;
    struct error error;
};

struct item {
    struct transfer_request request;
    struct transfer_segment segment;
    char *destination;
};

static void require(bool condition, const char *what)
{
    if (condition)
        return;
    (void)fprintf(stderr, "transfer-driver: invalid %s\n", what);
    exit(2);
}

static uint64_t number_of(const char *text)
{
    uint64_t number = 0;

    require(text && text_to_uint64(text, &number) == 0, "number");
    return number;
}

static struct object object_of(char *const *arguments)
{
    struct object object = {.bytes = arguments[1] ? number_of(arguments[1]) : 0};

    require(sha256_from_hex(arguments[0], &object.digest) == 0, "digest");
    return object;
}

static void answer_digest(const struct order *order, struct sha256 digest)
{
    json_object_set_new(order->answer, "digest", json_string(sha256_to_hex(&digest).text));
}

static void keep_piece(struct transfer_request *request, uint64_t offset, const void *data,
                       size_t length)
{
    const struct item *item = (struct item *)request;

    if (item->destination)
        memcpy(item->destination + offset, data, length);
}

/* Returns the first failure. */
static int run_items(struct order *order, struct item *items, size_t count, size_t window)
{
    CLEANUP(free_transfer_channel) struct transfer_channel *channel = NULL;
    uint64_t start = clock_now_usec();
    size_t submitted = 0, completed = 0;
    int r = transfer_channel_new(order->transfer, &channel, &order->error);

    while (r == 0 && completed < count) {
        struct transfer_request *done;

        for (; submitted < count && submitted - completed < window; submitted++) {
            items[submitted].request.receive = keep_piece;
            transfer_submit(channel, &items[submitted].request);
        }
        done = transfer_complete(channel, -1);
        completed += done != NULL;
        r = done ? done->result : 0;
        if (r < 0)
            error_move(&order->error, &done->error);
    }
    json_object_set_new(order->answer, "seconds", json_real(clock_seconds_since(start)));
    return r;
}

static int run_put(struct order *order)
{
    CLEANUP(close_fd) int fd = open(order->arguments[0], O_RDONLY | O_CLOEXEC);
    uint64_t bytes = (uint64_t)lseek(fd, 0, SEEK_END);
    uint64_t piece = order->arguments[1] ? number_of(order->arguments[1]) : bytes + 1;
    size_t count = bytes == 0 ? 1 : (bytes + piece - 1) / piece;
    CLEANUP(free_ptr) struct item *items = NULL;
    char *data = mmap(NULL, bytes + 1, PROT_READ, MAP_SHARED, fd, 0);
    json_t *objects = json_array();

    require(fd >= 0 && data != MAP_FAILED, "file");
    items = allocate(count * sizeof *items);
    for (size_t i = 0; i < count; i++) {
        uint64_t offset = i * piece, length = i + 1 < count ? piece : bytes - offset;
        struct object object = {sha256_of(data + offset, length), length};

        items[i].segment = (struct transfer_segment){fd, offset, length};
        items[i].request = (struct transfer_request){.verb = TRANSFER_OBJECT_PUT,
                                                     .object = object,
                                                     .segments = &items[i].segment,
                                                     .segment_count = 1};
        json_array_append_new(
            objects, json_pack("[sI]", sha256_to_hex(&object.digest).text, (json_int_t)length));
    }
    (void)munmap(data, bytes + 1);
    answer_digest(order, items[0].request.object.digest);
    json_object_set_new(order->answer, "bytes", json_integer((json_int_t)bytes));
    json_object_set_new(order->answer, "objects", objects);
    return run_items(order, items, count, count);
}

static int run_get(struct order *order)
{
    struct object object = object_of(order->arguments);
    CLEANUP(free_ptr) void *data = NULL;

    return transfer_get_object(order->transfer, &object, &data, &order->error);
}

/* Appends the requests for a range, in pieces. `data` may be NULL. */
static size_t add_ranges(struct item **items, size_t count, struct transfer_request whole,
                         uint64_t piece, char *data)
{
    require(piece > 0, "piece");
    *items = realloc(*items, (count + whole.length / piece + 1) * sizeof **items);
    require(*items, "size");
    for (uint64_t done = 0; done < whole.length; done += piece) {
        struct item *item = &(*items)[count++];

        *item = (struct item){.request = whole, .destination = data ? data + done : NULL};
        item->request.verb = TRANSFER_OBJECT_GET;
        item->request.offset += done;
        item->request.length = whole.length - done < piece ? whole.length - done : piece;
    }
    return count;
}

static int read_range(struct order *order, uint64_t offset, uint64_t length, uint64_t piece,
                      size_t window)
{
    const struct transfer_request whole = {.object = object_of(order->arguments),
                                           .offset = offset,
                                           .length = length,
                                           .fresh = text_equal(order->arguments[4], "fresh")};
    CLEANUP(free_ptr) char *data = allocate(length + 1);
    CLEANUP(free_ptr) struct item *items = NULL;
    size_t count = add_ranges(&items, 0, whole, piece, data);
    int r = run_items(order, items, count, window);

    answer_digest(order, sha256_of(data, length));
    return r;
}

static int run_range(struct order *order)
{
    uint64_t length = number_of(order->arguments[3]);

    return read_range(order, number_of(order->arguments[2]), length, length, 1);
}

static int run_ranges(struct order *order)
{
    return read_range(order, 0, number_of(order->arguments[1]), number_of(order->arguments[2]),
                      number_of(order->arguments[3]));
}

static int run_drain(struct order *order)
{
    CLEANUP(free_ptr) struct item *items = NULL;
    size_t count = 0;

    for (char **next = order->arguments + 2; next[0] && next[1]; next += 2) {
        struct object object = object_of(next);

        count = add_ranges(&items, count,
                           (struct transfer_request){.object = object, .length = object.bytes},
                           number_of(order->arguments[0]), NULL);
    }
    return run_items(order, items, count, number_of(order->arguments[1]));
}

static int run_head(struct order *order)
{
    struct item item = {
        .request = {.verb = TRANSFER_OBJECT_HEAD, .object = object_of(order->arguments)}};

    return run_items(order, &item, 1, 1);
}

static int run_delete(struct order *order)
{
    struct item item = {
        .request = {.verb = TRANSFER_OBJECT_DELETE, .object = object_of(order->arguments)}};

    return run_items(order, &item, 1, 1);
}

static int answer_listing(const struct order *order, int result, struct transfer_listing *listing)
{
    json_t *entries = json_array();

    for (size_t i = 0; i < listing->count; i++) {
        const struct transfer_entry *entry = &listing->entries[i];

        json_array_append_new(entries, json_pack("[sII]", entry->name, (json_int_t)entry->bytes,
                                                 (json_int_t)entry->date));
    }
    json_object_set_new(order->answer, "entries", entries);
    transfer_listing_done(listing);
    return result;
}

static int run_objects(struct order *order)
{
    struct transfer_listing listing = TRANSFER_LISTING_INIT;
    int r = transfer_list_objects(order->transfer, &listing, &order->error);

    return answer_listing(order, r, &listing);
}

static int run_tags(struct order *order)
{
    struct transfer_listing listing = TRANSFER_LISTING_INIT;
    int r = transfer_list_tags(order->transfer, order->arguments[0], &listing, &order->error);

    return answer_listing(order, r, &listing);
}

static int run_put_tag(struct order *order)
{
    CLEANUP(free_ptr) char *document = NULL;
    size_t length;

    require(file_read(AT_FDCWD, order->arguments[1], SIZE_MAX / 2, &document, &length) == 0,
            "file");
    return transfer_put_tag(order->transfer, order->arguments[0], document,
                            text_equal(order->arguments[2], "exclusive"), &order->error);
}

static int run_get_tag(struct order *order)
{
    CLEANUP(free_ptr) char *document = NULL;
    int r = transfer_get_tag(order->transfer, order->arguments[0], &document, &order->error);

    if (r == 0)
        json_object_set_new(order->answer, "document", json_string(document));
    return r;
}

static int run_delete_tag(struct order *order)
{
    return transfer_delete_tag(order->transfer, order->arguments[0], &order->error);
}

static int run_date(struct order *order)
{
    json_object_set_new(order->answer, "date", json_integer(transfer_date(order->transfer)));
    return 0;
}

static int run_line(struct order *order, char *line)
{
    static const struct {
        const char *name;
        size_t least; /* arguments */
        int (*run)(struct order *order);
    } commands[] = {
        {"put", 1, run_put},         {"get", 2, run_get},         {"range", 4, run_range},
        {"ranges", 4, run_ranges},   {"drain", 4, run_drain},     {"head", 2, run_head},
        {"delete", 1, run_delete},   {"objects", 0, run_objects}, {"tags", 0, run_tags},
        {"put-tag", 2, run_put_tag}, {"get-tag", 1, run_get_tag}, {"delete-tag", 1, run_delete_tag},
        {"date", 0, run_date}};
    char *rest = NULL;
    const char *name = strtok_r(line, " \n", &rest);
    size_t count = 0;

    while (count < ARGUMENTS_MAXIMUM && (order->arguments[count] = strtok_r(NULL, " \n", &rest)))
        count++;
    for (size_t i = 0; i < sizeof commands / sizeof commands[0]; i++) {
        if (text_equal(name, commands[i].name) && count >= commands[i].least)
            return commands[i].run(order);
    }
    require(false, "command");
    return 0;
}

static void print_answer(struct order *order, int result)
{
    const struct transfer_counters *counters =
        order->transfer ? transfer_counters(order->transfer) : &(struct transfer_counters){0};

    json_object_update_new(
        order->answer,
        json_pack("{si ss? ss? s{sI sI sI sI sI sI}}", "result", result, "code", order->error.code,
                  "message", order->error.message, "counters", "received",
                  (json_int_t)counters->received, "sent", (json_int_t)counters->sent, "requests",
                  (json_int_t)counters->requests, "retries", (json_int_t)counters->retries,
                  "hedges", (json_int_t)counters->hedges, "ignored_ranges",
                  (json_int_t)counters->ignored_ranges));
    (void)json_dumpf(order->answer, stdout, JSON_COMPACT);
    (void)puts("");
    (void)fflush(stdout);
    json_decref(order->answer);
    error_done(&order->error);
}

int main(int argc, char **argv)
{
    CLEANUP(location_done) struct location location = LOCATION_INIT;
    CLEANUP(free_transfer) struct transfer *transfer = NULL;
    CLEANUP(free_ptr) char *line = NULL;
    size_t capacity = 0;

    require(argc == 2, "arguments");
    while (getline(&line, &capacity, stdin) > 0) {
        struct order order = {.answer = json_object()};
        int r = location.url ? 0 : location_parse(argv[1], &location, &order.error);

        if (r == 0 && !transfer)
            r = transfer_start(&location, NULL, &transfer, &order.error);
        order.transfer = transfer;
        print_answer(&order, r < 0 ? r : run_line(&order, line));
    }
    return 0;
}
