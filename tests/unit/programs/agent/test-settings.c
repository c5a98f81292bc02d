/* SPDX-License-Identifier: Apache-2.0 */
/* The configuration file: keys of both products, defaults, and invalid files. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/http/listener.h"
#include "programs/agent/settings.h"

static char path[] = "/tmp/settings-test-XXXXXX";

static int read_text(const char *text, struct agent_settings *settings, struct error *error)
{
    assert_int_equal(file_write_atomic(AT_FDCWD, path, text, strlen(text)), 0);
    return agent_settings_read(path, settings, error);
}

static void expect_read(const char *text, struct agent_settings *settings)
{
    struct error error = ERROR_INIT;

    if (read_text(text, settings, &error) < 0)
        fail_msg("%s", error.message);
}

static void test_defaults(void **state)
{
    struct agent_settings settings;

    (void)state;
    expect_read("", &settings);
    assert_string_equal(settings.base_path, "/checkpoints");
    assert_string_equal(settings.listen_address, ":8080");
    assert_string_equal(settings.node, "n1");
    assert_int_equal(settings.tcp, TCP_KEEP);
    assert_int_equal(settings.ghost_limit, 536870912);
    assert_int_equal(settings.restore_timeout_sec, 7200);
    assert_int_equal(settings.prefetch_percent, 50);
    assert_false(settings.rehearse);
    assert_int_equal(settings.compression, COMPRESSION_NONE);
    assert_true(settings.protocols[PROTOCOL_STANDALONE]);
    assert_string_equal(settings.exclusions[0], "/proc");
    agent_settings_done(&settings);
}

static void test_files_as_people_save_them(void **state)
{
    static const char *const texts[] = {
        "\xef\xbb\xbf# r\xe9glages\r\nagent: {nodeName: '010'}\r\n"
        "checkpoint: {criu: {ghostLimit: 1e+09}}\r\n---\r\n",
        "---\nagent: {<<: {nodeName: old}, nodeName: 010}\n"
        "checkpoint: {<<: &c {criu: {ghostLimit: 1_000_000_000}}, <<: *c}\n",
        "{\n\t\"agent\": {\"nodeName\": \"\\u003010\"},\n"
        "\t\"checkpoint\": {\"criu\": {\"ghostLimit\": 1000000000}}\n}"};
    struct agent_settings settings;

    (void)state;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        expect_read(texts[i], &settings);
        assert_string_equal(settings.node, "010");
        assert_int_equal(settings.ghost_limit, 1000000000);
        agent_settings_done(&settings);
    }
    expect_read("# agent:\n#   nodeName: other\n", &settings);
    assert_string_equal(settings.node, "n1");
    agent_settings_done(&settings);
    assert_true(read_text("agent: {}\n---\nstorage: {}\n", &settings, NULL) < 0);
}

static void test_chrek_file(void **state)
{
    struct agent_settings settings;

    (void)state;
    expect_read("agent:\n"
                "  signalSource: http\n"
                "  listenAddr: \":9000\"\n"
                "  containerdSocket: /run/containerd/containerd.sock\n"
                "  checkpointDir: /snapshots\n"
                "  hostProc: /host/proc\n"
                "checkpoint:\n"
                "  criu: {timeout: 21600, ghostLimit: 1000}\n"
                "  skipMountPrefixes: [/run/nvidia/driver]\n"
                "  rootfsExclusions:\n"
                "    systemDirs: [./usr]\n"
                "    additionalExclusions: [\"*.tmp\"]\n"
                "overlay: {additionalExclusions: [\"*.log\"]}\n",
                &settings);
    assert_true(settings.http_source);
    assert_string_equal(settings.listen_address, ":9000");
    assert_string_equal(settings.base_path, "/snapshots");
    assert_int_equal(settings.checkpoint_timeout_sec, 21600);
    assert_int_equal(settings.ghost_limit, 1000);
    assert_string_equal(settings.exclusions[0], "/proc"); /* those are more */
    assert_string_equal(settings.exclusions[5], "*.pyc");
    assert_string_equal(settings.exclusions[6], "*.tmp");
    assert_string_equal(settings.exclusions[7], "*.log");
    assert_null(settings.exclusions[8]);
    agent_settings_done(&settings);
}

static void test_snapshot_file(void **state)
{
    struct agent_settings settings;

    (void)state;
    expect_read("storage: {type: pvc, basePath: /checkpoints, accessMode: podMount}\n"
                "overlay: {exclusions: []}\n"
                "checkpoint: {rehearse: yes, compression: zstd}\n"
                "restore: {restoreTimeoutSeconds: 10, skipCompatCheck: true, anyFiles: true, "
                "appendOutput: true}\n"
                "criu:\n"
                "  binaryPath: /usr/local/sbin/criu\n"
                "  tcpClose: true\n"
                "  tcpEstablished: false\n"
                "  manageCgroupsMode: soft\n"
                "  libDir: ~\n"
                "  skipInFlight: no\n"
                "  untestedPath: /opt/criu\n"
                "protocols: {standalone: false}\n",
                &settings);
    assert_true(settings.pod_mount);
    assert_true(settings.rehearse);
    assert_int_equal(settings.compression, COMPRESSION_ZSTD);
    assert_null(settings.exclusions[0]);
    assert_int_equal(settings.restore_timeout_sec, 10);
    assert_true(settings.any_image);
    assert_true(settings.any_files);
    assert_true(settings.append_output);
    assert_int_equal(settings.tcp, TCP_CLOSE);
    assert_false(settings.skip_in_flight);
    assert_string_equal(settings.untested_criu, "/opt/criu");
    assert_false(settings.protocols[PROTOCOL_STANDALONE]);
    agent_settings_done(&settings);
}

