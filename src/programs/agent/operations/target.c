/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/operations/target.h"

#include <fcntl.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "base/protocol/vocabulary.h"
#include "host/container/restored.h"
#include "kube/client/object.h"

enum { POLL_MSEC = 20, DECISION_SECONDS = 30, HOOK_SECONDS = 5 };

/* Whether the process is an entry point that has just started, or a runtime that has not executed
 * it yet. The kernel truncates names to 15 bytes. */
static bool is_starting(const char *name)
{
    return text_equal(name, "restore-entrypo") || text_equal(name, "smart-entrypoin") ||
           text_starts_with(name, "runc") || text_starts_with(name, "crun");
}

/* Whether the container was started with our entry point. After a cold start, only the runtime
 * still knows that. */
static bool has_entrypoint(const struct container *container)
{
    const json_t *arguments = kube_get(container->spec, "process", "args"), *argument;
    size_t i;

    json_array_foreach(arguments, i, argument)
    {
        const char *text = json_string_value(argument);
        const char *slash = text ? strrchr(text, '/') : NULL;
        const char *name = slash ? slash + 1 : text;

        if (text_equal(name, "restore-entrypoint") || text_equal(name, "smart-entrypoint") ||
            text_equal(name, "smart-entrypoint.sh"))
            return true;
    }
    return false;
}

/* Whether the container was started with the hook of the entry point
 * (src/programs/entrypoint/hook.c). */
static bool has_hook(const struct container *container)
{
    const json_t *variables = kube_get(container->spec, "process", "env"), *variable;
    size_t i;

    json_array_foreach(variables, i, variable)
    {
        if (text_equal(json_string_value(variable), VARIABLE_HOOK "=" ENTRYPOINT_HOOK))
            return true;
    }
    return false;
}

/* The entry point removes the hook before it starts the command. In the middle of an execve(2), a
 * process has no environment. */
static bool has_passed_hook(pid_t first)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/environ", (int)first), *environment = NULL;
    size_t length = 0;

    return file_read(AT_FDCWD, path, ENVIRONMENT_MAXIMUM, &environment, &length) == 0 &&
           length > 0 &&
           !text_equal(process_find_variable(environment, length, VARIABLE_HOOK), ENTRYPOINT_HOOK);
}

/* For a first process that is not our entry point now. */
static enum target_use use_of_program(const struct container *container)
{
    if (has_hook(container))
        return has_passed_hook(container->pid) ? TARGET_SERVES : TARGET_UNHOOKED;
    if (has_entrypoint(container))
        return TARGET_SERVES;
    /* Somebody has replaced the command of a shaped pod, and the new one does not wait. */
    return kube_find(kube_get(container->spec, "mounts"), "destination", ENTRYPOINT_DIRECTORY)
               ? TARGET_UNHOOKED
               : TARGET_SLEEPS;
}

/* Looks for restored processes. `otherwise`: the result if it finds nothing. */
static enum target_use find_restored(pid_t first, enum target_use otherwise, pid_t *ret_restored)
{
    struct process process = PROCESS_INIT;
    struct error error = ERROR_INIT;
    pid_t restored = 0;
    int r = container_find_restored(first, &restored, &error);
    bool several = error_is(&error, "container-trees");

    error_done(&error);
    if (several)
        return TARGET_RESTORED;
    if (r < 0 || restored == 0 || process_read(restored, &process, NULL) < 0)
        return otherwise;
    /* Until a restore is complete, the parent is one of its own processes. They may still undo it.
     */
    if (process.ppid == first)
        *ret_restored = restored;
    process_done(&process);
    return *ret_restored ? TARGET_RESTORED : TARGET_UNDECIDED;
}

enum target_use target_read_use(const struct container *container, pid_t *ret_restored)
{
    struct process process = PROCESS_INIT;
    enum target_use use = TARGET_SLEEPS;

    *ret_restored = 0;
    if (process_read(container->pid, &process, NULL) < 0)
        return use;
    /* An entry point shows its state by its process name. */
    if (text_equal(process.comm, PROCESS_WAITS))
        use = TARGET_WAITS;
    else if (is_starting(process.comm))
        use = TARGET_UNDECIDED;
    else if (text_equal(process.comm, PROCESS_ALONE) || text_equal(process.comm, PROCESS_RESTORES))
        use = find_restored(container->pid, TARGET_ALONE, ret_restored);
    else
        use = find_restored(container->pid, use_of_program(container), ret_restored);
    process_done(&process);
    return use;
}

enum target_use target_await_use(const struct container *container, pid_t *ret_restored)
{
    uint64_t start = clock_now_usec();

    /* On a busy machine, an entry point takes seconds to decide, and a loader to call the hook. The
     * kernel does not announce a new process name, so this polls. */
    for (;;) {
        enum target_use use = target_read_use(container, ret_restored);

        if ((use != TARGET_UNDECIDED && use != TARGET_UNHOOKED) ||
            clock_seconds_since(start) >=
                (use == TARGET_UNHOOKED ? HOOK_SECONDS : DECISION_SECONDS))
            return use;
        clock_sleep_msec(POLL_MSEC);
    }
}
