/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/syscalls.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/mount.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/confine/peers.h"
#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/quirks/freebind.h"
#include "host/criu/inside/quirks/mptcp.h"
#include "host/criu/inside/quirks/tcp-repair.h"
#include "host/criu/launch.h"

static bool is_in_container;
static bool needs_proc_sys; /* CRIU writes limits of System V IPC there */

/* Whether CRIU makes an IPC namespace, whose limits it writes to /proc/sys. */
static bool makes_ipc_namespace(void)
{
    int fd = raw_open(CRIU_IMAGES_FD, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0);
    DIR *images = fd < 0 ? NULL : fdopendir(fd);
    const struct dirent *entry;
    bool found = false;

    while (images && !found && (entry = readdir(images)))
        found = strncmp(entry->d_name, "ipcns-", strlen("ipcns-")) == 0;
    if (images)
        (void)closedir(images);
    return found;
}

void syscalls_begin(void)
{
    is_in_container = true;
    needs_proc_sys = makes_ipc_namespace();
}

/* System calls without the C library, whose syscall() this file replaces. Returns the result of the
 * kernel: a negative errno on failure. */
static long raw_syscall(long number, const long a[6])
{
    register long r10 __asm__("r10") = a[3];
    register long r8 __asm__("r8") = a[4];
    register long r9 __asm__("r9") = a[5];
    long result;

    __asm__ volatile("syscall"
                     : "=a"(result)
                     : "a"(number), "D"(a[0]), "S"(a[1]), "d"(a[2]), "r"(r10), "r"(r8), "r"(r9)
                     : "rcx", "r11", "memory");
    return result;
}

static rlim_t parse_limit(char **cursor)
{
    char *word = *cursor + strspn(*cursor, " ");

    *cursor = word + strcspn(word, " ");
    return strncmp(word, "unlimited", strlen("unlimited")) == 0 ? RLIM_INFINITY
                                                                : strtoull(word, NULL, 10);
}

/*
 * The limits of a process of another user. prlimit(2) needs CAP_SYS_RESOURCE for them; to read
 * /proc/<pid>/limits the right to trace the process is enough. That file has a line of headings,
 * then one line for each limit, in the order of their numbers; names are 25 characters wide.
 */
static long read_limit(long pid, long resource, struct rlimit *ret)
{
    enum { NAME_WIDTH = 25 };
    char path[64], text[8192], *line = text;
    ssize_t length;
    int fd;

    (void)snprintf(path, sizeof path, "/proc/%ld/limits", pid);
    fd = open64(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0)
        return -EPERM;
    length = read(fd, text, sizeof text - 1);
    (void)close(fd);
    if (length <= 0)
        return -EPERM;
    text[length] = 0;
    for (long i = 0; line && i <= resource; i++) {
        line = strchr(line, '\n');
        line = line ? line + 1 : NULL;
    }
    if (!line || strlen(line) <= NAME_WIDTH)
        return -EPERM;
    line += NAME_WIDTH;
    ret->rlim_cur = parse_limit(&line);
    ret->rlim_max = parse_limit(&line);
    return 0;
}

/*
 * CRIU mounts a detached /proc for the new pid namespace. The kernel refuses that to the root of a
 * user namespace whose own /proc is masked. The /proc that is mounted by then belongs to the same
 * pid namespace, so it takes the place of the detached one: from fsopen() to fsmount() the calls
 * work on a descriptor of it.
 */
static long replace_detached_proc(long number, const long a[6], long result)
{
    static int proc = -1;

    if (number == SYS_fsopen && result == -EPERM && strcmp((const char *)a[0], "proc") == 0)
        return proc = raw_open(AT_FDCWD, "/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0);
    if (proc < 0 || a[0] != proc)
        return result;
    if (number == SYS_fsconfig)
        return 0;
    if (number == SYS_fsmount)
        return fcntl(proc, F_DUPFD_CLOEXEC, 0);
    return result;
}

/* Restored processes have CRIU's /proc open until they are complete. Unless CRIU needs /proc/sys,
 * it is mounted with nothing but processes in it. Other file systems refuse the option, which does
 * no harm. */
static void show_processes_only(int context)
{
    const long option[6] = {context, FSCONFIG_SET_STRING, (long)"subset", (long)"pid"};

    if (!needs_proc_sys)
        (void)raw_syscall(SYS_fsconfig, option);
}

EXPORTED long syscall(long number, ...)
{
    long arguments[6], result;
    va_list list;

    va_start(list, number);
    for (int i = 0; i < 6; i++)
        arguments[i] = va_arg(list, long);
    va_end(list);
    if (number == SYS_fsconfig && is_in_container && arguments[1] == FSCONFIG_CMD_CREATE)
        show_processes_only((int)arguments[0]);
    if (number == SYS_futex)
        arguments[3] = (long)peers_before_wait((int)arguments[1], (const void *)arguments[3]);
    result = raw_syscall(number, arguments);
    if (result == -EPERM && number == SYS_prlimit64 && !arguments[2] && arguments[3])
        result = read_limit(arguments[0], arguments[1], (struct rlimit *)arguments[3]);
    if (number == SYS_fsopen || number == SYS_fsconfig || number == SYS_fsmount)
        result = replace_detached_proc(number, arguments, result);
    /* Only -4095 to -1 are errors. Other negative numbers are valid results. */
    if (result >= 0 || result < -4095)
        return result;
    errno = (int)-result;
    return -1;
}

/* From Linux 6.16 on, only the families of sockets that can pass credentials have the options for
 * that. CRIU 4.1 reads them of each socket, and sets them only if they were on. */
static bool lacks_credentials_option(int level, int option, int number)
{
    return number == EOPNOTSUPP && level == SOL_SOCKET &&
           (option == SO_PASSCRED || option == SO_PASSSEC);
}

EXPORTED int getsockopt(int fd, int level, int option, void *value, socklen_t *length)
{
    int r = mptcp_get_option(fd, level, option, value, length);

    if (r < 0 && lacks_credentials_option(level, option, errno)) {
        memset(value, 0, *length);
        return 0;
    }
    if (r < 0 || !freebind_is_option(level, option))
        return r;
    r = freebind_save(fd, value);
    if (r < 0)
        errno = -r;
    return r < 0 ? -1 : 0;
}

static int set_socket_option(int fd, int level, int option, const void *value, socklen_t length)
{
    int r = (int)syscall(SYS_setsockopt, fd, level, option, value, length);

    if (r == 0 || errno != EPERM || level != SOL_SOCKET ||
        (option != SO_SNDBUFFORCE && option != SO_RCVBUFFORCE))
        return r;
    /* Only root of the whole machine may give a socket larger buffers than the maximum. Root of a
     * user namespace gets the largest that it may have. */
    option = option == SO_SNDBUFFORCE ? SO_SNDBUF : SO_RCVBUF;
    return (int)syscall(SYS_setsockopt, fd, level, option, value, length);
}

EXPORTED int setsockopt(int fd, int level, int option, const void *value, socklen_t length)
{
    int r;

    if (level == IPPROTO_TCP && option == TCP_REPAIR)
        return tcp_repair_set_mode(fd, *(const int *)value);
    if (level == IPPROTO_TCP && option == TCP_REPAIR_QUEUE)
        return tcp_repair_select_queue(fd, *(const int *)value);
    if (level == IPPROTO_TCP && option == TCP_REPAIR_WINDOW)
        return tcp_repair_set_window(fd, value, length);
    r = set_socket_option(fd, level, option, value, length);
    if (r == 0 && level == SOL_SOCKET && option == SO_RCVBUFFORCE)
        tcp_repair_finish_window(fd);
    return r;
}
