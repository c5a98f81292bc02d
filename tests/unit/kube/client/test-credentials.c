/* SPDX-License-Identifier: Apache-2.0 */
/* Kubeconfig files of people: several that count as one, and a program that logs them in. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "kube/client/config.h"

static char directory[] = "/tmp/kube-credentials-XXXXXX";

static void write_file(const char *name, const char *text, mode_t mode)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", directory, name);

    assert_int_equal(file_write_atomic(AT_FDCWD, path, text, strlen(text)), 0);
    assert_int_equal(chmod(path, mode), 0);
}

static char *read_text(const char *name)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", directory, name);
    char *text = NULL;
    size_t length;

    return file_read(AT_FDCWD, path, 1 << 20, &text, &length) < 0 ? NULL : text;
}

static int set_up(void **state)
{
    CLEANUP(free_ptr) char *list = NULL;

    (void)state;
    if (!mkdtemp(directory))
        return -1;
    list = text_format("%s/one:%s/nothing:%s/two", directory, directory, directory);
    return setenv("KUBECONFIG", list, 1) | setenv("HOME", directory, 1);
}

static int tear_down(void **state)
{
    (void)state;
    return directory_remove_all(AT_FDCWD, directory);
}

#define TWO                                                                                 \
    "current-context: other\nclusters:\n- name: k\n  cluster: {server: 'https://two', "     \
    "certificate-authority: ca}\n- name: l\n  cluster: {server: 'https://l'}\ncontexts:\n-" \
    " name: c\n  context: {cluster: nowhere}\n- name: e\n  context: {cluster: l}\n"

static void test_files_count_as_one(void **state)
{
    CLEANUP(free_ptr) char *authority = text_format("%s/ca", directory);
    struct kube_config *config = NULL;

    (void)state;
    write_file("one",
               "current-context: c\ncontexts:\n- name: c\n  context: {cluster: k, user: u}\n"
               "users:\n- name: u\n  user: {token: t}\n",
               0600);
    write_file("two", TWO, 0600);
    assert_int_equal(kube_config_of_user(NULL, &config, NULL), 0);
    assert_string_equal(config->server, "https://two");
    assert_string_equal(config->ca_file, authority);
    assert_string_equal(config->token, "t");
    kube_config_free(config);
    assert_int_equal(kube_config_of_user("e", &config, NULL), 0);
    assert_string_equal(config->server, "https://l");
    kube_config_free(config);
}

#define WITH_PLUGIN(more)                                                                      \
    "current-context: c\ncontexts:\n- name: c\n  context: {cluster: k, user: u}\nclusters:\n"  \
    "- name: k\n  cluster: {server: 'https://h', certificate-authority: ca}\nusers:\n- name: " \
    "u\n  user:\n    exec: {command: ./login, args: [for, me], env: [{name: WORD, value: "     \
    "hello}], apiVersion: client.authentication.k8s.io/v1" more "}\n"

/* Says how often it was run, and what it was told. */
#define PLUGIN(end)                                                                          \
    "#!/bin/sh\ncd \"${0%/*}\"\necho \"$KUBERNETES_EXEC_INFO $WORD $*\" >told\necho x "      \
    ">>runs\necho \"{\\\"kind\\\": \\\"ExecCredential\\\", \\\"status\\\": {\\\"token\\\": " \
    "\\\"token-$(wc -l <runs)\\\", \\\"clientCertificateData\\\": \\\"C\\\", "               \
    "\\\"clientKeyData\\\": \\\"K\\\", \\\"expirationTimestamp\\\": \\\"" end "\\\"}}\"\n"

static void test_plugin(void **state)
{
    struct kube_config *config = NULL;
    CLEANUP(free_ptr) char *recorded = NULL;

    (void)state;
    write_file("one", WITH_PLUGIN(", provideClusterInfo: true"), 0600);
    write_file("ca", "PEM", 0600);
    write_file("login", PLUGIN("2999-01-01T00:00:00Z"), 0700);
    assert_int_equal(kube_config_of_user(NULL, &config, NULL), 0);
    assert_string_equal(kube_config_token(config, 1, false), "token-1");
    assert_string_equal(config->certificate_data, "C");
    assert_string_equal(config->key_data, "K");
    recorded = read_text("told");
    assert_non_null(recorded);
    assert_non_null(strstr(recorded, "\"server\":\"https://h\""));
    assert_non_null(strstr(recorded, "\"certificate-authority-data\":\"UEVN\""));
    assert_non_null(strstr(recorded, " hello for me\n"));
    /* The server has refused it. */
    assert_string_equal(kube_config_token(config, 1, true), "token-2");
    assert_string_equal(kube_config_token(config, 1, false), "token-2");
    kube_config_free(config);
    /* One that has ended is asked for again. */
    write_file("login", PLUGIN("2001-01-01T00:00:00Z"), 0700);
    assert_int_equal(kube_config_of_user(NULL, &config, NULL), 0);
    assert_string_equal(kube_config_token(config, 1, false), "token-4");
    kube_config_free(config);
}

static void expect_failure(const char *plugin, const char *part)
{
    struct kube_config *config = NULL;
    struct error error = ERROR_INIT;

    write_file("login", plugin, 0700);
    assert_true(kube_config_of_user(NULL, &config, &error) < 0);
    assert_null(config);
    assert_string_equal(error.code, "kube-plugin-failed");
    if (!strstr(error.message, part))
        fail_msg("no '%s' in '%s'", part, error.message);
    error_done(&error);
}

static void test_plugin_fails(void **state)
{
    struct kube_config *config = NULL;
    struct error error = ERROR_INIT;

    (void)state;
    write_file("one", WITH_PLUGIN(", installHint: get it"), 0600);
    expect_failure("#!/bin/sh\nexit 3\n", "ended with status 3");
    expect_failure("#!/bin/sh\necho '{\"status\": {}}'\n", "not an ExecCredential");
    expect_failure("#!/bin/sh\necho '{\"status\": {\"token\": \"a b\"}}'\n",
                   "not an ExecCredential");
    expect_failure("#!/nowhere/sh\n", "was not found: status 127. get it");
    /* A service has nobody who could log in. */
    assert_true(kube_config_find(&config, &error) < 0);
    assert_string_equal(error.code, "kube-config-plugin");
    error_done(&error);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_files_count_as_one),
        cmocka_unit_test(test_plugin),
        cmocka_unit_test(test_plugin_fails),
    };

    return cmocka_run_group_tests(tests, set_up, tear_down);
}
