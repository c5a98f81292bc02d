/* SPDX-License-Identifier: Apache-2.0 */
/* What the agent takes the first process of a container for, by its name and its command. */
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/protocol/vocabulary.h"
#include "programs/agent/operations/target.h"

#define ENTRYPOINT "/usr/local/bin/restore-entrypoint"

/* The use of a container whose first process has this name now. Takes ownership of `spec`. */
static enum target_use use_of_spec(const char *name, json_t *spec)
{
    struct container container = {.spec = spec};
    enum target_use use;
    pid_t restored;
    int ready[2];
    char byte;

    assert_int_equal(pipe(ready), 0);
    container.pid = fork();
    if (container.pid == 0) {
        (void)prctl(PR_SET_NAME, name);
        (void)!write(ready[1], "", 1);
        (void)pause();
        _exit(0);
    }
    assert_int_equal(read(ready[0], &byte, 1), 1);
    use = target_read_use(&container, &restored);
    assert_int_equal(restored, 0);
    (void)kill(container.pid, SIGKILL);
    (void)waitpid(container.pid, NULL, 0);
    (void)close(ready[0]);
    (void)close(ready[1]);
    json_decref(container.spec);
    return use;
}

static enum target_use use_of(const char *name, const char *program, const char *argument)
{
    return use_of_spec(name, json_pack("{s{s[ss]}}", "process", "args", program, argument));
}

static void test_entrypoint(void **state)
{
    (void)state;
    assert_int_equal(use_of("runc:[2:INIT]", ENTRYPOINT, "server"), TARGET_UNDECIDED);
    assert_int_equal(use_of("restore-entrypo", ENTRYPOINT, "server"), TARGET_UNDECIDED);
    assert_int_equal(use_of(PROCESS_WAITS, ENTRYPOINT, "server"), TARGET_WAITS);
    assert_int_equal(use_of(PROCESS_RESTORES, ENTRYPOINT, "server"), TARGET_ALONE);
    assert_int_equal(use_of(PROCESS_ALONE, ENTRYPOINT, "server"), TARGET_ALONE);
}

/* After its time limit, the entry point has become the program. */
static void test_cold_start(void **state)
{
    (void)state;
    assert_int_equal(use_of("server", ENTRYPOINT, "server"), TARGET_SERVES);
    assert_int_equal(use_of("server", "smart-entrypoint.sh", "server"), TARGET_SERVES);
    assert_int_equal(use_of("sleep", "sleep", "infinity"), TARGET_SLEEPS);
    assert_int_equal(use_of("sh", "sh", "-c"), TARGET_SLEEPS);
}

/* A restore would start a second server beside this one, and a failure would kill it. */
static void test_replaced_command(void **state)
{
    (void)state;
    assert_int_equal(
        use_of_spec("server", json_pack("{s{s[s]} s[{ss}]}", "process", "args", "server", "mounts",
                                        "destination", ENTRYPOINT_DIRECTORY)),
        TARGET_UNHOOKED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_entrypoint),
        cmocka_unit_test(test_cold_start),
        cmocka_unit_test(test_replaced_command),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
