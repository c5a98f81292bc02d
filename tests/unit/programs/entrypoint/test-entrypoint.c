/* SPDX-License-Identifier: Apache-2.0 */
/* What restore-entrypoint decides by. The rest of it is tested in containers. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/privileges.h"
#include "programs/entrypoint/adopted.h"
#include "programs/entrypoint/control.h"
#include "programs/entrypoint/decision.h"
#include "programs/entrypoint/json-scan.h"
#include "programs/entrypoint/shell-line.h"

static char base[] = "/tmp/entrypoint-test-XXXXXX";

static int make_base(void **state)
{
    (void)state;
    memcpy(base + strlen(base) - 6, "XXXXXX", 6);
    return mkdtemp(base) ? 0 : -1;
}

static int remove_base(void **state)
{
    (void)state;
    return directory_remove_all(AT_FDCWD, base);
}

static void put(const char *path, const char *text)
{
    CLEANUP(free_ptr) char *whole = text_format("%s/%s", base, path);
    char *slash = strrchr(whole, '/');

    *slash = 0;
    assert_int_equal(directory_create_all(whole, 0755), 0);
    *slash = '/';
    assert_int_equal(file_write_atomic(AT_FDCWD, whole, text, strlen(text)), 0);
}

static void put_pipe(const char *path)
{
    CLEANUP(free_ptr) char *whole = text_format("%s/%s", base, path);

    assert_int_equal(unlink(whole), 0);
    assert_int_equal(mkfifo(whole, 0600), 0);
}

static void set(const char *name, const char *value)
{
    assert_int_equal(value ? setenv(name, value, 1) : unsetenv(name), 0);
}

static bool decide(const char *wait, const char *hash, const char *part)
{
    CLEANUP(free_ptr) char *reason = NULL;
    struct settings settings;
    bool result;

    set("WAIT_FOR_CHECKPOINT", wait);
    set("DYN_CHECKPOINT_HASH", hash);
    set("DYN_CHECKPOINT_PATH", base);
    settings_read(false, &settings);
    result = decision_make(&settings, &reason);

    assert_non_null(reason);
    if (part && !strstr(reason, part))
        fail_msg("\"%s\" is not in \"%s\"", part, reason);
    return result;
}

static void nothing_to_wait_for(void **state)
{
    (void)state;
    assert_false(decide(NULL, NULL, "not set"));
    assert_false(decide("0", "", "not set"));
    assert_false(decide("false", "web", "there is no"));
    put("web/inventory.img", "");
    assert_false(decide(NULL, "web", "no complete snapshot"));
    assert_false(decide(NULL, "../web", "not the name"));
    assert_false(decide(NULL, "..", "not the name"));
    assert_false(decide(NULL, "web/x", "not the name"));
}

static void asked_to_wait(void **state)
{
    (void)state;
    assert_true(decide("1", NULL, "WAIT_FOR_CHECKPOINT"));
    assert_true(decide("true", "missing", "WAIT_FOR_CHECKPOINT"));
}

static void done_files(void **state)
{
    (void)state;
    put("a/checkpoint.done", "{\"checkpoint_id\":\"a\",\"success\":true}");
    assert_false(decide(NULL, "a", "no complete snapshot of Stasis"));
    put("a/versions/1/manifest.json", "{}");
    assert_true(decide(NULL, "a", "there is a snapshot"));
    put("a/checkpoint.done", "{\"success\" : false,\"error\":\"disk full\"}");
    assert_false(decide(NULL, "a", "failed: disk full"));
    put("a/checkpoint.done", "2026-02-01T10:00:00Z\n");
    assert_true(decide(NULL, "a", NULL));
    put("a/checkpoint.done", "nonsense");
    assert_false(decide(NULL, "a", "damaged or incomplete"));
    put("a/checkpoint.done", "{\"error\":\"disk full\"}");
    assert_false(decide(NULL, "a", "damaged or incomplete"));
    assert_false(decision_done_is_success(""));
    assert_false(decision_done_is_success("{}"));
    assert_true(
        decision_done_is_success("{\"error\":\"\\\"success\\\": false\",\"success\":\ttrue}"));
    assert_false(decision_done_is_success("{\"success\":null}"));
    assert_false(decision_done_is_success("{\"succ")); /* cut off */
    assert_false(decision_done_is_success("{\"success\": true"));
    assert_false(decision_done_is_success("{\"success\": truely}"));
    assert_true(decision_done_is_success(" {\"success\": true}\n"));
    put("a/checkpoint.done", "{\"success\": falsely, \"error\": \"x\"}");
    assert_false(decide(NULL, "a", "damaged or incomplete"));
    put_pipe("a/checkpoint.done");
    assert_false(decide(NULL, "a", "not a regular file"));
}

