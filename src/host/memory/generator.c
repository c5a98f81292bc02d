/* SPDX-License-Identifier: Apache-2.0 */
#include "host/memory/generator.h"

#include <string.h>

#include "host/memory/save.h"

enum {
    STEP = 16, /* the alignment of malloc(3) */
    PROCESS_ID_MAXIMUM = 1 << 22,
    NID_AES_128_CTR = 904,
    NID_AES_256_CTR = 906,
    BASE_CLASSES_MAXIMUM = 16,
    FREE_THREADED = 16, /* each object of such a Python begins with so many more bytes */
};

/* The middle of a generator (DRBG) of OpenSSL 1.1.1, 3 or 4. Before each use, it compares `fork_id`
 * with getpid(2), and takes a new seed if they differ. It writes that field only then, so a thread
 * that is frozen inside the generator can't undo a change of it. */
struct openssl_generator {
    struct {
        uint32_t secure, type, fork_id, flags;
        uint64_t pool;
    } version_1;
    uint32_t fork_id, flags;
    uint32_t strength, padding;
    uint64_t request_maximum;
    uint64_t entropy_minimum, entropy_maximum;
    uint64_t nonce_minimum, nonce_maximum;
    uint64_t personalization_maximum, input_maximum;
    uint32_t requests, reseed_requests;
    uint64_t reseed_time, reseed_seconds;
};

/* An object of CPython's class _random.Random. Its state follows. */
struct python_generator {
    uint32_t padding, local_references; /* only in free-threaded builds */
    uint32_t references, flags;         /* there, the two lowest bits are no references */
    uint64_t type;
    uint32_t used, first_word;
};

/* The part of a class that all versions of CPython 3 have in common. */
struct python_class {
    uint64_t head[3], name, slots[28], base;
};

bool memory_view_read(const struct memory_view *view, uint64_t address, void *data, size_t size)
{
    /* As for a set of forked pages, so that shared pages stay shared. */
    const struct memory_range range = {.pid = view->process.pid, .start = address, .set = 1};
    const uint64_t offset = address - view->start;

    if (!view->data || offset > view->length || size > view->length - offset)
        return memory_range_read(&range, 0, data, size, NULL) == 0;
    memcpy(data, (const char *)view->data + offset, size);
    return true;
}

/* One that never reseeds by itself may be meant to repeat its numbers, so it does not count. */
static bool has_limits_of_openssl(const struct openssl_generator *found)
{
    return found->request_maximum == 1 << 16 && found->entropy_maximum == INT32_MAX &&
           found->nonce_maximum == INT32_MAX && found->personalization_maximum == INT32_MAX &&
           found->input_maximum == INT32_MAX && found->strength >= 112 && found->strength <= 256 &&
           found->entropy_minimum == found->strength / 8 && found->reseed_seconds > 0;
}

static enum generator_kind read_openssl(const struct memory_view *view, uint64_t start,
                                        struct generator *generator)
{
    struct openssl_generator found;
    uint32_t fork_id, flags;
    bool is_old;

    if (!memory_view_read(view, start, &found, sizeof found) || !has_limits_of_openssl(&found))
        return GENERATOR_NONE;
    is_old = found.version_1.type >= NID_AES_128_CTR && found.version_1.type <= NID_AES_256_CTR;
    fork_id = is_old ? found.version_1.fork_id : found.fork_id;
    flags = is_old ? found.version_1.flags : found.flags;
    generator->address = start + (is_old ? offsetof(struct openssl_generator, version_1.fork_id)
                                         : offsetof(struct openssl_generator, fork_id));
    if (fork_id > PROCESS_ID_MAXIMUM || flags > UINT8_MAX)
        return GENERATOR_OPENSSL_UNKNOWN;
    return fork_id == (uint32_t)view->process.inner ? GENERATOR_OPENSSL : GENERATOR_OPENSSL_FORKED;
}

static bool may_be_pointer(uint64_t word)
{
    return (word & 0xffff000000000007) == 0 && word >= 1 << 16;
}

