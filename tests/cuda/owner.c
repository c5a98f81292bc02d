/* SPDX-License-Identifier: Apache-2.0 */
/*
 * An owner of a group of CUDA processes that a test drives by lines on standard input, one answer a
 * line: "ok …" or "error CODE RESULT MESSAGE". It starts CRIU too, so that killing this program (or
 * its process group) is what happens when a capture is killed.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/protocol/broker.h"
#include "host/gpu/driver/devices.h"
#include "host/gpu/driver/state.h"
#include "host/gpu/memory/storage.h"
#include "host/gpu/worker/group.h"
#include "second-path.h"

enum { NUMBERS_MAX = 128 };

static struct cuda_group group;
static int plugin_fd = -1;
static int directory = -1; /* of the "snapshot" */
static pid_t criu = -1;

static void answer(int result, struct error *error, const char *text)
{
    if (result < 0)
        (void)printf("error %s %d %s\n", error->code ? error->code : "-", result,
                     error->message ? error->message : "-");
    else
        (void)printf("ok %s\n", text ? text : "");
    (void)fflush(stdout);
    error_done(error);
}

static int number_read(const char *word)
{
    int number = 0;

    (void)text_to_int(word, &number);
    return number;
}

static size_t pids_read(char **numbers, size_t count, pid_t *pids)
{
    for (size_t i = 0; i < count; i++)
        pids[i] = number_read(numbers[i]);
    return count;
}

static void command_find(char **numbers, size_t count)
{
    struct error error = ERROR_INIT;
    pid_t pids[NUMBERS_MAX];
    char line[4096] = "";
    int result;

    (void)pids_read(numbers, count, pids);
    result = cuda_group_find(&group, pids, count, &error);
    for (size_t i = 0; i < group.count && result == 0; i++)
        (void)snprintf(line + strlen(line), sizeof line - strlen(line), "%d:%d ",
                       (int)group.processes[i].pid, (int)group.processes[i].restore_tid);
    answer(result, &error, line);
}

static void command_states(void)
{
    struct error error = ERROR_INIT;
    int states[NUMBERS_MAX] = {0}, result;
    char line[4096] = "";

    result = cuda_group_states(&group, states, &error);
    for (size_t i = 0; i < group.count && result == 0; i++)
        (void)snprintf(line + strlen(line), sizeof line - strlen(line), "%s ",
                       cuda_state_name(states[i]));
    answer(result, &error, line);
}

static void command_restore_plugin(char **numbers, size_t count)
{
    const char *map = strcmp(numbers[0], "-") == 0 ? NULL : numbers[0];
    struct error error = ERROR_INIT;
    int result = 0;

    /* PID or PID:PATH */
    for (size_t i = 1; i < count && result == 0; i++) {
        char *path = strchr(numbers[i], ':');

        if (path)
            *path++ = '\0';
        result = cuda_group_add(&group, number_read(numbers[i]), path, &error);
    }
    if (result == 0)
        result = cuda_group_plugin_for_restore(&group, directory, map, &plugin_fd, &error);
    answer(result, &error, NULL);
}

/* Only what CRIU is to have is inherited by it. */
static void command_criu(char **numbers, size_t count)
{
    CLEANUP(free_ptr) char *number = text_format("%d", plugin_fd);
    CLEANUP(free_ptr) char *pid = NULL;
    struct error error = ERROR_INIT;

    numbers[count] = NULL;
    criu = fork();
    if (criu == 0) {
        if (plugin_fd >= 0) {
            (void)setenv(BROKER_SOCKET_VARIABLE, number, 1);
            (void)fd_set_inherited(plugin_fd, true);
        }
        (void)dup2(STDERR_FILENO, STDOUT_FILENO);
        (void)execvp(numbers[0], numbers);
        _exit(127);
    }
    close_fd(&plugin_fd);
    pid = text_format("%d", (int)criu);
    answer(0, &error, pid);
}

static void command_wait(void)
{
    CLEANUP(free_ptr) char *text = NULL;
    struct error error = ERROR_INIT;
    int status = 0;

    while (waitpid(criu, &status, 0) < 0 && errno == EINTR)
        ;
    text = WIFEXITED(status) ? text_format("exit %d", WEXITSTATUS(status))
                             : text_format("signal %d", WTERMSIG(status));
    answer(0, &error, text);
}

static void command_result(void)
{
    CLEANUP(free_ptr) char *text = NULL;
    struct error error = ERROR_INIT;
    double seconds = 0;
    int result = cuda_group_plugin_result(&group, &seconds, &error);

    text = text_format("%s", seconds > 0 ? "worked" : "idle");
    answer(result, &error, text);
}