/* checkpoint.done tells of the newest attempt, whatever there was before. */
static void versions(void **state)
{
    (void)state;
    put("v/versions/.new-1/manifest.json", "{}");
    put("v/versions/1/criu/core-1.img", "");
    assert_false(decide(NULL, "v", "no complete snapshot"));
    put("v/versions/2/manifest.json", "{}");
    assert_false(decide(NULL, "v", "checkpoint.done is missing"));
    put("v/checkpoint.done", "{\"success\":true}");
    assert_true(decide(NULL, "v", "there is a snapshot"));
    put("v/checkpoint.done", "{\"success\":false}");
    assert_false(decide(NULL, "v", "failed"));
}

/* A job that makes a snapshot is not restored from the one that it makes. */
static void checkpoint_jobs(void **state)
{
    (void)state;
    put("j/versions/2/manifest.json", "{}");
    put("j/checkpoint.done", "{\"success\":true}");
    set("DYN_CHECKPOINT_SIGNAL_FILE", "/checkpoint-signal/j.done");
    assert_false(decide(NULL, "j", "checkpoint job"));
    assert_true(decide("1", "j", "WAIT_FOR_CHECKPOINT"));
    set("DYN_CHECKPOINT_SIGNAL_FILE", NULL);
    assert_true(decide(NULL, "j", NULL));
}

static void locations(void **state)
{
    CLEANUP(free_ptr) char *path = text_format("%s/l/", base);
    struct snapshot_location location = {0};
    struct settings settings;
    char *reason = NULL;

    (void)state;
    set("DYN_CHECKPOINT_LOCATION", path);
    set("DYN_CHECKPOINT_PATH", NULL);
    settings_read(false, &settings);
    assert_int_equal(snapshot_location_named(&settings, &location, &reason), 0);
    assert_string_equal(location.root, base);
    assert_string_equal(location.id, "l");
    snapshot_location_done(&location);
    set("DYN_CHECKPOINT_LOCATION", NULL);
    assert_int_equal(snapshot_location_parse("/web\n", &location), 0);
    assert_string_equal(location.root, "/");
    snapshot_location_done(&location);
    assert_true(snapshot_location_parse("web", &location) < 0);
    assert_true(snapshot_location_parse("/", &location) < 0);
    assert_true(snapshot_location_parse("/a/..", &location) < 0);
    assert_true(snapshot_location_parse("", &location) < 0);
}

static void check_location(const char *root, const char *id)
{
    CLEANUP(snapshot_location_done) struct snapshot_location location = {0};
    CLEANUP(free_ptr) char *reason = NULL;
    struct settings settings;

    settings_read(false, &settings);
    assert_int_equal(snapshot_location_named(&settings, &location, &reason) == 0, root != NULL);
    if (!root) {
        assert_null(strstr(reason, "hunter2"));
        return;
    }
    assert_string_equal(location.root, root);
    assert_string_equal(location.id, id);
}