static bool is_class_of_generators(const struct memory_view *view, uint64_t type, size_t offset)
{
    static const char expected[] = "_random.Random";

    for (int i = 0; i < BASE_CLASSES_MAXIMUM && may_be_pointer(type); i++) {
        struct python_class found;
        char name[sizeof expected];

        if (!memory_view_read(view, type + offset, &found, sizeof found))
            return false;
        if (memory_view_read(view, found.name, name, sizeof name) &&
            memcmp(name, expected, sizeof name) == 0)
            return true;
        type = found.base;
    }
    return false;
}

static bool is_living_generator(const struct memory_view *view,
                                const struct python_generator *object)
{
    if (is_class_of_generators(view, object->type, 0))
        return object->references > 0;
    return (object->local_references > 0 || object->references >> 2 > 0) &&
           is_class_of_generators(view, object->type, FREE_THREADED);
}

static bool has_zero_word(const struct twister *state)
{
    for (size_t i = 0; i < TWISTER_LENGTH; i++) {
        if (state->values[i] == 0)
            return true;
    }
    return false;
}

/* The remains of a freed object must not pass, because a part of them may belong to others now.
 * They have no references, and the header of another allocation among them has a zero word. */
static enum generator_kind read_python(const struct memory_view *view, uint64_t start,
                                       struct generator *generator)
{
    struct python_generator found;
    bool is_whole;

    if (!memory_view_read(view, start, &found, sizeof found) || found.used > TWISTER_LENGTH ||
        !may_be_pointer(found.type))
        return GENERATOR_NONE;
    generator->address = start + offsetof(struct python_generator, first_word);
    generator->used = found.used;
    if (!memory_view_read(view, generator->address, &generator->state, sizeof generator->state) ||
        has_zero_word(&generator->state))
        return GENERATOR_NONE;
    is_whole = twister_is_whole(&generator->state);
    generator->twisting = !is_whole;
    /* While a thread twists or seeds the state, all words count as used. */
    if ((!is_whole && found.used != TWISTER_LENGTH) || !is_living_generator(view, &found))
        return GENERATOR_NONE;
    return is_whole || twister_undo_partial(&generator->state) ? GENERATOR_PYTHON
                                                               : GENERATOR_PYTHON_SEEDING;
}

/* `address` is that of `used`, or of the first two of the three last limits that is aligned. */
enum generator_kind generator_read(const struct memory_view *view, uint64_t address,
                                   struct generator *generator)
{
    const uint64_t limits = address - offsetof(struct openssl_generator, nonce_maximum);
    enum generator_kind kind =
        read_python(view, address - offsetof(struct python_generator, used), generator);

    if (kind == GENERATOR_NONE)
        kind = read_openssl(view, limits, generator);
    if (kind == GENERATOR_NONE)
        kind = read_openssl(view, limits - sizeof(uint64_t), generator);
    return kind;
}

/* This sees all memory, so it is quick, also for zeros and for arrays of numbers. */
static inline bool may_be_generator(const char *data, size_t at)
{
    uint32_t values[STEP / sizeof(uint32_t)];
    uint64_t type;

    memcpy(values, data + at, STEP);
    if (values[0] > TWISTER_LENGTH)
        return values[0] == INT32_MAX && values[1] == 0 && values[2] == INT32_MAX;
    if ((values[1] | values[2] | values[3]) >> 20 == 0)
        return false;
    if (at == 0)
        return true;
    memcpy(&type, data + at - sizeof type, sizeof type);
    return (values[1] != 0) & may_be_pointer(type);
}

uint64_t generator_find(const struct memory_view *view, uint64_t from)
{
    const char *data = view->data;
    const size_t length = view->length;
    struct generator generator;

    for (size_t at = (from - view->start + STEP - 1) / STEP * STEP; at + STEP <= length;
         at += STEP) {
        if (may_be_generator(data, at) &&
            generator_read(view, view->start + at, &generator) != GENERATOR_NONE)
            return view->start + at;
    }
    return 0;
}