static void test_refused(void **state)
{
    static const char *const texts[] = {
        "storag: {}",
        "storage: {typ: pvc}",
        "storage: {type: s3}",
        "storage: {basePath: relative}",
        "storage: {basePath: [a]}",
        "storage: {basePath: \"\"}",
        "storage: {basePath: \"ftp://server/snapshots\"}",
        "storage: {type: pvc, basePath: \"s3://bucket/snapshots\"}",
        "storage: {type: oci, basePath: \"s3://bucket/snapshots\"}",
        "storage: {accessMode: podMount, basePath: \"s3://bucket/snapshots\"}",
        "storage: {basePath: \"oci://registry.example\"}",
        "storage: {basePath: \"unix:///checkpoints\"}",
        "storage: {basePath: \"file://server/snapshots\"}",
        "storage: {basePath: \"packs:///checkpoints\"}",
        "storage: {keysDir: /keys}",
        "storage: {keysDir: /keys, accessMode: podMount}",
        "storage: {keysDir: keys, basePath: \"s3://bucket/snapshots\"}",
        "storage: {accessMode: both}",
        "storage: pvc",
        "restore: {restoreTimeoutSeconds: soon}",
        "restore: {restoreTimeoutSeconds: -1}",
        "restore: {skipCompatCheck: maybe}",
        "checkpoint: {attempts: 0}",
        "criu: {tcpClose: true, tcpEstablished: true}",
        "criu: {tcpClose: perhaps}",
        "criu: {unheardOf: 1}",
        "overlay: {exclusions: {a: b}}",
        "protocols: false",
        "agent: {listenAddr: abc}",
        "agent: {listenAddr: \":99999\"}",
        "agent: {nodeName: ../x}",
        "agent: {maxConcurrentCheckpoints: banana}",
        "storage: {basePath: /a}\nagent: {checkpointDir: /b}",
        "- a list",
        "a: [",
    };

    (void)state;
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        struct agent_settings settings;
        struct error error = ERROR_INIT;

        if (read_text(texts[i], &settings, &error) == 0)
            fail_msg("taken: %s", texts[i]);
        assert_non_null(strstr(error.message, path));
        error_done(&error);
    }
}

static void test_no_node(void **state)
{
    struct agent_settings settings;
    struct error error = ERROR_INIT;

    (void)state;
    assert_int_equal(unsetenv("NODE_NAME"), 0);
    assert_true(read_text("", &settings, &error) < 0);
    assert_non_null(strstr(error.message, "NODE_NAME"));
    assert_int_equal(setenv("NODE_NAME", "n1", 1), 0);
    error_done(&error);
}

static void test_addresses(void **state)
{
    static const char *const wrong[] = {"", "8080", ":", ":0", ":65536", ":x", "host"};
    char *host = NULL;
    int port;

    (void)state;
    assert_int_equal(http_parse_address(":8080", &host, &port), 0);
    assert_null(host);
    assert_int_equal(port, 8080);
    assert_int_equal(http_parse_address("[::1]:80", &host, &port), 0);
    assert_string_equal(host, "::1");
    free(host);
    for (size_t i = 0; i < sizeof wrong / sizeof wrong[0]; i++)
        assert_true(http_parse_address(wrong[i], &host, &port) < 0);
}

static void expect_store(const struct agent_settings *settings, const char *namespace,
                         const char *wanted)
{
    char *store = agent_settings_store(settings, namespace);

    assert_string_equal(store, wanted);
    free(store);
}

/* The namespace of the agent has the documented directory, each other one its own. */
static void test_store(void **state)
{
    struct agent_settings settings;

    (void)state;
    assert_int_equal(setenv("POD_NAMESPACE", "home", 1), 0);
    expect_read("", &settings);
    expect_store(&settings, "home", "/checkpoints");
    expect_store(&settings, "other", "/checkpoints/.namespaces/other");
    expect_store(&settings, NULL, "/checkpoints");
    agent_settings_done(&settings);
    expect_read("agent: {restrictedNamespace: other}", &settings);
    expect_store(&settings, "other", "/checkpoints");
    expect_store(&settings, "home", "/checkpoints/.namespaces/home");
    agent_settings_done(&settings);
    expect_read("agent: {signalSource: http}", &settings);
    expect_store(&settings, "other", "/checkpoints");
    agent_settings_done(&settings);
    assert_int_equal(unsetenv("POD_NAMESPACE"), 0);
}

