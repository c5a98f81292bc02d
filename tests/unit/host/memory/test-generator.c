/* SPDX-License-Identifier: Apache-2.0 */
/* Generators at instants and addresses that real processes seldom show. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>
#include <sys/random.h>
#include <unistd.h>

#include "host/memory/own-seeds.h"

enum { LENGTH = TWISTER_LENGTH };

static const uint64_t base_class[35] = {[3] = (uintptr_t) "_random.Random"};
static const uint64_t subclass[35] = {[3] = (uintptr_t) "Random", [32] = (uintptr_t)base_class};
static const uint64_t other_class[35] = {[3] = (uintptr_t) "_random.Randomly"};

struct object {
    _Alignas(16) uint32_t owner[3];
    uint32_t local_references;
    uint64_t references;
    const void *type;
    uint32_t used;
    struct twister state;
};

/* The seeding of Matsumoto and Nishimura, which CPython uses for a seed of `length` words. */
static struct object seed_object(size_t length)
{
    struct object object = {.references = 1, .type = subclass, .used = LENGTH};
    uint32_t key[LENGTH], *x = object.state.values, i = 1;

    assert_int_equal(getrandom(key, sizeof key, 0), sizeof key);
    x[0] = 19650218;
    for (uint32_t k = 1; k < LENGTH; k++)
        x[k] = (x[k - 1] ^ x[k - 1] >> 30) * 1812433253 + k;
    for (uint32_t k = 0; k < 2 * LENGTH - 1; k++) {
        const uint32_t before = x[i - 1] ^ x[i - 1] >> 30, j = k % (uint32_t)length;

        x[i] =
            k < LENGTH ? (x[i] ^ before * 1664525) + key[j] + j : (x[i] ^ before * 1566083941) - i;
        if (++i == LENGTH) {
            x[0] = x[LENGTH - 1];
            i = 1;
        }
    }
    x[0] = 0x80000000;
    return object;
}

static void twist_object(struct object *object, size_t count)
{
    uint32_t *x = object->state.values;

    for (size_t n = 0; n < count; n++) {
        const size_t k = n % LENGTH;
        const uint32_t joined = (x[k] & 0x80000000) | (x[(k + 1) % LENGTH] & 0x7fffffff);

        x[k] = x[(k + 397) % LENGTH] ^ joined >> 1 ^ (joined & 1 ? 0x9908b0df : 0);
    }
}

static struct memory_view view_of(const void *data, size_t length)
{
    return (struct memory_view){{getpid(), getpid(), 0}, data, (uintptr_t)data, length};
}

static enum generator_kind read_object(const struct object *object, struct generator *generator)
{
    const struct memory_view view = view_of(object, sizeof *object);
    const uint64_t address = generator_find(&view, view.start);

    return address ? generator_read(&view, address, generator) : GENERATOR_NONE;
}

static enum seed_origin find_origin(const struct object *object)
{
    struct python_state state = {0};

    assert_int_equal(read_object(object, &state.generator), GENERATOR_PYTHON);
    own_seeds_find(&state, 1);
    return state.origin;
}

static void own_seed_is_found_at_each_step_of_a_twist(void **state)
{
    (void)state;
    for (size_t steps = 0; steps <= 3 * LENGTH; steps++) {
        struct object object = seed_object(1 + steps % 64);

        twist_object(&object, steps);
        assert_int_equal(find_origin(&object), SEEDED_BY_PROGRAM);
    }
}

static void own_seed_is_found_after_40_million_numbers(void **state)
{
    struct object object = seed_object(1);

    (void)state;
    twist_object(&object, 2 * 40000000);
    assert_int_equal(find_origin(&object), SEEDED_BY_PROGRAM);
}

static void seed_of_the_system_is_replaced_by_another_one(void **state)
{
    static const size_t steps[] = {0, 300, LENGTH};

    (void)state;
    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
        struct object object = seed_object(LENGTH), same, other;

        twist_object(&object, steps[i]);
        assert_int_equal(find_origin(&object), SEEDED_BY_SYSTEM);
        same = other = object;
        twister_derive(&object.state, "one");
        twister_derive(&same.state, "one");
        twister_derive(&other.state, "two");
        assert_memory_equal(&object.state, &same.state, sizeof object.state);
        assert_memory_not_equal(&object.state, &other.state, sizeof object.state);
        assert_true(twister_is_whole(&object.state));
    }
}

static void equal_states_are_renewed_only_in_step(void **state)
{
    struct object object = seed_object(LENGTH);

    (void)state;
    for (uint32_t ahead = 0; ahead < 2; ahead++) {
        struct python_state states[3] = {0};

        for (size_t i = 0; i < 3; i++)
            assert_int_equal(read_object(&object, &states[i].generator), GENERATOR_PYTHON);
        states[1].generator.used -= ahead;
        own_seeds_find(states, 3);
        for (size_t i = 0; i < 3; i++)
            assert_int_equal(states[i].origin, ahead ? COPIED_FROM_ANOTHER : SEEDED_BY_SYSTEM);
    }
}

static void other_objects_are_left_alone(void **state)
{
    const struct object good = seed_object(LENGTH);
    struct object freed = good, reused = good, foreign = good, unmapped = good, seeding = good;
    struct generator generator;

    (void)state;
    freed.references = 0;
    reused.state.values[100] = 0;
    foreign.type = other_class;
    unmapped.type = (void *)(1 << 16);
    seeding.state.values[0] = 19650218;
    assert_int_equal(read_object(&freed, &generator), GENERATOR_NONE);
    assert_int_equal(read_object(&reused, &generator), GENERATOR_NONE);
    assert_int_equal(read_object(&foreign, &generator), GENERATOR_NONE);
    assert_int_equal(read_object(&unmapped, &generator), GENERATOR_NONE);
    assert_int_equal(read_object(&seeding, &generator), GENERATOR_PYTHON_SEEDING);
}

static void objects_of_free_threaded_python(void **state)
{
    static const uint64_t base[35] = {[5] = (uintptr_t) "_random.Random"};
    static const uint64_t derived[35] = {[5] = (uintptr_t) "Random", [34] = (uintptr_t)base};
    struct object object = seed_object(LENGTH);
    struct generator generator;

    (void)state;
    object.type = derived;
    object.references = 3;
    assert_int_equal(read_object(&object, &generator), GENERATOR_NONE);
    object.local_references = 1;
    assert_int_equal(read_object(&object, &generator), GENERATOR_PYTHON);
}

static void object_is_found_across_the_ends_of_pieces(void **state)
{
    const struct object object = seed_object(LENGTH);
    const struct memory_view view = view_of(&object.used, 16);

    (void)state;
    assert_int_equal(generator_find(&view, view.start), view.start);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(own_seed_is_found_at_each_step_of_a_twist),
        cmocka_unit_test(own_seed_is_found_after_40_million_numbers),
        cmocka_unit_test(seed_of_the_system_is_replaced_by_another_one),
        cmocka_unit_test(equal_states_are_renewed_only_in_step),
        cmocka_unit_test(other_objects_are_left_alone),
        cmocka_unit_test(objects_of_free_threaded_python),
        cmocka_unit_test(object_is_found_across_the_ends_of_pieces),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
