/* SPDX-License-Identifier: Apache-2.0 */
/* Which failures let a capture begin again (src/operations/capture/steps.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "fixture.h"
#include "operations/capture/steps.h"

/* A second snapshot would hide the error, and take the name of the first. */
static void test_published_snapshot(void **state)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    struct capture capture = {.source = CAPTURE_SOURCE_INIT};
    struct snapshot_writer **writer = &capture.snapshot.writer;
    char *root = fixture_root();
    json_t *manifest = json_object();

    (void)state;
    (void)error_set(&error, "cuda-thread-blocked", 0, "A thread of process 1 is blocked");
    assert_true(capture_may_repeat(&capture, &error));
    assert_int_equal(store_begin(fixture_store(root), "one", NULL, writer, NULL), 0);
    assert_true(capture_may_repeat(&capture, &error));
    assert_int_equal(snapshot_writer_publish(*writer, manifest, NULL), 0);
    assert_false(capture_may_repeat(&capture, &error));
    snapshot_writer_free(*writer);
    json_decref(manifest);
    fixture_root_remove(root);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_published_snapshot),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
