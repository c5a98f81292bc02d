/* SPDX-License-Identifier: Apache-2.0 */
/* The open files of a process (proc_pid_fd(5), proc_pid_fdinfo(5)). The files themselves are not
 * opened, because that can have side effects on devices, pipes and terminals. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"

enum descriptor_kind {
    DESCRIPTOR_FILE,
    DESCRIPTOR_DIRECTORY,
    DESCRIPTOR_PIPE, /* unnamed */
    DESCRIPTOR_FIFO, /* named */
    DESCRIPTOR_SOCKET,
    DESCRIPTOR_TERMINAL, /* a character device that is a tty, pty master or pty slave */
    DESCRIPTOR_CHARACTER_DEVICE,
    DESCRIPTOR_BLOCK_DEVICE,
    DESCRIPTOR_MEMFD,
    DESCRIPTOR_NAMESPACE,
    DESCRIPTOR_EVENTFD,
    DESCRIPTOR_EPOLL,
    DESCRIPTOR_TIMERFD,
    DESCRIPTOR_SIGNALFD,
    DESCRIPTOR_INOTIFY,
    DESCRIPTOR_FANOTIFY,
    DESCRIPTOR_PIDFD,
    DESCRIPTOR_IO_URING,
    DESCRIPTOR_USERFAULTFD,
    DESCRIPTOR_PERF_EVENT,
    DESCRIPTOR_BPF,
    DESCRIPTOR_KVM,
    DESCRIPTOR_DMABUF,
    DESCRIPTOR_OUTPUT, /* only after outputs_mark() */
    DESCRIPTOR_OTHER,  /* see `target` for the kernel's name */
};

struct descriptor {
    int fd;
    enum descriptor_kind kind;
    char *target;   /* target of the link in /proc/PID/fd; owned */
    bool deleted;   /* the name by which the file was opened no longer exists */
    unsigned links; /* number of names that the file has now */
    unsigned flags; /* O_... of open(2), including O_CLOEXEC */
    uint64_t position;
    int mount;             /* mount id; -1: unknown. Memfds and pipes are on internal mounts */
    dev_t device;          /* of the file system */
    uint64_t inode;        /* also identifies a socket or a pipe */
    dev_t device_number;   /* of a device */
    uint64_t size;         /* of a regular file */
    uint64_t stored_bytes; /* of a regular file: disk space that it occupies */
    char protocol[24];     /* of a socket: "UNIX-STREAM", "TCPv6", "NETLINK", ...; "": unknown */
    pid_t other;           /* of a pidfd: its process, or -1 if that has ended; else 0 */
    bool locked;           /* the process has a file lock on it */
    bool write_lease;      /* anyone who opens the file causes a signal (F_SETLEASE, fcntl(2)) */
};

struct descriptor_table {
    struct descriptor *descriptors; /* ascending */
    size_t count;
    bool truncated; /* the process has more than DESCRIPTOR_TABLE_MAX descriptors */
};

#define DESCRIPTOR_TABLE_INIT ((struct descriptor_table){0})

/* The maximum number of descriptors that are read from a process. */
#define DESCRIPTOR_TABLE_MAX ((size_t)1 << 20)

/* Both read the table, which the caller releases with descriptor_table_done(). `directory` is a
 * descriptor of /proc/PID. "process-gone", "process-unreadable". */

int descriptor_table_read(pid_t pid, struct descriptor_table *ret, struct error *error);
int descriptor_table_read_at(int directory, struct descriptor_table *ret, struct error *error);
void descriptor_table_done(struct descriptor_table *table);

/* Returns the name of the driver of a character device ("nvidia-uvm", "gdrdrv"), from
 * /proc/devices, or NULL when unknown. The caller frees it. */
char *device_driver_name(unsigned major);

/* The parsers, for tests. They modify `text`. */
void descriptor_parse_target(const char *target, struct descriptor *descriptor);
int descriptor_parse_info(char *text, struct descriptor *descriptor);
char *device_parse_driver_name(char *text, unsigned major);
