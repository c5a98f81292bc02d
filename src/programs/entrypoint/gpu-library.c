/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/entrypoint/gpu-library.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"

#define LOADER "/lib64/ld-linux-x86-64.so.2"
#define INJECTED_LIBRARY ENTRYPOINT_DIRECTORY "/" PART_GPU_LIBRARY

enum { LIBRARY_MAXIMUM = 64 << 20 };

static bool is_wanted(const struct settings *settings)
{
    if (strcasecmp(settings->gpu_memory, "auto") == 0)
        return settings->source || access("/dev/nvidiactl", F_OK) == 0;
    return strcasecmp(settings->gpu_memory, "direct") == 0;
}

/* Returns the path at which the workload is to map the library. One that an init container has
 * brought is copied to the control directory. Each target has that directory, and a restore creates
 * a missing file there if it belongs to the user of the workload. */
static char *provide_library(const struct settings *settings)
{
    CLEANUP(free_ptr) char *data = NULL;
    size_t length;
    char *path;
    int r;

    if (!settings->control || !(settings->source || access(INJECTED_LIBRARY, F_OK) == 0))
        return text_format("%s/libexec/" PART_GPU_LIBRARY, settings->bundle);
    path = text_format("%s/" PART_GPU_LIBRARY, settings->control);
    r = file_read(AT_FDCWD, INJECTED_LIBRARY, LIBRARY_MAXIMUM, &data, &length);
    if (r == 0)
        r = file_write_atomic(AT_FDCWD, path, data, length);
    if (r == 0 && chmod(path, 0755) < 0) /* the workload may change its user */
        r = -errno;
    if (r < 0)
        log_warning("can't create %s: %s", path, strerror(-r));
    return path;
}

/* Loads the library with the dynamic loader of the image, which then tries to run it as a program.
 */
static int try_library(void *library)
{
    char *const arguments[] = {(char *)LOADER, library, NULL};
    int nowhere = open("/dev/null", O_RDWR | O_CLOEXEC);

    if (nowhere >= 0) {
        (void)dup2(nowhere, STDOUT_FILENO);
        (void)dup2(nowhere, STDERR_FILENO);
    }
    (void)execv(LOADER, arguments);
    return errno;
}

void gpu_library_preload(const struct settings *settings)
{
    const char *others = getenv("LD_PRELOAD");
    CLEANUP(free_ptr) char *library = NULL, *all = NULL;

    if (!is_wanted(settings) || (others && strstr(others, PART_GPU_LIBRARY)))
        return;
    library = provide_library(settings);
    if (access(library, R_OK) < 0) {
        log_info("device memory will be saved by the driver: there is no %s", library);
        return;
    }
    /* With an older or another C library, each program with this LD_PRELOAD would fail to start. So
     * try it first, in a child. */
    if (child_run(CHILD_DIES_WITH_PARENT, try_library, library) < 0) {
        log_info("device memory will be saved by the driver: the C library of this image does not "
                 "take %s",
                 library);
        return;
    }
    all = others && *others ? text_format("%s:%s", library, others) : text_copy(library);
    (void)setenv("LD_PRELOAD", all, 1);
    log_info("device memory can be saved by descriptor: %s is preloaded", library);
}
