/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/ipc-document.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"

int ipc_document_listen(const char *directory, const char *name)
{
    CLEANUP(close_fd) int folder = open(directory, O_PATH | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(close_fd) int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    struct sockaddr_un address = {.sun_family = AF_UNIX};

    /* The path of the directory may be too long for an address. */
    (void)snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d/%s", folder, name);
    (void)unlinkat(folder, name, 0);
    if (fd < 0 || bind(fd, (const struct sockaddr *)&address, sizeof address) < 0 ||
        fchmodat(folder, name, 0600, 0) < 0 || listen(fd, SOMAXCONN) < 0)
        return -errno;
    return steal_fd(&fd);
}

int ipc_document_connect(int socket_file)
{
    CLEANUP(close_fd) int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    struct sockaddr_un address = {.sun_family = AF_UNIX};

    (void)snprintf(address.sun_path, sizeof address.sun_path, "/proc/self/fd/%d", socket_file);
    if (fd < 0 || connect(fd, (const struct sockaddr *)&address, sizeof address) < 0)
        return -errno;
    return steal_fd(&fd);
}

void ipc_document_send(int connection, const json_t *document)
{
    CLEANUP(close_fd) int file = memfd_create("document", MFD_CLOEXEC);
    CLEANUP(free_ptr) char *text = json_dumps(document, JSON_COMPACT | JSON_ENCODE_ANY);

    if (text && file_write_all(file, text, strlen(text)) == 0)
        (void)ipc_send_at_once(connection, "", 1, &file, 1);
}

int ipc_document_receive(int connection, int timeout_msec, size_t maximum, json_t **ret_document)
{
    CLEANUP(free_ptr) char *link = NULL, *text = NULL;
    CLEANUP(close_fd) int file = -1;
    size_t length = 0;
    json_t *document;
    char byte;
    ssize_t n = ipc_receive(connection, &byte, sizeof byte, &file, 1, timeout_msec);
    int r;

    if (n < 0 || file < 0)
        return n == -EAGAIN ? -ETIMEDOUT : -EPROTO;
    link = text_format("/proc/self/fd/%d", file);
    r = file_read(AT_FDCWD, link, maximum, &text, &length);
    if (r < 0)
        return r;
    document = json_loadb(text, length, JSON_DECODE_ANY, NULL);
    if (!document)
        return -EPROTO;
    *ret_document = document;
    return 0;
}