static void command_devices(void)
{
    static struct cuda_devices devices;
    struct error error = ERROR_INIT;
    char line[8192] = "";
    int result = cuda_devices_probe(&devices, &error);

    for (size_t i = 0; i < devices.count && result == 0; i++) {
        const struct cuda_gpu *gpu = &devices.gpus[i];

        (void)snprintf(line + strlen(line), sizeof line - strlen(line), "%s|%s|%llu|%d|%d|%d|%d; ",
                       gpu->uuid, gpu->name, (unsigned long long)gpu->memory, gpu->minor, gpu->mig,
                       gpu->persistence, gpu->compute_mode);
    }
    (void)snprintf(line + strlen(line), sizeof line - strlen(line), "driver %s",
                   devices.driver_version);
    answer(result, &error, line);
}

/* The worker's own process: the only child while CRIU does not run. */
static void command_worker_pid(void)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/self/task/%d/children", (int)getpid());
    CLEANUP(free_ptr) char *text = NULL;
    struct error error = ERROR_INIT;
    size_t length;
    int result;

    result = file_read(AT_FDCWD, path, 4096, &text, &length);
    answer(result, &error, text);
}

static void simple_command(const char *name, char **numbers, size_t count)
{
    struct error error = ERROR_INIT;
    int result = -EINVAL;

    if (strcmp(name, "start") == 0)
        result = cuda_group_start(&group, &error);
    else if (strcmp(name, "storage-path") == 0) {
        static const struct device_path_ops *const paths[] = {&device_path_staged,
                                                              &device_path_storage, NULL};

        device_paths_set(paths);
        result = setenv(device_path_storage.opt_in, "1", 1);
    } else if (strcmp(name, "second-path") == 0 && count == 1) {
        second_path_take(number_read(numbers[0]));
        result = 0;
    } else if (strcmp(name, "other-gpu") == 0 && count == 1) {
        for (size_t i = 0; i < group.count; i++) {
            if (group.processes[i].pid == number_read(numbers[0])) {
                group.processes[i].gpu = 1;
                result = 0;
            }
        }
    } else if (strcmp(name, "directory") == 0 && count == 1) {
        directory = open(numbers[0], O_RDONLY | O_DIRECTORY | O_CLOEXEC);
        result = directory < 0 ? -errno : 0;
    } else if (strcmp(name, "deadline") == 0 && count == 1) {
        cuda_group_set_deadline(&group, (unsigned)number_read(numbers[0]));
        result = 0;
    } else if (strcmp(name, "lock") == 0 && count == 1)
        result = cuda_group_quiesce(&group, (unsigned)number_read(numbers[0]), &error);
    else if (strcmp(name, "checkpoint") == 0)
        result = cuda_group_save(&group, directory, &error);
    else if (strcmp(name, "restore") == 0)
        result = cuda_group_load(&group, directory, count ? numbers[0] : NULL, &error);
    else if (strcmp(name, "unlock") == 0)
        result = cuda_group_resume(&group, &error);
    else if (strcmp(name, "capture-plugin") == 0)
        result = cuda_group_plugin_for_dump(&group, directory, &plugin_fd, &error);
    else if (strcmp(name, "commit") == 0)
        result = cuda_group_commit(&group, &error);
    else if (strcmp(name, "roll-back") == 0)
        result = cuda_group_abort(&group, &error);
    else if (strcmp(name, "free") == 0) {
        cuda_group_done(&group);
        result = 0;
    }
    answer(result, &error, NULL);
}

static void command_do(char **numbers, size_t count)
{
    if (strcmp(numbers[0], "find") == 0)
        command_find(numbers + 1, count - 1);
    else if (strcmp(numbers[0], "states") == 0)
        command_states();
    else if (strcmp(numbers[0], "restore-plugin") == 0 && count > 1)
        command_restore_plugin(numbers + 1, count - 1);
    else if (strcmp(numbers[0], "criu") == 0)
        command_criu(numbers + 1, count - 1);
    else if (strcmp(numbers[0], "wait") == 0)
        command_wait();
    else if (strcmp(numbers[0], "result") == 0)
        command_result();
    else if (strcmp(numbers[0], "devices") == 0)
        command_devices();
    else if (strcmp(numbers[0], "worker-pid") == 0)
        command_worker_pid();
    else
        simple_command(numbers[0], numbers + 1, count - 1);
}

int main(void)
{
    char *numbers[NUMBERS_MAX + 1], line[8192];

    while (fgets(line, sizeof line, stdin)) {
        size_t count = 0;
        char *rest = NULL;

        for (char *word = strtok_r(line, " \n", &rest); word && count < NUMBERS_MAX;
             word = strtok_r(NULL, " \n", &rest))
            numbers[count++] = word;
        if (count > 0)
            command_do(numbers, count);
    }
    cuda_group_done(&group);
    return 0;
}
