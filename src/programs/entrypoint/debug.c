/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/entrypoint/debug.h"

#include <dirent.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "programs/entrypoint/signals.h"

enum { PAUSE_SECONDS = 300, PROGRAM_SECONDS = 20 };

/* Its output goes to standard error, where the log is. */
static int execute_tool(void *context)
{
    const struct child_program program = {.arguments = context, .output = STDERR_FILENO};

    (void)child_execute(&program);
    log_info("DEBUG: there is no %s", program.arguments[0]);
    return 127;
}

static void run_with_time_limit(char *const *arguments)
{
    pid_t child = child_start(0, execute_tool, (void *)(uintptr_t)arguments);

    if (child > 0 && child_wait(child, PROGRAM_SECONDS * 1000, NULL) != 0)
        child_kill(&child);
}

static void list_devices(void)
{
    CLEANUP(close_directory) DIR *devices = opendir("/dev");
    const struct dirent *entry;
    unsigned count = 0;

    while (devices && (entry = readdir(devices))) {
        if (!text_starts_with(entry->d_name, "nvidia"))
            continue;
        log_info("DEBUG: /dev/%s", entry->d_name);
        count++;
    }
    if (count == 0)
        log_info("DEBUG: there is no /dev/nvidia*");
}

static void list_namespaces(void)
{
    static const char *const names[] = {"cgroup", "ipc",  "mnt",  "net",
                                        "pid",    "time", "user", "uts"};

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        CLEANUP(free_ptr) char *path = text_format("/proc/1/ns/%s", names[i]);
        char target[64];
        ssize_t n = readlink(path, target, sizeof target - 1);

        target[n > 0 ? n : 0] = 0;
        log_info("DEBUG: namespace %s", n > 0 ? target : names[i]);
    }
}

void debug_describe(void)
{
    static const char *const variables[] = {"NVIDIA_VISIBLE_DEVICES", "CUDA_VISIBLE_DEVICES"};
    char *const listing[] = {(char *)"nvidia-smi", (char *)"-L", NULL};
    char *const memory[] = {(char *)"nvidia-smi", (char *)"--query-gpu=memory.used,memory.total",
                            (char *)"--format=csv", NULL};

    run_with_time_limit(listing);
    run_with_time_limit(memory);
    list_devices();
    for (size_t i = 0; i < sizeof variables / sizeof variables[0]; i++) {
        const char *value = getenv(variables[i]);

        log_info("DEBUG: %s %s%s", variables[i], value ? "is " : "is not set", value ? value : "");
    }
    list_namespaces();
}

int debug_pause(const sigset_t *waited)
{
    uint64_t end = clock_now_usec() + (uint64_t)PAUSE_SECONDS * 1000000, now;

    log_info("DEBUG is set: waiting %d seconds, so that you can examine this container",
             PAUSE_SECONDS);
    while ((now = clock_now_usec()) < end) {
        const struct timespec left = clock_timespec(end - now);
        int number = sigtimedwait(waited, NULL, &left);

        if (signal_requests_end(number))
            return number;
    }
    return 0;
}
