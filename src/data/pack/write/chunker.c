/* SPDX-License-Identifier: Apache-2.0 */
#include "data/pack/write/chunker.h"

#include <endian.h>
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/array.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/copy/zeros.h"

enum {
    /* Allocators align to at least this, so other positions need not be tried. */
    WORD_BYTES = 8,
    CONTEXT_BYTES = 2 * WORD_BYTES, /* the bytes before a position that decide about it */
    READ_BYTES = 256 << 10,         /* stays in the cache of the processor */
    BATCH_BYTES = 2 << 20,          /* of chunks that get their digests together */
    STREAM_BATCH_BYTES = INPUT_RANGE_BYTES + (1 << 20),
};

/* Changing these rules keeps snapshots readable, but new ones share nothing with them. */
static const struct chunker_rules {
    uint32_t minimum, maximum; /* of a chunk */
    unsigned rarity;           /* one position in 2 to this power is a candidate for a cut */
    uint32_t zeros;            /* the shortest run that gets a chunk of its own */
    uint32_t overlap;
} rules_by_size[] = {
    [CHUNK_SIZE_SMALL] = {8 << 10, 256 << 10, 12, 32 << 10, 512 << 10},
    [CHUNK_SIZE_LARGE] = {128 << 10, CHUNK_BYTES_MAXIMUM, 16, 512 << 10, INPUT_RANGE_OVERLAP_BYTES},
    [CHUNK_SIZE_FIXED] = {CHUNK_BYTES_MAXIMUM, CHUNK_BYTES_MAXIMUM, 16, CHUNK_BYTES_MAXIMUM, 0},
};

/* Has a window of the file in memory. After a failure it goes on with zeros. A stream needs no
 * window: `data` then gets only bytes that are not in one piece there. */
struct scanner {
    struct input_range *range;
    const struct chunker_rules *rules;
    int fd, result;
    struct error *error;
    bool in_stream; /* the stream has all the bytes in its memory */
    char *data;
    uint64_t first, end; /* of the window */
    uint64_t kept;       /* the bytes from here on are still needed */
    uint64_t limit;      /* of reading */
    size_t digested;     /* chunks of the range; the window keeps the others */
};

/* Returns the memory of `position`, with the bytes from `kept` to `end` around it. */
static const char *view_window(struct scanner *scanner, uint64_t position, uint64_t end)
{
    const struct input_range *range = scanner->range;
    const uint64_t kept =
        scanner->digested < range->count ? range->chunks[scanner->digested].start : scanner->kept;

    if (kept < scanner->first || kept > scanner->end)
        scanner->first = scanner->end = kept;
    if (end > scanner->end) {
        const size_t old = scanner->end - kept;
        const size_t added =
            MIN(MAX(end, scanner->end + READ_BYTES), scanner->limit) - scanner->end;

        memmove(scanner->data, scanner->data + (kept - scanner->first), old);
        if (scanner->result == 0)
            scanner->result = pack_input_read(range->input, scanner->fd, scanner->data + old, added,
                                              scanner->end, scanner->error);
        if (scanner->result < 0)
            memset(scanner->data + old, 0, added);
        scanner->first = kept;
        scanner->end += added;
    }
    return scanner->data + (position - scanner->first);
}

/* Returns the memory of some bytes. A stream copies them to `*spare` if it has to, and advances it.
 */
static const char *view_bytes(struct scanner *scanner, uint64_t from, uint64_t to, char **spare)
{
    const struct pack_input *input = scanner->range->input;
    const char *bytes;

    if (!scanner->in_stream)
        return view_window(scanner, from, to);
    bytes = shard_stream_view(input->stream, input->shard, from, to - from);
    if (bytes)
        return bytes;
    if (scanner->result == 0)
        scanner->result =
            pack_input_read(input, scanner->fd, *spare, to - from, from, scanner->error);
    if (scanner->result < 0)
        memset(*spare, 0, to - from);
    bytes = *spare;
    *spare += to - from;
    return bytes;
}

/* The same, until the next call. */
static const char *peek_bytes(struct scanner *scanner, uint64_t from, uint64_t to)
{
    return view_bytes(scanner, from, to, &(char *){scanner->data});
}

static uint64_t load_word(const char *bytes)
{
    uint64_t word;

    memcpy(&word, bytes, sizeof word);
    return le64toh(word);
}

