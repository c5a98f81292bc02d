/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/client/credential-plugin.h"

#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/http/base64.h"
#include "base/http/printable.h"
#include "base/yaml/yaml-scalar.h"
#include "kube/client/config-token.h"
#include "kube/client/config.h"
#include "kube/client/object.h"

#define API_VERSION "client.authentication.k8s.io/v1"

enum { ANSWER_MAXIMUM = 1 << 20, INTERRUPT_MSEC = 250, NOT_FOUND = 127, NOT_EXECUTABLE = 126 };

struct credential_plugin {
    char **arguments; /* NULL-terminated */
    json_t *environment;
    json_t *cluster; /* NULL: the plugin gets no information */
    char *api_version, *hint;
    bool never_asks;
};

void credential_plugin_free(struct credential_plugin *plugin)
{
    if (!plugin)
        return;
    for (char **argument = plugin->arguments; argument && *argument; argument++)
        free(*argument);
    free(plugin->arguments);
    json_decref(plugin->environment);
    json_decref(plugin->cluster);
    free(plugin->api_version);
    free(plugin->hint);
    free(plugin);
}

void cluster_credentials_done(struct cluster_credentials *credentials)
{
    free(credentials->token);
    free(credentials->certificate);
    free(credentials->key);
    *credentials = (struct cluster_credentials){0};
}

/* A name without a slash is looked up in PATH. */
static char *program_path(const char *command, const char *directory)
{
    return *command == '/' || !strchr(command, '/') ? text_copy(command)
                                                    : text_format("%s/%s", directory, command);
}

static char **plugin_arguments(const json_t *exec, const char *command, const char *directory)
{
    const json_t *list = kube_get(exec, "args");
    char **arguments = allocate((json_array_size(list) + 2) * sizeof *arguments);
    size_t i;
    json_t *value;

    arguments[0] = program_path(command, directory);
    json_array_foreach(list, i, value)
    {
        const char *text = json_string_value(value);

        arguments[i + 1] = text_copy(text ? text : "");
    }
    return arguments;
}

static int read_authority(const json_t *cluster, const char *directory, json_t *information,
                          struct error *error)
{
    const char *data = kube_text(cluster, "certificate-authority-data");
    const char *name = kube_text(cluster, "certificate-authority");
    CLEANUP(free_ptr) char *path = NULL;
    CLEANUP(free_ptr) char *text = NULL;
    CLEANUP(free_ptr) char *encoded = NULL;
    size_t length;
    int r;

    if (!data && name && *name) {
        path = *name == '/' ? text_copy(name) : text_format("%s/%s", directory, name);
        r = file_read(AT_FDCWD, path, KUBE_FILE_MAXIMUM, &text, &length);
        if (r < 0)
            return error_set(error, "kube-config", r, "Can't read %s", path);
        encoded = base64_encode(text, length);
        data = encoded;
    }
    if (data)
        (void)json_object_set_new(information, "certificate-authority-data", json_string(data));
    return 0;
}

static int read_cluster(const json_t *cluster, const char *directory, json_t **ret,
                        struct error *error)
{
    json_auto_t *information = json_build(
        "{ss* ss* ss* sb}", "server", kube_text(cluster, "server"), "proxy-url",
        kube_text(cluster, "proxy-url"), "tls-server-name", kube_text(cluster, "tls-server-name"),
        "insecure-skip-tls-verify", yaml_is_true(kube_text(cluster, "insecure-skip-tls-verify")));
    int r = read_authority(cluster, directory, information, error);

    if (r == 0)
        *ret = json_incref(information);
    return r;
}

int credential_plugin_read(const json_t *exec, const json_t *cluster, const char *directory,
                           struct credential_plugin **ret, struct error *error)
{
    const char *command = kube_text(exec, "command"), *version = kube_text(exec, "apiVersion");
    struct credential_plugin *plugin;
    json_t *information = NULL;

    if (!command || !*command) {
        (void)error_set(error, "kube-config", 0, "The \"exec\" of a user has no command");
        return -EINVAL;
    }
    if (yaml_is_true(kube_text(exec, "provideClusterInfo"))) {
        int r = read_cluster(cluster, directory, &information, error);

        if (r < 0)
            return r;
    }
    plugin = allocate(sizeof *plugin);
    plugin->arguments = plugin_arguments(exec, command, directory);
    plugin->environment = json_incref(kube_get(exec, "env"));
    plugin->cluster = information;
    plugin->api_version = text_copy(version ? version : API_VERSION);
    plugin->hint = text_copy_or_null(kube_text(exec, "installHint"));
    plugin->never_asks = text_equal(kube_text(exec, "interactiveMode"), "Never");
    *ret = plugin;
    return 0;
}

struct start {
    const struct credential_plugin *plugin;
    int output;
};

