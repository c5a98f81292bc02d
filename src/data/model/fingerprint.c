/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/fingerprint.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "data/copy/digest.h"
#include "data/copy/hash.h"
#include "data/model/hub.h"
#include "data/model/tensor-table.h"

enum {
    SAMPLE = 4096,
    SAMPLES_MAXIMUM = 4096,
    HEAD_MAXIMUM = GGUF_HEADER_MAXIMUM,
    PIECE = 256 << 10,
    SPREAD_MINIMUM = 16, /* samples of a file with few tensors */
    SPREAD_UNKNOWN = 64, /* and of one whose tensors are not known */
    /* torch.save() writes a ZIP archive, whose end lists a checksum of each tensor. */
    TAIL_SAMPLES = 16,
};

static uint64_t read_size(const json_t *number)
{
    return (uint64_t)MAX(json_integer_value(number), 0);
}

static void append_sample(json_t *samples, uint64_t offset)
{
    (void)json_array_append_new(samples, json_integer((json_int_t)offset));
}

static void spread_samples(json_t *samples, uint64_t bytes, size_t count)
{
    for (size_t i = 0; i < count; i++)
        append_sample(samples, (bytes / count * i + bytes / count / 2) / SAMPLE * SAMPLE);
}

/* Returns the length of the header. */
static uint64_t choose_samples(json_t *samples, int fd, uint64_t bytes, size_t wanted)
{
    char unnamed[] = "";
    struct model_file file = {.path = unnamed, .fd = fd};
    const bool parsed = model_file_read_tensors(&file, NULL) == 0 && file.tensor_count > 0;
    CLEANUP(free_ptr) struct tensor_range *tensors = file.tensors;
    const size_t count = MIN(file.tensor_count, wanted);

    if (!parsed) {
        spread_samples(samples, bytes, SPREAD_UNKNOWN);
        for (uint64_t i = MIN(TAIL_SAMPLES, bytes / SAMPLE); i > 0; i--)
            append_sample(samples, bytes - i * SAMPLE);
        return MIN(bytes, SAMPLE);
    }
    for (size_t i = 0; i < count; i++) {
        const struct tensor_range *tensor = &tensors[i * file.tensor_count / count];
        const uint64_t middle = (tensor->offset + tensor->length / 2) / SAMPLE * SAMPLE;

        append_sample(samples, MAX(middle, tensor->offset));
    }
    spread_samples(samples, bytes, count < SPREAD_MINIMUM ? SPREAD_MINIMUM - count : 0);
    return MIN(tensors[0].offset, HEAD_MAXIMUM);
}

static int hash_range(void *state, int fd, char *piece, uint64_t start, uint64_t end)
{
    for (uint64_t at = start; at < end; at += PIECE) {
        const size_t length = MIN(end - at, PIECE);
        int r = file_read_at(fd, piece, length, at);

        if (r < 0)
            return r;
        hash_best()->update(state, piece, length);
    }
    return 0;
}

static int hash_parts(const json_t *entry, int fd, char ret_hex[DIGEST_HEX_LENGTH + 1])
{
    const uint64_t bytes = read_size(json_object_get(entry, "bytes"));
    const uint64_t head = read_size(json_object_get(entry, "head"));
    const json_t *samples = json_object_get(entry, "samples");
    CLEANUP(free_ptr) char *piece = allocate(MIN(MAX(head, SAMPLE), PIECE));
    struct digest digest;
    void *state;
    int r;

    if (head > HEAD_MAXIMUM || json_array_size(samples) > SAMPLES_MAXIMUM)
        return -EBADMSG;
    state = hash_best()->begin();
    if (!state)
        return -ENOMEM;
    r = hash_range(state, fd, piece, 0, head);
    for (size_t i = 0; r == 0 && i < json_array_size(samples); i++) {
        const uint64_t offset = read_size(json_array_get(samples, i));

        r = hash_range(state, fd, piece, offset, MIN(offset + SAMPLE, bytes));
    }
    hash_best()->end(state, digest.bytes);
    digest_to_hex(&digest, ret_hex);
    return r;
}

static json_t *describe_time(const struct stat *st)
{
    return json_sprintf("%lld.%09ld", (long long)st->st_mtim.tv_sec, st->st_mtim.tv_nsec);
}

static json_t *describe_inode(const struct stat *st)
{
    return json_sprintf("%ju", (uintmax_t)st->st_ino);
}

int fingerprint_take(json_t *entry, int fd, bool has_weights, struct fingerprint_budget *budget)
{
    CLEANUP(free_ptr) char *blob = NULL;
    char hex[DIGEST_HEX_LENGTH + 1];
    uint64_t bytes, head;
    struct stat st;
    int r;

    if (fstat(fd, &st) < 0)
        return -errno;
    head = bytes = (uint64_t)st.st_size;
    if (bytes > (has_weights ? budget->whole_bytes : HEAD_MAXIMUM)) {
        json_t *samples = json_array();

        head = choose_samples(samples, fd, bytes, budget->samples);
        (void)json_object_set_new(entry, "samples", samples);
        (void)json_object_set_new(entry, "inode", describe_inode(&st));
        (void)json_object_set_new(entry, "modified", describe_time(&st));
        blob = hub_blob_name(fd);
    } else if (has_weights) {
        budget->whole_bytes -= bytes;
    }
    if (blob)
        (void)json_object_set_new(entry, "blob", json_string(blob));
    (void)json_object_set_new(entry, "bytes", json_integer((json_int_t)bytes));
    (void)json_object_set_new(entry, "head", json_integer((json_int_t)head));
    fingerprint_read_ahead(entry, fd);
    r = hash_parts(entry, fd, hex);
    return r < 0 ? r : json_object_set_new(entry, "digest", json_string(hex)) < 0 ? -ENOMEM : 0;
}

bool fingerprint_exists(const json_t *entry)
{
    return json_object_get(entry, "digest") != NULL;
}

bool fingerprint_has_time_of(const json_t *entry, int fd)
{
    struct stat st;
    json_auto_t *modified = fstat(fd, &st) < 0 ? NULL : describe_time(&st);

    return json_equal(modified, json_object_get(entry, "modified"));
}

bool fingerprint_may_miss_write(const json_t *entry, int fd)
{
    json_auto_t *inode = NULL;
    struct stat st;

    if (fstat(fd, &st) < 0)
        return false;
    inode = describe_inode(&st);
    return json_equal(inode, json_object_get(entry, "inode")) &&
           !fingerprint_has_time_of(entry, fd);
}

void fingerprint_read_ahead(const json_t *entry, int fd)
{
    const json_t *samples = json_object_get(entry, "samples");

    for (size_t i = 0; i < MIN(json_array_size(samples), SAMPLES_MAXIMUM); i++)
        (void)posix_fadvise(fd, (off_t)read_size(json_array_get(samples, i)), SAMPLE,
                            POSIX_FADV_WILLNEED);
}

int fingerprint_matches(const json_t *entry, int fd)
{
    CLEANUP(free_ptr) char *blob = json_object_get(entry, "blob") ? hub_blob_name(fd) : NULL;
    char hex[DIGEST_HEX_LENGTH + 1];
    struct stat st;
    int r;

    if (fstat(fd, &st) < 0)
        return -errno;
    if ((uint64_t)st.st_size != read_size(json_object_get(entry, "bytes")) ||
        (blob && !text_equal(blob, json_member_text(entry, "blob"))))
        return 0;
    r = hash_parts(entry, fd, hex);
    return r < 0 ? r : text_equal(hex, json_member_text(entry, "digest"));
}
