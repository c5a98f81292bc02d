/* SPDX-License-Identifier: Apache-2.0 */
#include "data/model/fingerprint.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "data/copy/digest.h"
#include "data/copy/hash.h"
#include "data/model/hub.h"
#include "data/model/tensor-table.h"

enum {
    SAMPLE = 4096,
    SAMPLES_MAXIMUM = MODEL_TENSORS_MAXIMUM,
    HEAD_MAXIMUM = GGUF_HEADER_MAXIMUM,
    PIECE = 256 << 10,
    SPREAD_MINIMUM = 16,      /* samples of a file with few tensors */
    SPREAD_UNKNOWN = 64,      /* and of one whose tensors are not known */
    TAIL_SAMPLES = 16,        /* of such a file, at least */
    SMALL_WEIGHTS = 32 << 20, /* for which samples save too little */
    WHOLE_GIB = 16,
    WHOLE_SECONDS = 20,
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

static uint32_t read_little_endian(const char *bytes)
{
    uint32_t value;

    memcpy(&value, bytes, sizeof value);
    return le32toh(value);
}

/* torch.save() and NumPy write ZIP archives, whose end has a checksum of each tensor, unless those
 * are turned off. Returns the length of that end, or 0. The numbers are those of APPNOTE.TXT. */
static uint64_t measure_archive_directory(int fd, uint64_t bytes)
{
    enum { END = 22, END_LENGTH = 12, ZIP64_ENDS = 56 + 20, ENTRY_CHECKSUM = 16 };
    char ends[ZIP64_ENDS + END], entry[ENTRY_CHECKSUM + 4];
    uint64_t length;

    if (bytes < sizeof ends || file_read_at(fd, ends, sizeof ends, bytes - sizeof ends) < 0 ||
        memcmp(ends + ZIP64_ENDS, "PK\5\6", 4) != 0)
        return 0;
    length = (uint64_t)read_little_endian(ends + ZIP64_ENDS + END_LENGTH) + END +
             (memcmp(ends, "PK\6\6", 4) == 0 ? ZIP64_ENDS : 0);
    return length <= bytes && file_read_at(fd, entry, sizeof entry, bytes - length) == 0 &&
                   memcmp(entry, "PK\1\2", 4) == 0 && read_little_endian(entry + ENTRY_CHECKSUM)
               ? length
               : 0;
}

/* Both return whether the samples would show a change of any one tensor. */

static bool sample_unknown_file(json_t *samples, int fd, uint64_t bytes, size_t wanted)
{
    const uint64_t directory = howmany(measure_archive_directory(fd, bytes), SAMPLE);
    const bool is_covered = directory > 0 && directory <= MIN(wanted, bytes / SAMPLE) &&
                            directory <= SAMPLES_MAXIMUM - SPREAD_UNKNOWN;

    spread_samples(samples, bytes, SPREAD_UNKNOWN);
    for (uint64_t i = MIN(MAX(is_covered ? directory : 0, TAIL_SAMPLES), bytes / SAMPLE); i > 0;
         i--)
        append_sample(samples, bytes - i * SAMPLE);
    return is_covered;
}

/* With fewer samples than tensors, the last one has a sample, because it often is the head. */
static bool sample_tensors(json_t *samples, const struct model_file *file, size_t wanted)
{
    const size_t count = MIN(file->tensor_count, wanted);

    for (size_t i = 1; i <= count; i++) {
        const struct tensor_range *tensor = &file->tensors[i * file->tensor_count / count - 1];
        const uint64_t middle = (tensor->offset + tensor->length / 2) / SAMPLE * SAMPLE;

        append_sample(samples,
                      tensor->length <= SAMPLE ? tensor->offset : MAX(middle, tensor->offset));
    }
    spread_samples(samples, file->bytes, count < SPREAD_MINIMUM ? SPREAD_MINIMUM - count : 0);
    return count == file->tensor_count;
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

/* -ETIME: it has taken until `until_usec`. */
static int hash_whole(int fd, uint64_t bytes, uint64_t until_usec,
                      char ret_hex[DIGEST_HEX_LENGTH + 1])
{
    CLEANUP(free_ptr) char *piece = allocate(PIECE);
    void *state = hash_best()->begin();
    struct digest digest;
    int r = 0;

    if (!state)
        return -ENOMEM;
    for (uint64_t at = 0; r == 0 && at < bytes; at += PIECE)
        r = clock_now_usec() < until_usec ? hash_range(state, fd, piece, at, MIN(at + PIECE, bytes))
                                          : -ETIME;
    hash_best()->end(state, digest.bytes);
    digest_to_hex(&digest, ret_hex);
    return r;
}

json_t *fingerprint_describe_time(struct timespec time)
{
    return json_sprintf("%lld.%09ld", (long long)time.tv_sec, time.tv_nsec);
}

static json_t *describe_inode(const struct stat *st)
{
    return json_sprintf("%ju", (uintmax_t)st->st_ino);
}

/* Returns the length of the header. A download from a hub is named by its checksum. */
static uint64_t add_samples(json_t *entry, int fd, const struct stat *st, size_t wanted)
{
    char unnamed[] = "";
    struct model_file file = {.path = unnamed, .fd = fd};
    const bool is_parsed = model_file_read_tensors(&file, NULL) == 0 && file.tensor_count > 0;
    CLEANUP(free_ptr) struct tensor_range *tensors = file.tensors;
    CLEANUP(free_ptr) char *blob = hub_blob_name(fd);
    const uint64_t bytes = (uint64_t)st->st_size;
    json_t *samples = json_array();
    const bool is_covered = is_parsed ? sample_tensors(samples, &file, wanted)
                                      : sample_unknown_file(samples, fd, bytes, wanted);

    (void)json_object_set_new(entry, "samples", samples);
    (void)json_object_set_new(entry, "inode", describe_inode(st));
    (void)json_object_set_new(entry, "modified", fingerprint_describe_time(st->st_mtim));
    (void)json_object_set_new(entry, "ctime", fingerprint_describe_time(st->st_ctim));
    (void)json_object_del(entry, "timed");
    if (blob)
        (void)json_object_set_new(entry, "blob", json_string(blob));
    else if (!is_covered || bytes <= SMALL_WEIGHTS)
        (void)json_object_set_new(entry, "timed", json_true());
    return is_parsed ? MIN(tensors[0].offset, HEAD_MAXIMUM) : MIN(bytes, SAMPLE);
}

int fingerprint_take(json_t *entry, int fd, bool is_large, struct fingerprint_budget *budget)
{
    char hex[DIGEST_HEX_LENGTH + 1];
    uint64_t bytes, head;
    struct stat st;
    int r;

    if (fstat(fd, &st) < 0)
        return -errno;
    head = bytes = (uint64_t)st.st_size;
    if (bytes > (is_large ? budget->whole_bytes : HEAD_MAXIMUM))
        head = add_samples(entry, fd, &st, budget->samples);
    else if (is_large)
        budget->whole_bytes -= bytes;
    (void)json_object_set_new(entry, "bytes", json_integer((json_int_t)bytes));
    (void)json_object_set_new(entry, "head", json_integer((json_int_t)head));
    fingerprint_read_ahead(entry, fd);
    r = hash_parts(entry, fd, hex);
    return r < 0 ? r : json_object_set_new(entry, "digest", json_string(hex)) < 0 ? -ENOMEM : 0;
}

struct fingerprint_budget fingerprint_budget_for_whole(void)
{
    return (struct fingerprint_budget){.whole_bytes = (uint64_t)WHOLE_GIB << 30,
                                       .until_usec =
                                           clock_now_usec() + WHOLE_SECONDS * UINT64_C(1000000)};
}

void fingerprint_add_whole(json_t *entry, int fd, struct fingerprint_budget *budget)
{
    const uint64_t bytes = read_size(json_object_get(entry, "bytes"));
    char hex[DIGEST_HEX_LENGTH + 1];

    if (bytes > budget->whole_bytes)
        return;
    budget->whole_bytes -= bytes;
    if (hash_whole(fd, bytes, budget->until_usec, hex) == 0 && fingerprint_is_current(entry, fd))
        (void)json_object_set_new(entry, "whole", json_string(hex));
}

bool fingerprint_exists(const json_t *entry)
{
    return json_object_get(entry, "digest") != NULL;
}

bool fingerprint_needs_whole(const json_t *entry)
{
    return json_is_true(json_object_get(entry, "timed"));
}

/* Takes `value`. */
static bool has_member_value(const json_t *entry, const char *member, json_t *value)
{
    json_auto_t *owned = value;

    return json_equal(owned, json_object_get(entry, member));
}

bool fingerprint_is_current(const json_t *entry, int fd)
{
    struct stat st;

    return fstat(fd, &st) == 0 && has_member_value(entry, "inode", describe_inode(&st)) &&
           has_member_value(entry, "modified", fingerprint_describe_time(st.st_mtim)) &&
           has_member_value(entry, "ctime", fingerprint_describe_time(st.st_ctim));
}

void fingerprint_read_ahead(const json_t *entry, int fd)
{
    const json_t *samples = json_object_get(entry, "samples");

    for (size_t i = 0; i < MIN(json_array_size(samples), SAMPLES_MAXIMUM); i++)
        (void)posix_fadvise(fd, (off_t)read_size(json_array_get(samples, i)), SAMPLE,
                            POSIX_FADV_WILLNEED);
}

/* The samples are equal. Those of each tensor miss only an edit in place. The file of a file server
 * has another stamp on each machine, but the same inode and times. Reproducible images have the
 * time 0 or 1. */
static int compare_between_samples(const json_t *entry, int fd, const struct stat *st)
{
    const bool has_time =
        has_member_value(entry, "modified", fingerprint_describe_time(st->st_mtim));
    char hex[DIGEST_HEX_LENGTH + 1];
    int r;

    if (fingerprint_needs_whole(entry)
            ? fingerprint_is_current(entry, fd) && st->st_ctim.tv_sec > 1
            : has_time || !has_member_value(entry, "inode", describe_inode(st)))
        return FINGERPRINT_MATCHES;
    if (!json_object_get(entry, "whole"))
        return has_time ? FINGERPRINT_MATCHES : FINGERPRINT_DOUBTFUL;
    r = hash_whole(fd, (uint64_t)st->st_size, UINT64_MAX, hex);
    if (r < 0)
        return r;
    return text_equal(hex, json_member_text(entry, "whole")) ? FINGERPRINT_MATCHES
                                                             : FINGERPRINT_DIFFERS;
}

int fingerprint_compare(const json_t *entry, int fd)
{
    CLEANUP(free_ptr) char *blob = json_object_get(entry, "blob") ? hub_blob_name(fd) : NULL;
    char hex[DIGEST_HEX_LENGTH + 1];
    struct stat st;
    int r;

    if (fstat(fd, &st) < 0)
        return -errno;
    if ((uint64_t)st.st_size != read_size(json_object_get(entry, "bytes")) ||
        (blob && !text_equal(blob, json_member_text(entry, "blob"))))
        return FINGERPRINT_DIFFERS;
    r = hash_parts(entry, fd, hex);
    if (r < 0)
        return r;
    if (!text_equal(hex, json_member_text(entry, "digest")))
        return FINGERPRINT_DIFFERS;
    return json_object_get(entry, "samples") ? compare_between_samples(entry, fd, &st)
                                             : FINGERPRINT_MATCHES;
}