static void locations_with_a_url(void **state)
{
    static const struct {
        const char *url, *root, *id;
    } rows[] = {
        {"s3://bucket/web", "s3://bucket", "web"},
        {"s3://host:9000/bucket/team/web/", "s3://host:9000/bucket/team", "web"},
        {"s3://bucket/prefix/web.tar", "s3://bucket/prefix", "web"},
        {"oci://host:5000/snapshots/web", "oci://host:5000/snapshots", "web"},
        {"oci://host:5000/snapshots:web", "oci://host:5000/snapshots", "web"},
        {"s3://bucket", NULL, NULL},
        {"s3:///bucket", NULL, NULL},
        {"s3://", NULL, NULL},
        {"s3://bucket/.tar", NULL, NULL},
        {"oci://host:5000", NULL, NULL},
        {"s3://key:hunter2/x@host/bucket/web", NULL, NULL},
    };

    (void)state;
    set("DYN_CHECKPOINT_PATH", NULL);
    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        set("DYN_CHECKPOINT_LOCATION", rows[i].url);
        check_location(rows[i].root, rows[i].id);
    }
    set("DYN_CHECKPOINT_LOCATION", "s3://bucket/web");
    set("DYN_CHECKPOINT_HASH", "other");
    set("DYN_CHECKPOINT_PATH", "/checkpoints");
    check_location("/checkpoints", "other");
    set("DYN_CHECKPOINT_STORAGE_TYPE", "s3");
    check_location("s3://bucket", "web");
    set("DYN_CHECKPOINT_STORAGE_TYPE", NULL);
    set("DYN_CHECKPOINT_LOCATION", NULL);
    set("DYN_CHECKPOINT_PATH", "s3://key:hunter2@host/bucket");
    check_location(NULL, NULL);
}

static void variables(void **state)
{
    struct settings settings;

    (void)state;
    set("CRIU_LOG_LEVEL", "9");
    set("CRIU_TIMEOUT", "12");
    set("DEBUG", "TRUE");
    set("DYN_RESTORE_MARKER_FILE", "relative");
    settings_read(false, &settings);
    assert_int_equal(settings.criu_log_level, 4);
    assert_int_equal(settings.criu_timeout, 12);
    assert_true(settings.debug);
    assert_string_equal(settings.marker, "/tmp/dynamo-restored");
    set("CRIU_LOG_LEVEL", "0");
    set("DEBUG", "maybe");
    set("RESTORE_WAIT_TIMEOUT", "-3");
    settings_read(false, &settings);
    assert_int_equal(settings.criu_log_level, 0);
    assert_false(settings.debug);
    assert_int_equal(settings.wait_seconds, 300);
    set("CRIU_LOG_LEVEL", NULL);
    set("CRIU_TIMEOUT", NULL);
    set("DEBUG", NULL);
    set("DYN_RESTORE_MARKER_FILE", NULL);
    set("RESTORE_WAIT_TIMEOUT", NULL);
}

static void privileges(void **state)
{
    CLEANUP(free_ptr) char *all = privileges_missing("Name:\tx\nCapEff:\t000001ffffffffff\n");
    CLEANUP(free_ptr) char *usual = privileges_missing("Name:\tx\nCapEff:\t00000000a80425fb\n");

    (void)state;
    assert_string_equal(all, "");
    assert_string_equal(usual, "SYS_ADMIN SYS_PTRACE SYS_TIME NET_ADMIN");
}

static void answers(void **state)
{
    CLEANUP(free_ptr)
    char *code = json_scan_string("{\"error\": {\"code\": \"snapshot-damaged\"}}", "code");

    (void)state;
    assert_string_equal(code, "snapshot-damaged");
    assert_null(json_scan_string("{\"code\": 4}", "code"));
    assert_null(json_scan_string("{\"code\": \"x", "code"));
    assert_null(json_scan_string("{\"code\"", "code"));
}

