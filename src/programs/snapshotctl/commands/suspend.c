/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/suspend/suspend.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"

static void print_suspend_result(const struct invocation *invocation,
                                 const struct suspend_result *result, const char *what)
{
    CLEANUP(free_ptr) char *size = text_bytes(result->bytes);
    CLEANUP(free_ptr) char *time = text_duration(result->seconds);

    if (invocation->json)
        print_json_object(stdout, json_build("{ss* si sI sf sO}", "name", result->name, "root",
                                             (int)result->root, "bytes", (json_int_t)result->bytes,
                                             "seconds", result->seconds, "phases", result->phases));
    else if (result->name)
        (void)printf("%s  %s %s in %s\n", result->name, size, what, time);
    else
        (void)printf("process %d  %s %s in %s\n", (int)result->root, size, what, time);
}

int command_suspend(const struct invocation *invocation, struct error *error)
{
    const struct suspend_request request = {
        .state = invocation->root,
        .name = operand_at(invocation, 0),
        .pid = (pid_t)option_number(invocation, "pid"),
        .directory = option_text(invocation, "to"),
        .timeout_seconds = option_whole_seconds(invocation, "timeout"),
        .reporter = invocation->reporter,
    };
    struct suspend_result result = {0};
    int r;

    interrupt_catch();
    r = suspend_run(&request, &result, error);
    if (r == 0)
        print_suspend_result(invocation, &result, "moved off the GPU");
    suspend_result_done(&result);
    return r;
}

int command_resume(const struct invocation *invocation, struct error *error)
{
    const struct suspend_request request = {
        .state = invocation->root,
        .name = operand_at(invocation, 0),
        .pid = (pid_t)option_number(invocation, "pid"),
        .device_map = option_text(invocation, "device-map"),
        .timeout_seconds = option_whole_seconds(invocation, "timeout"),
        .reporter = invocation->reporter,
    };
    struct suspend_result result = {0};
    int r;

    interrupt_catch();
    r = resume_run(&request, &result, error);
    if (r == 0)
        print_suspend_result(invocation, &result, "moved back to the GPU");
    suspend_result_done(&result);
    return r;
}