/* `snapshotctl --store` accepts this URL, too. */
static void test_store_url(void **state)
{
    struct agent_settings settings;

    (void)state;
    expect_read("storage: {basePath: \"file:///no%20such/store\"}", &settings);
    assert_string_equal(settings.base_path, "/no such/store");
    agent_settings_done(&settings);

    assert_int_equal(setenv("POD_NAMESPACE", "home", 1), 0);
    expect_read("storage: {basePath: \"s3://bucket/snapshots/\"}", &settings);
    assert_int_equal(settings.storage_type, STORAGE_S3);
    expect_store(&settings, "home", "s3://bucket/snapshots/home");
    expect_store(&settings, "other", "s3://bucket/snapshots/other");
    expect_store(&settings, NULL, "s3://bucket/snapshots/home");
    agent_settings_done(&settings);
    assert_int_equal(unsetenv("POD_NAMESPACE"), 0);
}

static void test_compression_of_object_store(void **state)
{
    struct agent_settings settings;

    (void)state;
    expect_read("storage: {basePath: \"s3://bucket/a\"}\ncheckpoint: {attempts: 2}", &settings);
    assert_int_equal(settings.compression, COMPRESSION_AUTO);
    agent_settings_done(&settings);
    expect_read("storage: {basePath: \"s3://bucket/a\"}\ncheckpoint: {compression: none}",
                &settings);
    assert_int_equal(settings.compression, COMPRESSION_NONE);
    agent_settings_done(&settings);
}

/* The folder need not exist: a Secret that is missing must not keep the agent from starting. */
static void test_keys(void **state)
{
    struct agent_settings settings;
    struct error error = ERROR_INIT;

    (void)state;
    assert_int_equal(setenv("POD_NAMESPACE", "home", 1), 0);
    assert_int_equal(setenv("STASIS_KEYS", "/missing/variable", 1), 0);
    expect_read("storage: {basePath: \"s3://bucket/a\", keysDir: /missing/file}", &settings);
    assert_string_equal(settings.keys_directory, "/missing/file");
    assert_string_equal(agent_settings_tenant(&settings, "other"), "other");
    assert_string_equal(agent_settings_tenant(&settings, NULL), "home");
    agent_settings_done(&settings);
    expect_read("storage: {basePath: \"s3://bucket/a\"}\nagent: {signalSource: http}", &settings);
    assert_string_equal(settings.keys_directory, "/missing/variable");
    assert_string_equal(agent_settings_tenant(&settings, "other"), "home");
    agent_settings_done(&settings);
    assert_true(read_text("", &settings, &error) < 0);
    assert_non_null(strstr(error.message, "use a bucket or a registry"));
    error_done(&error);
    assert_int_equal(unsetenv("STASIS_KEYS"), 0);
    assert_int_equal(unsetenv("POD_NAMESPACE"), 0);
}

static void test_prepare_store(void **state)
{
    char *directory = text_format("%s.store/new", path), *parent = text_format("%s.store", path);
    struct agent_settings settings = {.base_path = directory};
    struct error error = ERROR_INIT;

    (void)state;
    assert_int_equal(agent_settings_prepare_store(&settings, &error), 0);
    assert_int_equal(access(directory, W_OK), 0);
    assert_int_equal(directory_remove_all(AT_FDCWD, parent), 0);

    settings.base_path = path; /* a file */
    assert_true(agent_settings_prepare_store(&settings, &error) < 0);
    assert_non_null(strstr(error.message, path));
    error_done(&error);
    settings.pod_mount = true; /* then this directory is not used */
    assert_int_equal(agent_settings_prepare_store(&settings, &error), 0);
    free(directory);
    free(parent);
}

/* Only the chart sets the name of the DaemonSet. */
static void test_chart(void **state)
{
    struct agent_settings settings;

    (void)state;
    expect_read("", &settings);
    assert_false(settings.of_chart);
    agent_settings_done(&settings);
    assert_int_equal(setenv("DAEMONSET_NAME", "chrek-agent", 1), 0);
    expect_read("", &settings);
    assert_true(settings.of_chart);
    agent_settings_done(&settings);
    assert_int_equal(unsetenv("DAEMONSET_NAME"), 0);
}

static int set_up(void **state)
{
    int fd = mkstemp(path);

    (void)state;
    if (fd < 0)
        return -1;
    (void)close(fd);
    return setenv("NODE_NAME", "n1", 1);
}

static int tear_down(void **state)
{
    (void)state;
    return unlink(path);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_defaults),
        cmocka_unit_test(test_chrek_file),
        cmocka_unit_test(test_snapshot_file),
        cmocka_unit_test(test_refused),
        cmocka_unit_test(test_files_as_people_save_them),
        cmocka_unit_test(test_no_node),
        cmocka_unit_test(test_addresses),
        cmocka_unit_test(test_store),
        cmocka_unit_test(test_chart),
        cmocka_unit_test(test_store_url),
        cmocka_unit_test(test_compression_of_object_store),
        cmocka_unit_test(test_keys),
        cmocka_unit_test(test_prepare_store),
    };

    return cmocka_run_group_tests(tests, set_up, tear_down);
}
