/* SPDX-License-Identifier: Apache-2.0 */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "operations/group/connections.h"

/* Member 0 has sent bytes to member 1, and also has a connection to a machine outside the group. */
static bool ends_fit(uint32_t acknowledged, uint32_t sent, uint32_t received)
{
    json_auto_t *lists = json_pack(
        "[{s{ss si ss sI sI} s{ss}} {s{ss sI}}]", "a b", "peer", "b a", "inode", 7, "address", "b",
        "acknowledged", (json_int_t)acknowledged, "sent", (json_int_t)sent, "a c", "peer", "c a",
        "b a", "peer", "a b", "received", (json_int_t)received);
    json_auto_t *expected = json_pack("[{si ss si}]", "inode", 7, "address", "b", "member", 1);
    json_auto_t *first = NULL, *second = NULL;
    int r = group_connections_match(lists, 0, &first, NULL);

    assert_int_equal(group_connections_match(lists, 1, &second, NULL), r);
    assert_true(r < 0 || json_equal(first, expected));
    return r == 0;
}

static void no_byte_may_be_missing(void **state)
{
    (void)state;
    assert_true(ends_fit(100, 100, 100));
    assert_true(ends_fit(100, 200, 100));
    assert_true(ends_fit(100, 200, 200));
    assert_false(ends_fit(100, 200, 99));
    assert_false(ends_fit(100, 200, 201));
    assert_true(ends_fit(UINT32_MAX - 5, 10, 3));
    assert_false(ends_fit(3, 10, UINT32_MAX));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(no_byte_may_be_missing)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
