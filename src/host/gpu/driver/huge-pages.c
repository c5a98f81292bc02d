/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/driver/huge-pages.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"

enum { SETTING_MAXIMUM = 256, CHANGE_MSEC = 10000 };

static int write_setting(const char *path, const char *value)
{
    CLEANUP(close_fd) int fd = open(path, O_WRONLY | O_TRUNC | O_CLOEXEC);

    return fd < 0 ? -1 : file_write_all(fd, value, strlen(value));
}

/* The socket closes when the caller is ready or was killed. */
static int change_setting(int socket, void *context)
{
    const char *path = context;
    char byte;

    leaf_isolate(&socket, "stasis-pages");
    if (write_setting(path, "always") < 0)
        return 0;
    (void)ipc_send(socket, "", 1, NULL, 0);
    while (ipc_receive(socket, &byte, 1, NULL, 0, IPC_WAIT_FOREVER) > 0)
        ;
    (void)write_setting(path, "madvise");
    return 0;
}

struct huge_pages huge_pages_begin(const char *path)
{
    CLEANUP(free_ptr) char *setting = NULL;
    struct huge_pages pages = HUGE_PAGES_INIT;
    char byte;

    if (file_read(AT_FDCWD, path, SETTING_MAXIMUM, &setting, NULL) < 0 ||
        !strstr(setting, "[madvise]") ||
        leaf_start(change_setting, (void *)(uintptr_t)path, LEAF_OUTLIVES_PARENT, &pages.leaf,
                   NULL) < 0)
        return pages;
    pages.path = path;
    /* The setting must have changed before the driver maps its memory. A failure only costs
     * time. */
    (void)ipc_receive(pages.leaf.socket, &byte, 1, NULL, 0, CHANGE_MSEC);
    return pages;
}

void huge_pages_end(struct huge_pages *pages)
{
    if (pages->path && leaf_finish(&pages->leaf) != 0)
        (void)write_setting(pages->path, "madvise");
    pages->path = NULL;
}
