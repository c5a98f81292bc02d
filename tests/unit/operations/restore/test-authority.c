/* SPDX-License-Identifier: Apache-2.0 */
/* Tests the rule of operations/restore/container/authority.h: which rights a restored thread may
 * have. */
#include <errno.h>
#include <linux/capability.h>
#include <linux/securebits.h>
#include <setjmp.h>
#include <stdarg.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/error.h"
#include "host/files/ids.h"
#include "operations/restore/container/authority.h"

#define BIT(capability) (UINT64_C(1) << (capability))
#define USUAL (BIT(CAP_CHOWN) | BIT(CAP_SETUID) | BIT(CAP_SETGID) | BIT(CAP_SETPCAP))

static uint32_t own_groups[] = {1000, 2000};

static void set_ids(struct credentials *credentials, uint32_t user, uint32_t group)
{
    for (size_t i = 0; i < CREDENTIAL_IDS; i++) {
        credentials->users[i] = user;
        credentials->groups[i] = group;
    }
}

/* Root of a container with a few capabilities. */
static struct authority root_target(void)
{
    struct authority target = AUTHORITY_INIT;

    target.credentials.capabilities[CAPABILITIES_BOUNDING] = USUAL;
    target.credentials.capabilities[CAPABILITIES_PERMITTED] = USUAL;
    target.credentials.capabilities[CAPABILITIES_EFFECTIVE] = USUAL;
    return target;
}

/* An unprivileged user (runAsNonRoot) that can't gain privileges. */
static struct authority user_target(void)
{
    struct authority target = AUTHORITY_INIT;

    set_ids(&target.credentials, 1000, 1000);
    target.credentials.more_groups = own_groups;
    target.credentials.more_group_count = 2;
    target.credentials.no_new_privileges = true;
    return target;
}

/* Capabilities that the program file of the thread gives. */
static uint64_t program;

static void expect_allowed(const struct authority *target, const struct credentials *thread)
{
    struct error error = ERROR_INIT;

    if (authority_check(target, thread, program, "Process 1", &error) < 0)
        fail_msg("%s", error.message);
}

static void expect_refused(const struct authority *target, const struct credentials *thread,
                           const char *part)
{
    struct error error = ERROR_INIT;

    assert_true(authority_check(target, thread, program, "Process 1", &error) < 0);
    assert_string_equal(error.code, "target-privileges");
    if (!strstr(error.message, part))
        fail_msg("expected \"%s\" in \"%s\"", part, error.message);
    error_done(&error);
}

static void what_the_target_has_is_allowed(void **state)
{
    const struct authority root = root_target(), user = user_target();
    struct credentials dropped = root.credentials;

    (void)state;
    expect_allowed(&root, &root.credentials);
    expect_allowed(&user, &user.credentials);
    /* Started as root, then changed to another user. */
    memset(dropped.capabilities, 0, sizeof dropped.capabilities);
    set_ids(&dropped, 999, 999);
    expect_allowed(&root, &dropped);
}

static void each_capability_set_is_compared(void **state)
{
    (void)state;
    for (unsigned i = 0; i < CAPABILITY_SETS; i++) {
        const struct authority root = root_target(), user = user_target();
        struct credentials thread = root.credentials;

        thread.capabilities[i] |= BIT(CAP_SYS_ADMIN);
        expect_refused(&root, &thread, "CAP_SYS_ADMIN");
        expect_refused(&root, &thread, capability_set_name(i));
        thread = user.credentials;
        thread.capabilities[i] = BIT(CAP_CHOWN);
        expect_refused(&user, &thread, "CAP_CHOWN");
        thread.capabilities[i] = BIT(63);
        expect_refused(&user, &thread, "capability 63");
    }
}

/* The bounding set gives no right to a process: it only limits what program files can give. */
static void the_bounding_set_gives_no_right(void **state)
{
    struct authority user = user_target();
    struct credentials thread;

    (void)state;
    user.credentials.no_new_privileges = false;
    user.credentials.capabilities[CAPABILITIES_BOUNDING] = USUAL;
    thread = user.credentials;
    expect_allowed(&user, &thread);
    thread.capabilities[CAPABILITIES_PERMITTED] = BIT(CAP_SETUID);
    expect_refused(&user, &thread, "permitted");
}

/* A program file gives a few capabilities, within the target's bounding set, unless the target
 * can't gain privileges. */
static void a_program_gives_capabilities(void **state)
{
    const uint64_t port = BIT(CAP_NET_BIND_SERVICE);
    struct authority user = user_target();
    struct credentials thread;

    (void)state;
    program = port | BIT(CAP_NET_RAW) | BIT(CAP_SETUID);
    user.credentials.no_new_privileges = false;
    user.credentials.capabilities[CAPABILITIES_BOUNDING] = USUAL | port;
    thread = user.credentials;
    thread.capabilities[CAPABILITIES_PERMITTED] = port;
    thread.capabilities[CAPABILITIES_EFFECTIVE] = port;
    expect_allowed(&user, &thread);
    thread.capabilities[CAPABILITIES_AMBIENT] = port;
    expect_refused(&user, &thread, "ambient");
    thread.capabilities[CAPABILITIES_AMBIENT] = 0;
    thread.capabilities[CAPABILITIES_PERMITTED] = port | BIT(CAP_NET_RAW);
    expect_refused(&user, &thread, "CAP_NET_RAW");
    thread.capabilities[CAPABILITIES_PERMITTED] = port | BIT(CAP_SETUID);
    expect_refused(&user, &thread, "CAP_SETUID");
    thread.capabilities[CAPABILITIES_PERMITTED] = port;
    thread.no_new_privileges = user.credentials.no_new_privileges = true;
    expect_refused(&user, &thread, "CAP_NET_BIND_SERVICE");
    program = 0;
}

