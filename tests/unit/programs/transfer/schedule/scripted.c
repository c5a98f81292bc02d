/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A stasis-transfer whose backend has no network. The name of a request, which is its tag or the
 * text in its digest, says what happens to it. The tag "journal" tells what has happened so far,
 * and reading the tag "open" lets requests pass the gate.
 *
 * With the URL "lie:HOW" there is no engine either, and the first request gets an invalid reply.
 */
#include "scripted.h"

#include <errno.h>
#include <pthread.h>
#include <string.h>

#include "base/basic/catalogue.h"
#include "base/basic/clock.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "data/remote/protocol.h"
#include "programs/transfer/privsep/isolation.h"
#include "programs/transfer/schedule/service.h"
#include "programs/transfer/wire/network.h"
#include "programs/transfer/wire/segments.h"

enum { PART_BYTES = 251 * 64 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static struct buffer journal = {.maximum = ARTIFACT_BYTES_MAXIMUM};
static atomic_bool gate_is_open;
static unsigned char pattern[PART_BYTES + 251];

/* Returns how often the journal had this event before. */
static unsigned note(const char *event, const char *name)
{
    CLEANUP(free_ptr) char *line = text_format("%s %s;", event, name);
    unsigned count = 0;

    (void)pthread_mutex_lock(&lock);
    for (const char *at = journal.data; at && (at = strstr(at, line)); at++)
        count++;
    (void)buffer_append(&journal, line, strlen(line));
    (void)pthread_mutex_unlock(&lock);
    return count;
}

static int send_journal(struct attempt *attempt)
{
    (void)pthread_mutex_lock(&lock);
    (void)attempt_deliver(attempt, journal.data ? journal.data : "", journal.length);
    (void)pthread_mutex_unlock(&lock);
    return 0;
}

static void send_pattern(struct attempt *attempt, uint64_t length)
{
    for (uint64_t done = 0; done < length; done += PART_BYTES) {
        size_t part = length - done < PART_BYTES ? (size_t)(length - done) : PART_BYTES;

        watch_add_bytes(&attempt->wire->watch, part);
        if (!attempt_deliver(attempt, pattern + (attempt->offset + done) % 251, part))
            return;
    }
}

/* `gate`: it also ends when that opens. */
static int wait_for_end(struct attempt *attempt, const char *name, enum wait_kind kind, bool gate,
                        struct error *error)
{
    watch_enter(&attempt->wire->watch, kind);
    while (!attempt->wire->cancelled) {
        if (gate && gate_is_open)
            return 0;
        clock_sleep_msec(5);
    }
    (void)note("cancelled", name);
    return error_set(error, "interrupted", ECANCELED, "Cancelled");
}

static int check_upload(const struct attempt *attempt, struct error *error)
{
    struct segment_reader reader = {.segments = attempt->segments};
    CLEANUP(free_ptr) char *data = allocate(attempt->object.bytes + 1);
    int r = segments_read(&reader, data, attempt->object.bytes, error);
    struct sha256 digest = sha256_of(data, attempt->object.bytes);

    if (r == 0 && !sha256_equal(&digest, &attempt->object.digest))
        return error_set(error, "store-refused", EINVAL, "Wrong digest");
    return r;
}

static int answer_normally(struct attempt *attempt)
{
    static const char listing[] = "a.v1 0 0\nb.v1 0 0\nnot/ours 0 0\n";

    if (attempt->verb == TRANSFER_OBJECT_GET)
        send_pattern(attempt, attempt->length);
    if (attempt->verb == TRANSFER_TAG_GET)
        (void)attempt_deliver(attempt, attempt->tag, strlen(attempt->tag));
    if (attempt->verb == TRANSFER_TAG_LIST)
        (void)attempt_deliver(attempt, listing, strlen(listing));
    return 0;
}

/* "N.CODE" fails so many times with that code. */
static int fail_by_name(struct attempt *attempt, const char *name, unsigned before,
                        struct error *error)
{
    char *code;

