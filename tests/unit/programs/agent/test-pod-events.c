/* SPDX-License-Identifier: Apache-2.0 */
/* Messages for users have commands that work where the events are read. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "programs/agent/report/pod-events.h"

static char home[] = "home", other[] = "other", base[] = "/checkpoints";

static char *text_of(const struct agent_settings *settings, char *namespace, const char *code)
{
    struct pod pod = {.namespace = namespace};
    json_t *result =
        json_pack("{sb ss ss ss}", "ok", 0, "id", "llm", "code", code, "message", "It failed");
    char *text = pod_events_result_text(settings, namespace ? &pod : NULL, REQUEST_RESTORE, result);

    json_decref(result);
    return text;
}

static void expect_part(const struct agent_settings *settings, char *namespace, const char *code,
                        const char *part)
{
    CLEANUP(free_ptr) char *text = text_of(settings, namespace, code);

    if (!strstr(text, part))
        fail_msg("there is no '%s' in: %s", part, text);
}

static void test_commands(void **state)
{
    struct agent_settings settings = {.home_namespace = home, .base_path = base, .of_chart = true};

    (void)state;
    expect_part(&settings, home, "snapshot-missing",
                "It failed [snapshot-missing] Run `kubectl snapshot list -n home` ");
    expect_part(&settings, other, "snapshot-missing", "`kubectl snapshot list -n other`");
    expect_part(&settings, home, "snapshot-damaged", "`kubectl snapshot verify -n home llm` lists");
    expect_part(&settings, home, "snapshot-damaged", "nvidia.com/snapshot-artifact-version");
    expect_part(&settings, home, "io-uring-in-use", "seccomp profile");
}

/* Commands that don't work in an agent's container stay unchanged. */
static void test_left_alone(void **state)
{
    struct agent_settings settings = {.home_namespace = home, .base_path = base, .of_chart = true};

    (void)state;
    expect_part(&settings, home, "criu-missing", "Run `snapshotctl setup`");
    expect_part(&settings, NULL, "snapshot-missing", "Run `snapshotctl list`");
    settings.pod_mount = true;
    expect_part(&settings, home, "snapshot-missing", "Run `snapshotctl list`");
    settings.pod_mount = false;
    settings.of_chart = false;
    expect_part(&settings, home, "snapshot-missing", "Run `snapshotctl list`");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_commands),
        cmocka_unit_test(test_left_alone),
    };

    return cmocka_run_group_tests_name("pod-events", tests, NULL, NULL);
}