/* The numbers in the attribute are little-endian, as on x86 and ARM. */
static void file_capabilities_are_read(void **state)
{
    const uint32_t second[] = {VFS_CAP_REVISION_2 | VFS_CAP_FLAGS_EFFECTIVE, 1 << 10, 1 << 3, 2, 0};
    uint32_t third[] = {VFS_CAP_REVISION_3, 1 << 10, 0, 0, 0, 100000};
    const struct id_range range = {.inside = 0, .outside = 100000, .length = 65536};
    const struct rootfs_ids ids = {0}, mapped = {.users = {.ranges = &range, .count = 1}};

    (void)state;
    assert_int_equal(attribute_capabilities(&ids, second, sizeof second),
                     BIT(CAP_NET_BIND_SERVICE) | BIT(33));
    /* Version 3 is for the user namespace whose root has this id. */
    assert_int_equal(attribute_capabilities(&mapped, third, sizeof third),
                     BIT(CAP_NET_BIND_SERVICE));
    assert_int_equal(attribute_capabilities(&ids, third, sizeof third), 0);
    third[5] = 100001;
    assert_int_equal(attribute_capabilities(&mapped, third, sizeof third), 0);
    /* Truncated, too long, or of an unknown version. */
    for (size_t length = 0; length < sizeof second; length++)
        assert_int_equal(attribute_capabilities(&ids, second, length), 0);
    assert_int_equal(attribute_capabilities(&ids, third, sizeof third + 4), 0);
    third[0] = VFS_CAP_REVISION_1;
    assert_int_equal(attribute_capabilities(&ids, third, sizeof third), 0);
}

static void each_id_is_compared(void **state)
{
    const struct authority user = user_target();

    (void)state;
    for (size_t i = 0; i < CREDENTIAL_IDS; i++) {
        struct credentials thread = user.credentials;

        thread.users[i] = 0;
        expect_refused(&user, &thread, "user 0");
        thread = user.credentials;
        thread.groups[i] = 2000;
        expect_allowed(&user, &thread);
        thread.groups[i] = 0;
        expect_refused(&user, &thread, "group 0");
    }
}

static void supplementary_groups_are_compared(void **state)
{
    const struct authority user = user_target();
    struct credentials thread = user.credentials;
    uint32_t groups[] = {2000, 6};

    (void)state;
    thread.more_groups = groups;
    thread.more_group_count = 1;
    expect_allowed(&user, &thread);
    thread.more_group_count = 2;
    expect_refused(&user, &thread, "group 6");
}

static void flags_are_compared(void **state)
{
    const struct authority root = root_target(), user = user_target();
    struct credentials thread = user.credentials;

    (void)state;
    thread.no_new_privileges = false;
    expect_refused(&user, &thread, "no_new_privs");
    thread = user.credentials;
    thread.secure_bits = SECBIT_KEEP_CAPS;
    expect_allowed(&user, &thread);
    thread.secure_bits = SECBIT_NO_SETUID_FIXUP;
    expect_refused(&user, &thread, "CAP_SETPCAP");
    thread = root.credentials;
    thread.secure_bits = SECBIT_NO_SETUID_FIXUP;
    expect_allowed(&root, &thread);
}

static void the_label_is_the_targets(void **state)
{
    struct authority root = root_target();
    struct credentials thread = root.credentials;
    struct error error = ERROR_INIT;

    (void)state;
    thread.label = (char *)"strict";
    assert_int_equal(authority_check_label(&root, &thread, "It", NULL), 0);
    root.credentials.label = (char *)"usual";
    assert_int_equal(authority_check_label(&root, &thread, "It", &error), -EPERM);
    assert_non_null(strstr(error.message, "strict"));
    error_done(&error);
    thread.label = NULL;
    assert_int_equal(authority_check_label(&root, &thread, "It", NULL), -EPERM);
    thread.label = (char *)"usual";
    assert_int_equal(authority_check_label(&root, &thread, "It", NULL), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(what_the_target_has_is_allowed),
        cmocka_unit_test(each_capability_set_is_compared),
        cmocka_unit_test(the_bounding_set_gives_no_right),
        cmocka_unit_test(a_program_gives_capabilities),
        cmocka_unit_test(file_capabilities_are_read),
        cmocka_unit_test(each_id_is_compared),
        cmocka_unit_test(supplementary_groups_are_compared),
        cmocka_unit_test(flags_are_compared),
        cmocka_unit_test(the_label_is_the_targets),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