static void depths(void **state)
{
    pid_t pid = 0;

    (void)state;
    assert_int_equal(namespace_depth_from_status("Name:\tx\nNSpid:\t25\t1\nNSpgid:\t3\n", &pid), 2);
    assert_int_equal(pid, 1);
    assert_int_equal(namespace_depth_from_status("Name:\tx\nNSpid:\t7\nNSpgid:\t3\n", &pid), 1);
    assert_int_equal(pid, 7);
    assert_int_equal(namespace_depth_from_status("Name:\tNSpid:\n", &pid), 0);
    assert_int_equal(namespace_depth_from_status("", &pid), 0);
}

static void control_files(void **state)
{
    char *reason;
    struct control control;

    (void)state;
    assert_int_equal(control_parse_pid("pid=12\n"), 12);
    assert_int_equal(control_parse_pid("time=now\npid=12\nother=1"), 12);
    assert_int_equal(control_parse_pid("done\n"), 0);
    assert_int_equal(control_parse_pid("pid=12\npid=12\n"), 0);
    assert_int_equal(control_parse_pid("pid=1\n"), 0);
    assert_int_equal(control_parse_pid("pid=-4\n"), 0);
    assert_int_equal(control_parse_pid("pid=12x\n"), 0);
    (void)unsetenv("DYN_SNAPSHOT_CONTROL_DIR");
    (void)unsetenv("SNAPSHOT_CONTROL_DIR");
    control = control_open();
    assert_null(control_failure(&control));
    assert_int_equal(control_restored(&control), 0);
    (void)setenv("SNAPSHOT_CONTROL_DIR", base, 1);
    put("restore-complete", "pid=4\n");
    put("restore-failed", "no such thing\n");
    control = control_open();
    assert_int_equal(control_restored(&control), 0); /* of an earlier container */
    assert_null(control_failure(&control));
    put("restore-complete", "pid=5\n");
    assert_int_equal(control_restored(&control), 5);
    assert_null(control_failure(&control));
    put("restore-failed", "no\033 such\nthing\n");
    reason = control_failure(&control);
    assert_string_equal(reason, "no  such thing ");
    put("restore-failed", "");
    free(reason);
    reason = control_failure(&control);
    assert_non_null(reason);
    free(reason);
    put("restore-failed", "no such image\nfinal\n");
    control = control_open();
    reason = control_failure(&control); /* the agent does not try again in this container */
    assert_string_equal(reason, "no such image ");
    free(reason);
}

/* Other containers of the pod write there: a pipe must not be waited for, and a link could show a
 * file of this container to who reads its log. */
static void control_files_that_are_none(void **state)
{
    static const char *const names[] = {"restore-complete", "restore-failed", "checkpoint.done"};
    CLEANUP(free_ptr) char *link = text_format("%s/restore-failed", base);
    struct control control;

    (void)state;
    (void)setenv("SNAPSHOT_CONTROL_DIR", base, 1);
    control = control_open();
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        put(names[i], "pid=5\n");
        put_pipe(names[i]);
    }
    assert_int_equal(control_restored(&control), 0);
    assert_null(control_failure(&control));
    assert_int_equal(unlink(link), 0);
    assert_int_equal(symlink("/etc/passwd", link), 0);
    assert_null(control_failure(&control));
}

/* Runs a command in a shell and returns its output. `ret_pid`: process id of that shell. */
static char *output_of_shell(const char *line, pid_t *ret_pid, int *ret_status)
{
    static char text[256];
    int ends[2];
    ssize_t length;

    assert_int_equal(pipe(ends), 0);
    *ret_pid = fork();
    if (*ret_pid == 0) {
        (void)dup2(ends[1], STDOUT_FILENO);
        (void)execl("/bin/sh", "sh", "-c", line, NULL);
        _exit(1);
    }
    (void)close(ends[1]);
    assert_int_equal(waitpid(*ret_pid, ret_status, 0), *ret_pid);
    length = read(ends[0], text, sizeof text - 1);
    (void)close(ends[0]);
    assert_true(length >= 0);
    text[length] = 0;
    return text;
}

