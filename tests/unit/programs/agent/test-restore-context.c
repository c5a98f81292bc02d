/* SPDX-License-Identifier: Apache-2.0 */
/* What a restored worker of Dynamo learns about its new pod. The container is a process of this
 * test, with files in a directory of this machine. */
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <spawn.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include <cmocka.h>
#include <jansson.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "programs/agent/operations/restore-context.h"

struct target {
    char directory[32];
    struct container container;
};

static bool has_variables(pid_t pid)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/environ", (int)pid);
    CLEANUP(free_ptr) char *text = NULL;
    size_t length = 0;

    return file_read(AT_FDCWD, path, 4096, &text, &length) == 0 && length > 0;
}

static void begin(struct target *target)
{
    char *arguments[] = {(char *)"sleep", (char *)"100", NULL};
    char *variables[] = {(char *)"NATS_SERVER=nats://new:4222", (char *)"HF_TOKEN=secret",
                         (char *)"POD_NAME=worker-2", (char *)"DYN_TCP_RPC_HOST=10.0.0.2", NULL};
    pid_t pid;

    *target = (struct target){.directory = "/tmp/context.XXXXXX"};
    assert_non_null(mkdtemp(target->directory));
    assert_int_equal(posix_spawnp(&pid, "sleep", NULL, NULL, arguments, variables), 0);
    /* posix_spawn(3) returns shortly before the kernel shows the variables. */
    while (!has_variables(pid))
        (void)usleep(1000);
    target->container = (struct container){.id = (char *)"c", .pid = pid};
    target->container.start_time = process_start_time(pid);
}

static json_t *read_context(const struct target *target)
{
    char path[64];

    (void)snprintf(path, sizeof path, "%s/restore-context.json", target->directory);
    return json_load_file(path, 0, NULL);
}

static void end(const struct target *target)
{
    char path[64];

    (void)kill(target->container.pid, SIGKILL);
    (void)waitpid(target->container.pid, NULL, 0);
    (void)snprintf(path, sizeof path, "%s/restore-context.json", target->directory);
    (void)unlink(path);
    assert_int_equal(rmdir(target->directory), 0);
}

static void names_the_new_pod(void **state)
{
    struct target target;
    json_t *context, *variables;

    (void)state;
    begin(&target);
    assert_int_equal(restore_context_write(&target.container, target.directory, NULL), 0);
    context = read_context(&target);
    variables = json_object_get(context, "env");
    assert_string_equal(json_string_value(json_object_get(variables, "NATS_SERVER")),
                        "nats://new:4222");
    assert_string_equal(json_string_value(json_object_get(variables, "POD_NAME")), "worker-2");
    assert_string_equal(json_string_value(json_object_get(variables, "DYN_TCP_RPC_HOST")),
                        "10.0.0.2");
    /* The source may have had it. */
    assert_true(json_is_null(json_object_get(variables, "ETCD_ENDPOINTS")));
    assert_null(json_object_get(variables, "HF_TOKEN"));
    json_decref(context);
    end(&target);
}

static void keeps_the_file_of_dynamo(void **state)
{
    struct target target;
    json_t *context;
    int directory;

    (void)state;
    begin(&target);
    directory = open(target.directory, O_RDONLY | O_DIRECTORY);
    assert_int_equal(file_write_atomic(directory, "restore-context.json", "{\"env\": {}}", 11), 0);
    (void)close(directory);
    assert_int_equal(restore_context_write(&target.container, target.directory, NULL), 0);
    context = read_context(&target);
    assert_int_equal(json_object_size(json_object_get(context, "env")), 0);
    json_decref(context);
    end(&target);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(names_the_new_pod),
        cmocka_unit_test(keeps_the_file_of_dynamo),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
