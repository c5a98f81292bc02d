/* SPDX-License-Identifier: Apache-2.0 */
#include "data/remote/protocol.h"

#include <errno.h>
#include <string.h>

#include "base/basic/catalogue.h"
#include "base/basic/text.h"
#include "base/http/printable.h"

enum { MESSAGE_MAXIMUM = 2000, ERRNO_MAXIMUM = 4095 };

bool tag_is_valid(const char *tag)
{
    size_t length =
        strspn(tag, "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789._-");

    return length > 0 && length <= TAG_LENGTH_MAXIMUM && !tag[length] && *tag != '.' && *tag != '-';
}

uint64_t answer_limit(enum transfer_verb verb, uint64_t length)
{
    switch (verb) {
    case TRANSFER_OBJECT_GET:
        return length;
    case TRANSFER_TAG_GET:
        return ARTIFACT_BYTES_MAXIMUM;
    case TRANSFER_OBJECT_LIST:
    case TRANSFER_TAG_LIST:
        return LISTING_BYTES_MAXIMUM;
    default:
        return 0;
    }
}

static bool failure_is_valid(const struct error_packet *failure, size_t length)
{
    const size_t fixed = offsetof(struct error_packet, message);

    return length > fixed && length <= sizeof *failure && failure->result < 0 &&
           failure->result >= -ERRNO_MAXIMUM && memchr(failure->code, 0, sizeof failure->code) &&
           memchr(failure->message, 0, length - fixed);
}

bool reply_is_valid(const struct channel_reply *reply, size_t length,
                    const struct transfer_request *request, uint64_t received)
{
    const struct reply_head *head = &reply->head;

    if (length < sizeof *head)
        return false;
    if (head->kind == REPLY_PIECE)
        return length == sizeof *head && head->slot < RING_SLOTS && head->offset == received &&
               head->length > 0 && head->length <= SLOT_BYTES &&
               head->length <= answer_limit(request->verb, request->length) - received;
    if (head->kind != REPLY_DONE)
        return false;
    if (length > sizeof *head)
        return failure_is_valid(&reply->failure, length - sizeof *head);
    return request->verb != TRANSFER_OBJECT_GET || received == request->length;
}

/* Callers act on codes, so the child can't choose among all of them. */
static const char *permitted_code(const char *code)
{
    const struct catalogue_entry *entry = catalogue_find(code);

    if (entry && (text_starts_with(code, "store-") || text_equal(code, "out-of-memory") ||
                  text_equal(code, "disk-full") || text_equal(code, "snapshot-read") ||
                  text_equal(code, "snapshot-damaged")))
        return entry->code;
    return "system";
}

/* These numbers have a meaning for callers. */
static int permitted_number(const char *code, int number)
{
    if (text_equal(code, "store-not-found"))
        return ENOENT;
    if (text_equal(code, "store-tag-exists"))
        return EEXIST;
    if (number == ENOENT || number == EEXIST || number == ECANCELED || number == EINTR)
        return EIO;
    return number;
}

int reply_result(const struct channel_reply *reply, size_t length, struct error *error)
{
    const struct error_packet *failure = &reply->failure;
    struct error copy = ERROR_INIT;
    int number;

    if (length == sizeof reply->head)
        return 0;
    copy.code = permitted_code(failure->code);
    number = permitted_number(copy.code, -failure->result);
    copy.number = failure->number == 0 ? 0 : number;
    copy.message = printable_copy(failure->message, strlen(failure->message), MESSAGE_MAXIMUM);
    error_move(error, &copy);
    return -number;
}
