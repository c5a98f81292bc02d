/* SPDX-License-Identifier: Apache-2.0 */
/* Runs one action for hook-actions.py. Reads the members of a struct hook_target and `action` as
 * JSON, and prints the answer or the error. */
#include <fcntl.h>
#include <stdio.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "host/action/action.h"

int main(void)
{
    json_auto_t *input = json_loadf(stdin, 0, NULL), *result = NULL;
    const struct hook_target target = {
        .pid = (pid_t)json_integer_value(json_object_get(input, "pid")),
        .arguments = json_object_get(input, "arguments"),
        .environment = json_object_get(input, "environment"),
        .port = (unsigned)json_integer_value(json_object_get(input, "port")),
        .socket = json_string_value(json_object_get(input, "socket")),
        .api_key = json_object_get(input, "apiKey")};
    CLEANUP(hook_answer_done) struct hook_answer answer = {0};
    CLEANUP(error_done) struct error error = ERROR_INIT;
    /* Not close-on-exec: no command may get it all the same. */
    CLEANUP(close_fd) int inheritable = open("/", O_RDONLY | O_DIRECTORY);

    interrupt_catch();
    if (hook_action_run(&target, json_object_get(input, "action"), &answer, &error) < 0)
        result = json_build("{ssss}", "code", error.code, "message", error.message);
    else
        result = json_build("{snsiss}", "code", "status", answer.status, "body", answer.body);
    return inheritable < 0 || json_dumpf(result, stdout, 0) < 0;
}