    if (before >= strtoul(name, &code, 10))
        return 0;
    if (attempt->verb == TRANSFER_TAG_GET)
        (void)attempt_deliver(attempt, "garbage", 7);
    return error_set(error, catalogue_find(code + 1)->code, EIO, "Failed with \033%s", name);
}

static int misbehave(struct attempt *attempt, const char *name, struct error *error)
{
    unsigned before = note(attempt->verb == TRANSFER_TAG_DELETE ? "delete" : "begin", name);
    bool first = before == 0;

    if (*name >= '0' && *name <= '9')
        return fail_by_name(attempt, name, before, error);
    if (text_equal(name, "renewed")) {
        attempt_repeat(attempt);
        return error_set(error, "store-denied", EACCES, "Expired");
    }
    if (text_equal(name, "tomorrow")) {
        attempt->wire->last.retry_after = 86400;
        return error_set(error, "store-throttled", EBUSY, "Come back tomorrow");
    }
    if (text_equal(name, "break") && attempt->length > 300000) {
        send_pattern(attempt, 300000);
        return error_set(error, "store-unreachable", ECONNRESET, "Reset");
    }
    if (text_equal(name, "stall") && first) {
        send_pattern(attempt, attempt->length / 2);
        return wait_for_end(attempt, name, WAIT_RECEIVE, false, error);
    }
    if (text_equal(name, "stall"))
        (void)note(attempt->offset > 0 ? "resume" : "restart", name);
    if (text_equal(name, "silent") && first)
        return wait_for_end(attempt, name, WAIT_ANSWER, false, error);
    if (text_starts_with(name, "unanswered") && attempt->verb == TRANSFER_OBJECT_PUT)
        return first ? wait_for_end(attempt, name, WAIT_STORED, false, error) : 0;
    if (text_starts_with(name, "unanswered-lost"))
        return error_set(error, "store-not-found", ENOENT, "Not there");
    if (text_starts_with(name, "hang"))
        return wait_for_end(attempt, name, WAIT_NONE, false, error);
    if (text_starts_with(name, "gate") && attempt->verb != TRANSFER_TAG_DELETE)
        return wait_for_end(attempt, name, attempt->document ? WAIT_ANSWER : WAIT_NONE, true,
                            error);
    return 0;
}

static int perform_script(struct backend *backend, struct attempt *attempt, struct error *error)
{
    const struct sha256 *digest = &attempt->object.digest;
    bool named = digest->bytes[SHA256_BYTES - 1] == 0 && digest->bytes[SHA256_BYTES - 2] == 0;
    const char *name = *attempt->tag ? attempt->tag : named ? (const char *)digest->bytes : "plain";
    int r;

    (void)backend;
    if (text_equal(name, "journal"))
        return send_journal(attempt);
    if (text_equal(name, "open")) {
        gate_is_open = true;
        return 0;
    }
    if (attempt->verb == TRANSFER_OBJECT_PUT && !named)
        return check_upload(attempt, error);
    if (attempt->fresh)
        (void)note("fresh", name);
    r = text_equal(name, "plain") ? 0 : misbehave(attempt, name, error);
    if (r == 0 && attempt->document)
        (void)note("stored", attempt->document);
    return r < 0 ? r : answer_normally(attempt);
}

static int make_backend(const char *url, struct backend **ret_backend, struct error *error)
{
    static struct backend backend = {.perform = perform_script, .is_remote = true};

    if (text_equal(url, "broken"))
        return error_set(error, "store-credentials", EINVAL, "The file is malformed");
    for (size_t i = 0; i < sizeof pattern; i++)
        pattern[i] = scripted_byte(i);
    *ret_backend = &backend;
    return 0;
}

/* The request is a GET of 1000 bytes. */
static int lie(const char *how)
{
    static const struct {
        const char *how;
        struct reply_head head;
    } lies[] = {{"id", {REPLY_PIECE, 7, 0, 10, 0}},
                {"slot", {REPLY_PIECE, 0, RING_SLOTS, 10, 0}},
                {"order", {REPLY_PIECE, 0, 0, 10, 10}},
                {"long", {REPLY_PIECE, 0, 0, 1001, 0}},
                {"empty", {REPLY_PIECE, 0, 0, 0, 0}},
                {"early", {REPLY_DONE, 0, 0, 0, 0}},
                {"kind", {9, 0, 0, 0, 0}}};
    char buffer[1024];
    int fds[2];

    for (int i = 0; i < 2; i++)
        (void)ipc_receive(CONTROL_FD, buffer, sizeof buffer, fds, 2, IPC_WAIT_FOREVER);
    (void)ipc_receive(fds[0], buffer, sizeof buffer, NULL, 0, IPC_WAIT_FOREVER);
    if (ftruncate(fds[1], 0) == 0)
        return 1;
    for (size_t i = 0; i < sizeof lies / sizeof lies[0]; i++) {
        if (text_equal(how, lies[i].how))
            (void)ipc_send(fds[0], &lies[i].head, sizeof lies[i].head, NULL, 0);
    }
    return pause();
}

int main(int argc, char **argv)
{
    if (argc != 2 /* the monitor */ || isolate_process(NULL) < 0)
        return 1;
    if (text_starts_with(argv[1], "lie:"))
        _exit(lie(argv[1] + 4));
    _exit(service_run(CONTROL_FD, argv[1], make_backend, NULL) < 0);
}