/* Returns the first candidate in a range, or its end. Zeros have none. */
static uint64_t find_candidate(struct scanner *scanner, uint64_t from, uint64_t to)
{
    const uint64_t threshold = ~(UINT64_MAX >> scanner->rules->rarity);
    const char *bytes = peek_bytes(scanner, from - CONTEXT_BYTES, to) + CONTEXT_BYTES;

#pragma GCC unroll 8
    for (size_t i = 0; i < to - from; i += WORD_BYTES) {
        const uint64_t mixed =
            load_word(bytes + i - WORD_BYTES) + 9 * load_word(bytes + i - CONTEXT_BYTES);

        if (mixed * 0x9e3779b97f4a7c15U >= threshold)
            return from + i;
    }
    return to;
}

/* A candidate with no other one shortly before it is a cut wherever the cutting has begun. Returns
 * the first from `bound` on, or `bound` if none is near. */
static uint64_t find_common_cut(struct scanner *scanner, uint64_t bound)
{
    const uint64_t minimum = scanner->rules->minimum, end = bound + scanner->rules->overlap;
    uint64_t earliest = bound;

    for (uint64_t position = bound - minimum; earliest < end && position < end;) {
        const uint64_t next = MIN(position + CHUNK_ALIGNMENT, end);

        scanner->kept = position - CONTEXT_BYTES;
        position = find_candidate(scanner, position, next);
        if (position == next)
            continue;
        if (position >= earliest)
            return position;
        position += WORD_BYTES;
        earliest = position + minimum;
    }
    return bound;
}

/* Returns where the zero pages at `from` end, at most at `to`. */
static uint64_t pass_zero_pages(struct scanner *scanner, uint64_t from, uint64_t to)
{
    while (from < to && from % CHUNK_ALIGNMENT == 0) {
        const uint64_t next = MIN(from + CHUNK_ALIGNMENT, to);

        if (!copy_is_zero(peek_bytes(scanner, from, next), next - from))
            break;
        from = next;
    }
    return from;
}

static uint64_t pass_hole(const struct scanner *scanner, uint64_t from, uint64_t to)
{
    off_t data = lseek(scanner->fd, (off_t)from, SEEK_DATA);
    struct stat st;

    if (data < 0)
        data = errno == ENXIO && fstat(scanner->fd, &st) == 0 ? st.st_size : 0;
    return MAX(from, MIN((uint64_t)data / CHUNK_ALIGNMENT * CHUNK_ALIGNMENT, to));
}

/* The same as pass_zero_pages(), for any length. Asking for holes locks the file against its
 * writer, so only many zeros are a reason to. */
static uint64_t pass_zero_run(struct scanner *scanner, uint64_t from, uint64_t to)
{
    for (;;) {
        const uint64_t next = MIN(from + READ_BYTES, to);

        scanner->kept = from;
        from = pass_zero_pages(scanner, from, next);
        if (from < next || from == to)
            return from;
        if (!scanner->range->input->stream)
            from = pass_hole(scanner, from, to);
    }
}

/* Returns the end of the data at `start`, which is `start` itself at a run of zeros. */
static uint64_t find_chunk_end(struct scanner *scanner, uint64_t start, uint64_t end)
{
    const struct chunker_rules *rules = scanner->rules;
    const uint64_t limit = MIN(start + rules->maximum, end), earliest = start + rules->minimum;

    scanner->kept = start;
    for (uint64_t position = start, next; position < limit; position = next) {
        next = pass_zero_pages(scanner, position, MIN(position + rules->zeros, end));
        if (next - position == rules->zeros)
            return position;
        if (next > position)
            continue;
        next = MIN((position / CHUNK_ALIGNMENT + 1) * CHUNK_ALIGNMENT, limit);
        position = next > earliest ? find_candidate(scanner, MAX(position, earliest), next) : next;
        if (position < next)
            return position;
    }
    return limit;
}

static int add_range_chunk(struct input_range *range, const struct chunk *chunk)
{
    if (ARRAY_GROW(range->chunks, range->count) < 0)
        return -ENOMEM;
    range->chunks[range->count++] = *chunk;
    return 0;
}

static int add_zero_chunks(struct input_range *range, uint64_t start, uint64_t end)
{
    int r = 0;

    for (; r == 0 && start < end; start += CHUNK_BYTES_MAXIMUM) {
        const struct chunk chunk = {.start = start,
                                    .length = (uint32_t)MIN(end - start, CHUNK_BYTES_MAXIMUM),
                                    .form = CHUNK_ZERO};

        r = add_range_chunk(range, &chunk);
    }
    return r;
}