/* DEFAULT_CMD: the program becomes the first process, also at the end of a compound command. */
static void default_commands_that_execute(void **state)
{
    static const char *const lines[] = {
        "PROGRAM",
        "  PROGRAM\n",
        "cd / && PROGRAM",
        "cd /nowhere 2>/dev/null; PROGRAM 2>&1",
        "A=b C=$HOME PROGRAM",
        "if true; then A=b; fi\nPROGRAM \"x; y\" 'a && b' ${HOME}",
        "exec PROGRAM",
        "true & PROGRAM;",
        "PROGRAM $(hostname) # a comment",
    };

    (void)state;
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        const char *at = strstr(lines[i], "PROGRAM");
        CLEANUP(free_ptr)
        char *text = text_format("%.*s/bin/sh -c 'echo $$'%s", (int)(at - lines[i]), lines[i],
                                 at + strlen("PROGRAM"));
        CLEANUP(free_ptr) char *line = shell_line(text);
        CLEANUP(free_ptr) char *expected = NULL;
        pid_t pid;
        int status;
        const char *output = output_of_shell(line, &pid, &status);

        expected = text_format("%d\n", (int)pid);
        if (!text_equal(output, expected))
            fail_msg("'%s' printed '%s', not %s", text, output, expected);
    }
}

/* Whatever it is, the command does the same as without a change. */
static void default_commands_that_mean_the_same(void **state)
{
    static const char *const lines[] = {
        "false || echo a",
        "echo a | cat; exit 3",
        "A=b env | grep ^A=",
        "A='b  c' env | grep ^A=",
        "A=$(echo a b) env",
        "cd / && pwd",
        "cd /nowhere 2>/dev/null && echo a",
        "(exit 4) & wait $!",
        "for i in 1 2; do echo $i; done",
        "if true; then echo a; fi",
        "{ echo a; echo b; }",
        "echo \"$(echo \"a; b\"; echo c)\"",
        "echo `echo a; echo b`",
        "echo \"${A:-\"x; y\"}\"",
        "trap 'echo end' EXIT; /bin/echo a",
        "cat <<END\na; b\nEND",
        "echo a # b; c",
        "echo a \\; echo b",
        "eval 'echo a; echo b'",
        "nonsuch 2>/dev/null",
        "time_is_up=1 exit 5",
        "A=b",
        "",
    };

    (void)state;
    for (size_t i = 0; i < sizeof lines / sizeof lines[0]; i++) {
        CLEANUP(free_ptr) char *line = shell_line(lines[i]);
        int status, expected_status;
        pid_t pid;
        CLEANUP(free_ptr)
        char *expected = text_copy(output_of_shell(lines[i], &pid, &expected_status));
        const char *output = output_of_shell(line, &pid, &status);

        if (!text_equal(output, expected) || status != expected_status)
            fail_msg("'%s' printed '%s' with status %d, not '%s' with %d", lines[i], output, status,
                     expected, expected_status);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(nothing_to_wait_for, make_base, remove_base),
        cmocka_unit_test_setup_teardown(asked_to_wait, make_base, remove_base),
        cmocka_unit_test_setup_teardown(done_files, make_base, remove_base),
        cmocka_unit_test_setup_teardown(versions, make_base, remove_base),
        cmocka_unit_test_setup_teardown(checkpoint_jobs, make_base, remove_base),
        cmocka_unit_test_setup_teardown(locations, make_base, remove_base),
        cmocka_unit_test_setup_teardown(locations_with_a_url, make_base, remove_base),
        cmocka_unit_test(variables),
        cmocka_unit_test(default_commands_that_execute),
        cmocka_unit_test(default_commands_that_mean_the_same),
        cmocka_unit_test(privileges),
        cmocka_unit_test(answers),
        cmocka_unit_test(depths),
        cmocka_unit_test_setup_teardown(control_files, make_base, remove_base),
        cmocka_unit_test_setup_teardown(control_files_that_are_none, make_base, remove_base),
    };

    return cmocka_run_group_tests_name("entrypoint", tests, NULL, NULL);
}
