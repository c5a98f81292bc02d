/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/text.h"
#include "kube/client/object.h"
#include "kube/controller/cache.h"

enum { BY_OWNER, BY_NODE, BY_APP, BY_JOB, INDEXES };

static unsigned values; /* kept at the moment */

static void *read_phase(const json_t *object, void *context)
{
    const char *phase = kube_text(object, "status", "phase");

    (void)context;
    if (!phase)
        return NULL;
    values++;
    return text_copy(phase);
}

static void release_phase(void *value)
{
    values--;
    free(value);
}

static struct kube_cache *new_cache(void)
{
    static const struct kube_index indexes[INDEXES] = {[BY_OWNER] = {kube_index_owner, NULL},
                                                       [BY_NODE] = {kube_index_node, NULL},
                                                       [BY_APP] = {kube_index_label, "app"},
                                                       [BY_JOB] = {kube_index_controller, "Job"}};
    const struct kube_cache_options options = {
        .read = read_phase, .release = release_phase, .indexes = indexes, .index_count = INDEXES};

    return kube_cache_new(&options);
}

static void apply(struct kube_cache *cache, enum kube_change change, const char *name,
                  const char *uid, json_t *object)
{
    const struct kube_notice notice = {
        .change = change, .namespace = "default", .name = name, .uid = uid, .object = object};

    kube_cache_apply(cache, &notice);
    json_decref(object);
}

static json_t *pod(const char *name, const char *uid, const char *node, const char *app,
                   const char *phase)
{
    return json_pack("{s{ss ss ss s{ss*} s[{ss ss ss sb}{ss ss ss}]} s{ss*} s{ss*}}", "metadata",
                     "name", name, "namespace", "default", "uid", uid, "labels", "app", app,
                     "ownerReferences", "kind", "Job", "name", "train", "uid", "j1", "controller",
                     1, "kind", "Box", "name", "other", "uid", "b1", "spec", "nodeName", node,
                     "status", "phase", phase);
}

static unsigned count_of(const struct kube_cache *cache, size_t index, const char *value)
{
    const struct kube_cached *object = kube_cache_next(cache, index, value, NULL);
    unsigned count = 0;

    for (; object; object = kube_cache_next(cache, index, value, object))
        count++;
    return count;
}

static void test_objects_are_found_by_what_they_are_now(void **state)
{
    struct kube_cache *cache = new_cache();

    (void)state;
    apply(cache, KUBE_ADDED, "a", "1", pod("a", "1", "n1", "web", "Pending"));
    apply(cache, KUBE_ADDED, "b", "2", pod("b", "2", "n1", NULL, "Running"));
    apply(cache, KUBE_ADDED, "c", "3", pod("c", "3", NULL, "web", "Running"));
    assert_int_equal(kube_cache_count(cache), 3);
    assert_int_equal(count_of(cache, BY_NODE, "n1"), 2);
    assert_int_equal(count_of(cache, BY_APP, "web"), 2);
    assert_int_equal(count_of(cache, BY_OWNER, "j1"), 3);
    assert_int_equal(count_of(cache, BY_OWNER, "b1"), 3);
    assert_int_equal(count_of(cache, BY_JOB, "default/train"), 3);
    assert_int_equal(count_of(cache, BY_JOB, "default/other"), 0);
    assert_string_equal(kube_cache_find(cache, "default/a")->value, "Pending");

    apply(cache, KUBE_MODIFIED, "a", "1", pod("a", "1", "n2", "web", "Running"));
    assert_int_equal(count_of(cache, BY_NODE, "n1"), 1);
    assert_int_equal(count_of(cache, BY_NODE, "n2"), 1);
    assert_string_equal(kube_cache_find(cache, "default/a")->value, "Running");
    assert_int_equal(values, 3);

    apply(cache, KUBE_DELETED, "b", "2", NULL);
    apply(cache, KUBE_MODIFIED, "c", "3", pod("c", "3", "n2", "web", NULL)); /* not kept */
    assert_null(kube_cache_find(cache, "default/b"));
    assert_null(kube_cache_find(cache, "default/c"));
    assert_int_equal(count_of(cache, BY_NODE, "n1"), 0);
    assert_int_equal(count_of(cache, BY_NODE, "n2"), 1);
    assert_int_equal(values, 1);
    kube_cache_free(cache);
    assert_int_equal(values, 0);
}

static void test_an_owner_named_twice_has_an_object_once(void **state)
{
    struct kube_cache *cache = new_cache();
    json_t *object =
        json_pack("{s{ss ss s[{ss}{ss}]} s{ss}}", "metadata", "name", "a", "uid", "1",
                  "ownerReferences", "uid", "x", "uid", "x", "status", "phase", "Running");

    (void)state;
    apply(cache, KUBE_ADDED, "a", "1", object);
    assert_int_equal(count_of(cache, BY_OWNER, "x"), 1);
    kube_cache_free(cache);
}

static void test_many_objects_come_in_order(void **state)
{
    struct kube_cache *cache = new_cache();
    const struct kube_cached *object = NULL;
    char name[16];

    (void)state;
    for (int i = 0; i < 1000; i++) {
        (void)snprintf(name, sizeof name, "p%d", i);
        apply(cache, KUBE_ADDED, name, name, pod(name, name, "n1", "web", "Running"));
    }
    assert_int_equal(count_of(cache, BY_NODE, "n1"), 1000);
    for (int i = 0; i < 1000; i++) {
        object = kube_cache_next_of_all(cache, object);
        (void)snprintf(name, sizeof name, "p%d", i);
        assert_string_equal(object->uid, name);
    }
    assert_null(kube_cache_next_of_all(cache, object));
    kube_cache_free(cache);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_objects_are_found_by_what_they_are_now),
        cmocka_unit_test(test_an_owner_named_twice_has_an_object_once),
        cmocka_unit_test(test_many_objects_come_in_order),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
