/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "kube/pods/references.h"

/* What an object refers to, as JSON whose keys are sorted. */
static void expect_ids(const char *text, const char *expected)
{
    json_auto_t *object = json_loads(text, 0, NULL), *ids = json_object();
    CLEANUP(free_ptr) char *found = NULL;

    assert_non_null(object);
    references_add(ids, object);
    found = json_dumps(ids, JSON_SORT_KEYS | JSON_COMPACT);
    assert_string_equal(found, expected);
}

static void test_objects(void **state)
{
    (void)state;
    expect_ids("{\"metadata\": {\"name\": \"web\", \"labels\": {\"app\": \"web\"}}}", "{}");
    expect_ids("{\"metadata\": {\"labels\": {\"nvidia.com/snapshot-checkpoint-id\": \"warm\"}}}",
               "{\"warm\":true}");
    /* A Deployment, by a label of its pods. */
    expect_ids("{\"spec\": {\"template\": {\"metadata\": {\"labels\": "
               "{\"nvidia.com/snapshot-checkpoint-id\": \"a\", "
               "\"nvidia.com/snapshot-checkpoint-hash\": \"b\"}}}}}",
               "{\"a\":true,\"b\":true}");
    /* One without pods, whose pods will be shaped as they are made. */
    expect_ids("{\"spec\": {\"replicas\": 0, \"template\": {\"metadata\": {\"annotations\": "
               "{\"nvidia.com/restore-from\": \"g\"}}}}}",
               "{\"g\":true}");
    /* A pod of ChReK, by a variable. */
    expect_ids("{\"spec\": {\"containers\": [{\"name\": \"main\", \"env\": [{\"name\": \"X\", "
               "\"value\": \"no\"}, {\"name\": \"DYN_CHECKPOINT_HASH\", \"value\": \"c\"}]}]}}",
               "{\"c\":true}");
    expect_ids("{\"status\": {\"checkpointID\": \"d\", \"identityHash\": \"d\"}}", "{\"d\":true}");
    expect_ids("{\"spec\": {\"services\": {\"Worker\": {\"checkpoint\": {\"checkpointRef\": "
               "\"e\"}}}}, \"status\": {\"checkpoints\": {\"Worker\": {\"checkpointID\": \"f\"}}}}",
               "{\"e\":true,\"f\":true}");
    expect_ids("{\"metadata\": {\"labels\": {\"nvidia.com/snapshot-checkpoint-id\": \"\"}}}", "{}");
}

static bool is_past(const char *text)
{
    json_auto_t *object = json_loads(text, 0, NULL);

    assert_non_null(object);
    return references_are_past(object);
}

static void test_past(void **state)
{
    (void)state;
    assert_false(is_past("{\"status\": {\"phase\": \"Running\"}}"));
    assert_false(is_past("{\"status\": {\"phase\": \"Pending\"}}"));
    assert_true(is_past("{\"status\": {\"phase\": \"Succeeded\"}}"));
    assert_true(is_past("{\"status\": {\"phase\": \"Failed\"}}"));
    assert_false(is_past("{\"status\": {\"active\": 1}}"));
    assert_true(is_past("{\"status\": {\"conditions\": [{\"type\": \"Complete\", \"status\": "
                        "\"True\"}]}}"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_objects), cmocka_unit_test(test_past)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