/* Runs in the child. */
static int become_plugin(void *context)
{
    const struct start *start = context;
    const struct credential_plugin *plugin = start->plugin;
    const struct child_program program = {.arguments = plugin->arguments, .output = start->output};
    bool asks = !plugin->never_asks && isatty(STDIN_FILENO);
    json_t *request =
        json_build("{ss ss s{sb sO*}}", "apiVersion", plugin->api_version, "kind", "ExecCredential",
                   "spec", "interactive", asks, "cluster", plugin->cluster);
    char *text = json_dumps(request, JSON_COMPACT);
    size_t i;
    json_t *variable;

    json_array_foreach(plugin->environment, i, variable)
    {
        const char *name = kube_text(variable, "name"), *value = kube_text(variable, "value");

        if (name && *name)
            (void)setenv(name, value ? value : "", 1);
    }
    if (text)
        (void)setenv("KUBERNETES_EXEC_INFO", text, 1);
    if (!asks) { /* standard input may contain a manifest for this program */
        int nothing = open("/dev/null", O_RDONLY | O_CLOEXEC);

        if (nothing < 0 || dup2(nothing, STDIN_FILENO) < 0)
            return -errno;
    }
    return child_execute(&program) == -ENOENT ? NOT_FOUND : NOT_EXECUTABLE;
}

static int read_answer(int fd, struct buffer *answer, struct error *error)
{
    for (;;) {
        char data[4096];
        ssize_t n;
        int r = fd_wait(fd, POLLIN, INTERRUPT_MSEC);

        if (interrupt_check(error) < 0)
            return -EINTR;
        if (r == -ETIMEDOUT)
            continue;
        n = r < 0 ? -1 : read(fd, data, sizeof data);
        if (n == 0)
            return 0;
        if (n < 0 || buffer_append(answer, data, (size_t)n) < 0)
            return error_set(error, "kube-plugin-failed", n < 0 ? errno : EFBIG,
                             "Could not read its answer");
    }
}

static int check_plugin_status(const struct credential_plugin *plugin, int status,
                               struct error *error)
{
    int result = WIFEXITED(status) ? WEXITSTATUS(status) : 128 + WTERMSIG(status);
    bool hinted = result == NOT_FOUND && plugin->hint && *plugin->hint;
    CLEANUP(free_ptr)
    char *hint = hinted ? printable_copy(plugin->hint, strlen(plugin->hint), 500) : NULL;

    if (result == 0)
        return 0;
    (void)error_set(error, "kube-plugin-failed", 0, "It %s%d%s%s",
                    result == NOT_FOUND ? "was not found: status " : "ended with status ", result,
                    hint ? ". " : "", hint ? hint : "");
    return -EACCES;
}

static int parse_answer(const struct buffer *answer, struct cluster_credentials *ret,
                        struct error *error)
{
    json_auto_t *root = answer->length ? json_loadb(answer->data, answer->length, 0, NULL) : NULL;
    const json_t *status = kube_get(root, "status");
    const char *token = kube_text(status, "token");
    const char *certificate = kube_text(status, "clientCertificateData");
    const char *key = kube_text(status, "clientKeyData");
    const char *end = kube_text(status, "expirationTimestamp");

    if ((!token && !(certificate && key)) || (token && !kube_token_is_sound(token))) {
        (void)error_set(error, "kube-plugin-failed", 0,
                        "Its answer is not an ExecCredential with a token or a certificate");
        return -EBADMSG;
    }
    *ret = (struct cluster_credentials){.token = text_copy_or_null(token),
                                        .certificate = text_copy_or_null(key ? certificate : NULL),
                                        .key = text_copy_or_null(certificate ? key : NULL),
                                        .end_usec = INT64_MAX};
    if (end && kube_time_parse(end, &ret->end_usec) < 0)
        ret->end_usec = INT64_MAX;
    return 0;
}

static int run_plugin(const struct credential_plugin *plugin, struct cluster_credentials *ret,
                      struct error *error)
{
    CLEANUP(buffer_done) struct buffer answer = BUFFER_INIT(ANSWER_MAXIMUM);
    CLEANUP(close_fd) int input = -1;
    int ends[2], status, r;
    pid_t pid;

    if (pipe2(ends, O_CLOEXEC) < 0)
        return error_set(error, "kube-plugin-failed", errno, "Could not create a pipe");
    input = ends[0];
    pid = child_start(CHILD_DIES_WITH_PARENT, become_plugin, &(struct start){plugin, ends[1]});
    (void)close(ends[1]);
    if (pid < 0)
        return error_set(error, "kube-plugin-failed", (int)pid, "It could not be started");
    r = read_answer(input, &answer, error);
    if (r < 0) {
        child_kill(&pid);
        return r;
    }
    (void)child_wait(pid, CHILD_WAIT_FOREVER, &status);
    r = check_plugin_status(plugin, status, error);
    return r < 0 ? r : parse_answer(&answer, ret, error);
}

int credential_plugin_run(const struct credential_plugin *plugin, struct cluster_credentials *ret,
                          struct error *error)
{
    int r = run_plugin(plugin, ret, error);

    return r < 0 ? error_wrap(error, r, "'%s', which the kubeconfig names for credentials",
                              plugin->arguments[0])
                 : 0;
}
