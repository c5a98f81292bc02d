/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/entrypoint/launch-job.h"

#include <signal.h>
#include <stddef.h>

#include "base/basic/log.h"
#include "base/basic/text.h"
#include "programs/entrypoint/cold-start.h"
#include "programs/entrypoint/gpu-library.h"
#include "programs/entrypoint/settings.h"

enum { STATUS_USAGE = 2 };

/*
 * Newer releases of Dynamo put a shell script before the command, which copies the file that
 * NVIDIA's program has created for the processes of the job, and fails without it. Stasis
 * needs no such file, so the script is left out:
 *   /bin/sh -c SCRIPT dynamo-cuda-checkpoint FILE COMMAND [ARGUMENT...]
 */
static char **skip_script(char **command)
{
    enum { NAME = 3, FILE_OF_JOB = 4 };

    for (size_t i = 0; i <= FILE_OF_JOB; i++) {
        if (!command[i])
            return command;
    }
    return text_equal(command[NAME], "dynamo-cuda-checkpoint") ? command + FILE_OF_JOB + 1
                                                               : command;
}

int launch_job(char **arguments)
{
    struct settings settings;
    char **command = arguments;
    sigset_t before;

    if (text_equal(*command, "--launch-job")) {
        command++;
        if (text_equal(*command, "--job-file") && command[1])
            command += 2;
        command = skip_script(command);
    }
    if (command == arguments || !*command) {
        log_info("this program of Stasis only starts a command whose GPU memory can be saved: "
                 "cuda-checkpoint --launch-job [--job-file FILE] COMMAND [ARGUMENT...]");
        return STATUS_USAGE;
    }
    settings_read(false, &settings);
    /* Blocks nothing. cold_start() sets a signal mask, so it gets the current one. */
    (void)sigprocmask(SIG_BLOCK, NULL, &before);
    gpu_library_preload(&settings);
    return cold_start(&settings, command, &before);
}