static void digest_batch(struct scanner *scanner, struct chunk_coder *coder)
{
    const size_t count = scanner->range->count - scanner->digested;
    CLEANUP(free_ptr) struct sha256_text *texts = NULL;
    struct chunk *chunks;
    char *spare = scanner->data;

    if (count == 0)
        return;
    chunks = scanner->range->chunks + scanner->digested;
    texts = allocate(count * sizeof *texts);
    if (!scanner->in_stream) /* so that it does not move between the chunks */
        (void)view_window(scanner, chunks->start,
                          chunks[count - 1].start + chunks[count - 1].length);
    for (size_t i = 0; i < count; i++)
        texts[i] =
            (struct sha256_text){.data = view_bytes(scanner, chunks[i].start,
                                                    chunks[i].start + chunks[i].length, &spare),
                                 .length = chunks[i].length};
    chunk_coder_digest_each(coder, texts, count);
    for (size_t i = 0; i < count; i++)
        chunks[i].digest = texts[i].digest;
    scanner->digested += count;
}

/* The more chunks there are, the fuller are the lanes that hash them. A stream has to copy only
 * one small chunk for each of its blocks. */
static bool has_full_batch(const struct scanner *scanner, uint64_t end)
{
    const struct input_range *range = scanner->range;
    const bool takes_range = scanner->in_stream && range->chunk_size == CHUNK_SIZE_SMALL;

    return end - range->chunks[scanner->digested].start >=
           (takes_range ? STREAM_BATCH_BYTES : BATCH_BYTES);
}

static bool is_in_stream(const struct input_range *range, uint64_t limit)
{
    const struct pack_input *input = range->input;
    /* See find_common_cut(). */
    const uint64_t before =
        range->exact_from ? 0 : rules_by_size[range->chunk_size].minimum + CONTEXT_BYTES;

    return input->stream &&
           shard_stream_is_in_memory(input->stream, input->shard, range->from - before, limit);
}

static int cut_between(struct scanner *scanner, struct chunk_coder *coder, uint64_t start,
                       uint64_t end)
{
    struct input_range *range = scanner->range;
    int r = 0;

    for (uint64_t next; r == 0 && scanner->result == 0 && start < end; start = next) {
        struct chunk chunk = {.start = start, .form = CHUNK_PLAIN};

        next = find_chunk_end(scanner, start, end);
        if (next == start) {
            digest_batch(scanner, coder);
            next = pass_zero_run(scanner, start, end);
            r = add_zero_chunks(range, start, next);
            scanner->digested = range->count;
            continue;
        }
        chunk.length = (uint32_t)(next - start);
        r = add_range_chunk(range, &chunk);
        if (r == 0 && (next == end || has_full_batch(scanner, next)))
            digest_batch(scanner, coder);
    }
    return r;
}

int chunker_cut_range(struct input_range *range, int directory, struct chunk_coder *coder,
                      struct error *error)
{
    const struct chunker_rules *rules = &rules_by_size[range->chunk_size];
    CLEANUP(close_fd) int fd = pack_input_open(range->input, directory, error);
    CLEANUP(free_ptr)
    char *window = malloc((size_t)BATCH_BYTES + rules->maximum + rules->zeros + READ_BYTES);
    struct scanner scanner = {.range = range,
                              .rules = rules,
                              .fd = fd,
                              .error = error,
                              .data = window,
                              .limit = range->to + (range->exact_to ? 0 : rules->overlap)};
    int r = -ENOMEM;

    free(STEAL_PTR(range->chunks));
    range->count = 0;
    if (fd < 0)
        return fd;
    scanner.in_stream = is_in_stream(range, scanner.limit);
    if (window) {
        const uint64_t end = range->exact_to ? range->to : find_common_cut(&scanner, range->to);
        const uint64_t start =
            range->exact_from ? range->from : find_common_cut(&scanner, range->from);

        r = cut_between(&scanner, coder, start, end);
    }
    if (scanner.result < 0)
        return scanner.result;
    return r < 0 ? error_set(error, "out-of-memory", ENOMEM, "No memory to cut a file") : 0;
}

int pack_input_open(const struct pack_input *input, int directory, struct error *error)
{
    int fd = file_open_beneath(directory, input->path, O_RDONLY | O_NOCTTY | O_NONBLOCK, 0);

    return fd < 0 ? error_set(error, "snapshot-read", fd, "Can't open '%s'", input->path) : fd;
}

int pack_input_read(const struct pack_input *input, int fd, void *data, size_t length,
                    uint64_t offset, struct error *error)
{
    int r = input->stream ? shard_stream_read(input->stream, input->shard, fd, data, length, offset)
                          : file_read_at(fd, data, length, offset);

    if (r == -ENODATA)
        return error_set(error, "snapshot-read", ENODATA, "'%s' has become shorter", input->path);
    return r < 0 ? error_set(error, "snapshot-read", r, "Can't read '%s'", input->path) : 0;
}
