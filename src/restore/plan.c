/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "basic/text.h"
#include "format/manifest.h"
#include "proc/terminals.h"
#include "restore/steps.h"
#include "state/attributes.h"
#include "workload/start.h"

static int invalid_manifest(struct error *error, const char *what)
{
    return error_set(error, "snapshot-manifest", EBADMSG, "The manifest has an invalid %s", what);
}

static bool read_pid(const json_t *object, const char *key, pid_t *ret_pid)
{
    json_int_t value = json_integer_value(json_object_get(object, key));

    if (value <= 0 || value > 4194304) /* PID_MAX_LIMIT */
        return false;
    *ret_pid = (pid_t)value;
    return true;
}

static int read_pids(const json_t *list, pid_t **ret_pids, size_t *ret_count)
{
    size_t count = json_array_size(list);
    pid_t *pids;

    if (count > RESTORE_PROCESSES_MAXIMUM)
        return -EINVAL;
    pids = allocate((count + 1) * sizeof *pids);
    for (size_t i = 0; i < count; i++) {
        if (!read_pid(json_array_get(list, i), "pid", &pids[i])) {
            free(pids);
            return -EINVAL;
        }
    }
    *ret_pids = pids;
    *ret_count = count;
    return 0;
}

static int stdio_number(const json_t *value)
{
    json_int_t number = json_is_integer(value) ? json_integer_value(value) : -1;

    return number >= 0 && number <= 2 ? (int)number : -1;
}

/* CRIU's key of a terminal is "tty[DEVICE:FILE SYSTEM]". Returns the number of the pseudo terminal
 * in it. The restored one should get the same number, which terminals that the processes have
 * created themselves don't use. */
static unsigned terminal_number_of_key(const char *key)
{
    unsigned long device = text_starts_with(key, "tty[") ? strtoul(key + 4, NULL, 16) : 0;

    long number = pseudo_terminal_number(device);

    return number < 0 ? 0 : (unsigned)number;
}

static int read_replacements(const json_t *list, struct restore_plan *plan)
{
    size_t count = json_array_size(list);

    if (count > MANIFEST_OUTSIDE_MAXIMUM)
        return -EINVAL;
    plan->replacements = allocate((count + 1) * sizeof *plan->replacements);
    for (size_t i = 0; i < count; i++) {
        const json_t *entry = json_array_get(list, i);
        struct replacement *replacement = &plan->replacements[i];

        replacement->key = json_string_value(json_object_get(entry, "key"));
        replacement->terminal =
            text_equal(json_string_value(json_object_get(entry, "kind")), "terminal");
        replacement->writes = json_is_true(json_object_get(entry, "writes"));
        replacement->stdio = stdio_number(json_object_get(entry, "stdio"));
        if (!replacement->key || strlen(replacement->key) > 128)
            return -EINVAL;
        if (replacement->terminal && !plan->needs_terminal)
            plan->terminal = terminal_number_of_key(replacement->key);
        plan->needs_terminal |= replacement->terminal;
        plan->needs_pipe |= !replacement->terminal && replacement->writes;
    }
    plan->replacement_count = count;
    return 0;
}

static enum tcp_policy read_tcp(const json_t *workload)
{
    return text_equal(json_string_value(json_object_get(workload, "tcp")), "close") ? TCP_CLOSE
                                                                                    : TCP_KEEP;
}

/* Reads the personality flags. CRIU itself is started with them, too. */
static int read_personality(const json_t *workload, struct restore_plan *plan)
{
    const unsigned predictable = ADDR_NO_RANDOMIZE | ADDR_COMPAT_LAYOUT;
    json_int_t flags = json_integer_value(json_object_get(workload, "personality"));

    if (flags & ~(json_int_t)PERSONALITY_CARRIED)
        return -EINVAL;
    /* A snapshot that is restored into a container may be malicious, so CRIU's own memory must not
     * be at predictable addresses there. */
    plan->personality = (unsigned)flags & ~(plan->container ? predictable : 0);
    return 0;
}

int restore_plan_read(const json_t *manifest, struct restore_plan *ret_plan, struct error *error)
{
    const json_t *workload = json_object_get(manifest, "workload");
    const char *mode = json_string_value(json_object_get(workload, "mode"));
    const char *stdio = json_string_value(json_object_get(workload, "stdio"));
    struct restore_plan plan = {
        .captured_mode = text_equal(mode, "own") ? WORKLOAD_OWN_PIDS : WORKLOAD_HOST_PIDS,
        .container = text_equal(mode, "container") ? json_object_get(manifest, "container") : NULL,
        .system_v =
            json_is_true(json_object_get(json_object_get(manifest, "container"), "system_v")),
        .shell_job = json_is_true(json_object_get(workload, "shell_job")),
        .private_shm = json_is_true(json_object_get(workload, "private_shm")),
        .tcp = read_tcp(workload),
        .stdio = STDIO_LOG,
        .name = json_string_value(json_object_get(workload, "name")),
        .command = json_object_get(workload, "command"),
    };
    int r = 0;

    if (!mode || !plan.name || !read_pid(workload, "root", &plan.root) ||
        !read_pid(workload, "main", &plan.main))
        return invalid_manifest(error, "workload");
    if (text_equal(mode, "container") && !json_is_object(plan.container))
        return invalid_manifest(error, "container");
    if (read_personality(workload, &plan) < 0)
        return invalid_manifest(error, "personality");
    if (stdio)
        (void)stdio_parse(stdio, &plan.stdio);
    if (read_pids(json_object_get(workload, "processes"), &plan.pids, &plan.pid_count) < 0 ||
        read_replacements(json_object_get(workload, "outside"), &plan) < 0)
        r = invalid_manifest(error, "list of processes");
    if (r < 0)
        restore_plan_done(&plan);
    else
        *ret_plan = plan;
    return r;
}

void restore_plan_done(struct restore_plan *plan)
{
    free(plan->pids);
    free(plan->replacements);
    *plan = (struct restore_plan){0};
}
