/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Part of every program of a build with sanitizers. Stasis survives the crash of a child, and so do
 * many tests; the child's stderr may go nowhere. So each report also leaves a line in the file that
 * SANITIZER_REPORTS names, and tools/test fails if there is one.
 */
#include <errno.h>
#include <fcntl.h>
#include <sanitizer/common_interface_defs.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

void __sanitizer_report_error_summary(const char *summary)
{
    const char *path = getenv("SANITIZER_REPORTS");
    int fd = path ? open(path, O_WRONLY | O_APPEND | O_CLOEXEC) : -1;

    (void)dprintf(STDERR_FILENO, "%s\n", summary);
    if (fd < 0)
        return;
    (void)dprintf(fd, "%s: %s\n", program_invocation_name, summary);
    close(fd);
}
