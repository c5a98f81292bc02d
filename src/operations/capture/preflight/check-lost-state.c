/* SPDX-License-Identifier: Apache-2.0 */
/* Checks for state that CRIU saves without an error, but restores differently. */
#include <fcntl.h>
#include <inttypes.h>
#include <linux/kcmp.h>
#include <linux/sockios.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/parse.h"
#include "base/proc/thread-id.h"
#include "host/state/attributes.h"
#include "host/state/file-identity.h"
#include "host/state/xattrs.h"
#include "operations/capture/preflight/inspection.h"

/* ---- resources that processes share; kcmp(2) gives an order by which to sort them ---- */

static int compare_kernel_objects(const void *a, const void *b, int type)
{
    pid_t left = *(const pid_t *)a, right = *(const pid_t *)b;
    long order = left == right ? 0 : syscall(SYS_kcmp, left, right, type, 0, 0);

    if (order == 0 && left != right)
        return (left > right) - (left < right);
    return order == 1 ? -1 : 1;
}

static int compare_memory(const void *a, const void *b)
{
    return compare_kernel_objects(a, b, KCMP_VM);
}

static int compare_directory(const void *a, const void *b)
{
    return compare_kernel_objects(a, b, KCMP_FS);
}

/* A parent in vfork(2) shares its memory with the child; check_processes() reports that. */
static bool waits_in_vfork(const struct inspection *inspection, pid_t pid, pid_t child)
{
    const struct process *parent = process_tree_find(&inspection->tree, pid);
    const struct process *other = process_tree_find(&inspection->tree, child);

    return parent->state == 'D' && other->ppid == pid;
}

/* Sorts the processes by the kernel object that kcmp(2) compares. */
static void check_sharing(struct inspection *inspection, int type, const char *code,
                          const char *what)
{
    CLEANUP(free_ptr) pid_t *pids = allocate(inspection->count * sizeof *pids);

    for (size_t i = 0; i < inspection->count; i++)
        pids[i] = inspection->processes[i].process->pid;
    qsort(pids, inspection->count, sizeof *pids,
          type == KCMP_VM ? compare_memory : compare_directory);
    /* Processes that share the object are neighbours now, which takes far fewer system calls than
     * comparing all pairs. */
    for (size_t i = 1; i < inspection->count; i++) {
        if (waits_in_vfork(inspection, pids[i], pids[i - 1]) ||
            waits_in_vfork(inspection, pids[i - 1], pids[i]))
            continue;
        if (syscall(SYS_kcmp, pids[i - 1], pids[i], type, 0, 0) == 0)
            finding_add(inspection, code, PREFLIGHT_REFUSE,
                        process_tree_find(&inspection->tree, pids[i]), NULL,
                        "it shares %s with process %d", what, (int)pids[i - 1]);
    }
}

/* ---- state that fdinfo shows ---- */

static void check_eventfd(struct inspection *inspection, const struct inspected *inspected, int fd)
{
    if (inspected_fdinfo(inspected, fd, "eventfd-semaphore") == 1)
        finding_add(inspection, "eventfd-semaphore", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "descriptor %d is an eventfd in semaphore mode", fd);
}

/* ---- state that only a copy of the descriptor shows; nothing is read from it ---- */

/* No file lists the watches of F_NOTIFY, but it makes the process the owner of the directory. */
static void check_directory_watch(struct inspection *inspection, const struct inspected *inspected,
                                  int fd)
{
    CLEANUP(close_fd) int copy = process_copy_descriptor(inspected->process->pid, fd);
    struct f_owner_ex owner = {0};

    if (copy >= 0 && fcntl(copy, F_GETOWN_EX, &owner) == 0 && owner.pid != 0)
        finding_add(inspection, "dnotify-lost", PREFLIGHT_WARN, inspected->process, NULL,
                    "descriptor %d watches or has watched a directory with F_NOTIFY, which a copy "
                    "will not do",
                    fd);
}

/* Opens the directory once more, so that the position of the process stays as it is. */
static bool has_more_entries(const struct inspected *inspected, const struct descriptor *descriptor)
{
    CLEANUP(free_ptr) char *link = text_format("fd/%d", descriptor->fd);
    CLEANUP(close_fd)
    int fd = openat(inspected->directory, link, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    char entries[1024];

    return fd >= 0 && lseek(fd, (off_t)descriptor->position, SEEK_SET) >= 0 &&
           syscall(SYS_getdents64, fd, entries, sizeof entries) > 0;
}

/* Positions in a directory depend on the order in which its entries were created. */
static void check_directory_position(struct inspection *inspection,
                                     const struct inspected *inspected,
                                     const struct descriptor *descriptor)
{
    const struct mount_table *mounts = inspection_mounts(inspection, inspected);
    const struct mount *mount = mounts ? mount_table_find(mounts, descriptor->mount) : NULL;
    bool saved =
        mount && (inspection->request->contained
                      ? text_equal(mount->type, "tmpfs") || text_equal(mount->type, "overlay")
                      : inspection->request->private_shm && text_equal(mount->point, "/dev/shm"));

    if (saved && descriptor->position > 0 && has_more_entries(inspected, descriptor))
        finding_add(inspection, "directory-position", PREFLIGHT_WARN, inspected->process, NULL,
                    "descriptor %d is in the middle of %s, where a copy may see other entries",
                    descriptor->fd, descriptor->target);
}

/* CRIU creates files without a name again, from their contents, mode and owner. */
static void check_unnamed_file(struct inspection *inspection, const struct inspected *inspected,
                               const struct descriptor *descriptor)
{
    if (descriptor->links == 0 && xattrs_of_descriptor_exist(inspected->directory, descriptor->fd))
        finding_add(inspection, "xattrs-lost", PREFLIGHT_WARN, inspected->process, NULL,
                    "descriptor %d is a file without a name, whose extended attributes a copy "
                    "will not have",
                    descriptor->fd);
}

/* CRIU connects unix sockets again before the processes have their users. That matters to a server
 * whose client is another user. Connections to the same user are in almost every event loop. */
static void check_peer_user(struct inspection *inspection, const struct process *process, int fd,
                            int copy)
{
    struct ucred peer = {0};
    socklen_t length = sizeof peer;

    if (copy < 0 || getsockopt(copy, SOL_SOCKET, SO_PEERCRED, &peer, &length) < 0 ||
        peer.pid == 0 || peer.uid == 0)
        return;
    if (peer.uid != process->uid)
        finding_add(inspection, "unix-peer-user", PREFLIGHT_WARN, process, NULL,
                    "descriptor %d is connected to another user, whom a copy may see as root", fd);
    else
        finding_add(inspection, "unix-peer-user", PREFLIGHT_NOTE, process, NULL,
                    "a unix socket is connected to the same user, whom a copy may see as root");
}

/* Returns whether messages with the ids of their sender wait in a unix socket. */
static bool has_credentials_waiting(int copy)
{
    int on = 0, waiting = 0;
    socklen_t length = sizeof on;

    return copy >= 0 && getsockopt(copy, SOL_SOCKET, SO_PASSCRED, &on, &length) == 0 && on &&
           ioctl(copy, SIOCINQ, &waiting) == 0 && waiting > 0;
}

static void check_waiting_clients(struct inspection *inspection, const struct inspected *inspected,
                                  int fd, const struct socket_entry *listener)
{
    for (size_t i = 0; i < listener->pending_count; i++) {
        const struct socket_entry *client =
            socket_table_find(&inspection->sockets, listener->pending[i]);

        if (client && client->send_queue > 0) {
            finding_add(inspection, "unix-backlog-data", PREFLIGHT_REFUSE, inspected->process, NULL,
                        "descriptor %d listens on %s, where a client waits that has sent "
                        "data already",
                        fd, listener->name ? listener->name : "(no name)");
            return;
        }
    }
}

static void check_unix(struct inspection *inspection, const struct inspected *inspected,
                       const struct descriptor *descriptor)
{
    const struct socket_entry *entry = socket_table_find(&inspection->sockets, descriptor->inode);
    CLEANUP(close_fd) int copy = -1;

    if (!entry || entry->family != AF_UNIX)
        return;
    if (entry->state == SOCKET_LISTENING) {
        check_waiting_clients(inspection, inspected, descriptor->fd, entry);
        return;
    }
    copy = process_copy_descriptor(inspected->process->pid, descriptor->fd);
    if (has_credentials_waiting(copy))
        finding_add(inspection, "unix-credentials", PREFLIGHT_REFUSE, inspected->process, NULL,
                    "descriptor %d is a unix socket in which messages wait together with the ids "
                    "of their sender",
                    descriptor->fd);
    else
        check_peer_user(inspection, inspected->process, descriptor->fd, copy);
}

static void check_descriptor(struct inspection *inspection, const struct inspected *inspected,
                             const struct descriptor *descriptor)
{
    switch (descriptor->kind) {
    case DESCRIPTOR_PIPE:
        if (descriptor->flags & O_DIRECT)
            finding_add(inspection, "pipe-packets", PREFLIGHT_REFUSE, inspected->process, NULL,
                        "descriptor %d is a pipe in packet mode", descriptor->fd);
        break;
    case DESCRIPTOR_FILE:
    case DESCRIPTOR_MEMFD:
        check_unnamed_file(inspection, inspected, descriptor);
        break;
    case DESCRIPTOR_DIRECTORY:
        check_unnamed_file(inspection, inspected, descriptor);
        check_directory_watch(inspection, inspected, descriptor->fd);
        check_directory_position(inspection, inspected, descriptor);
        break;
    case DESCRIPTOR_EVENTFD:
        check_eventfd(inspection, inspected, descriptor->fd);
        break;
    case DESCRIPTOR_SOCKET:
        check_unix(inspection, inspected, descriptor);
        break;
    default:
        break;
    }
}

/* ---- locks that no descriptor shows ---- */

static bool has_locked_descriptor(const struct inspection *inspection, uint64_t inode)
{
    FOR_EACH_PROCESS (inspected, inspection) {
        FOR_EACH_DESCRIPTOR (descriptor, inspected) {
            if (descriptor->locked && descriptor->inode == inode)
                return true;
        }
    }
    return false;
}

/* A JVM locks its statistics like this, and only protects them from other JVMs with its id. */
static void check_lock_of_mapping(struct inspection *inspection, dev_t device, uint64_t inode)
{
    FOR_EACH_PROCESS (inspected, inspection) {
        for (size_t j = 0; j < inspected->mappings.count; j++) {
            const struct mapping *mapping = &inspected->mappings.mappings[j];

            if (mapping->inode != inode || mapping->device != device)
                continue;
            if (!file_is_jvm_statistics(mapping->name) && !has_locked_descriptor(inspection, inode))
                finding_add(inspection, "lock-lost", PREFLIGHT_WARN, inspected->process, NULL,
                            "it has mapped %s, whose lock a copy will not have", mapping->name);
            return;
        }
    }
}

/* Locks of flock(2) and F_OFD_SETLK last as long as the open file, and a mapping keeps that open.
 * proc_locks(5) names the process that has taken the first kind, and -1 for the second. */
static void check_locks_of_mappings(struct inspection *inspection)
{
    CLEANUP(free_ptr) char *text = NULL;
    char *cursor, *line;

    if (file_read(AT_FDCWD, "/proc/locks", 16 << 20, &text, NULL) < 0)
        return;
    for (cursor = text; (line = parse_line(&cursor));) {
        unsigned major, minor;
        uint64_t inode;
        int pid;

        if ((!strstr(line, ": FLOCK ") && !strstr(line, ": OFDLCK ")) ||
            /* NOLINTNEXTLINE(cert-err34-c): the kernel writes these numbers */
            sscanf(line, "%*s %*s %*s %*s %d %x:%x:%" SCNu64, &pid, &major, &minor, &inode) != 4)
            continue;
        if (pid <= 0 || process_tree_find(&inspection->tree, pid) || kill(pid, 0) < 0)
            check_lock_of_mapping(inspection, makedev(major, minor), inode);
    }
}

/* ---- timers (proc_pid_timers(5)) ---- */

/* The kernel does not show which thread has created a timer for its own processor time. A restore
 * takes the thread that gets the signal (host/criu/images/timers.c). That fails if the whole
 * process gets it, or the C library's helper for SIGEV_THREAD, which has the first real-time
 * signal. */
static void check_thread_timers(struct inspection *inspection, const struct inspected *inspected)
{
    enum { OWN_THREAD_CLOCK = -2, HELPER_SIGNAL = 32 };
    CLEANUP(free_ptr) char *text = NULL;
    bool for_helper = false, for_thread = false;
    const char *value;
    char *cursor, *line;
    int clock;

    if (inspected->process->threads < 2 ||
        file_read(inspected->directory, "timers", 16 << 20, &text, NULL) < 0)
        return;
    for (cursor = text; (line = parse_line(&cursor));) {
        if ((value = parse_value(line, "signal")))
            for_helper = parse_leading_number(value) == HELPER_SIGNAL;
        if ((value = parse_value(line, "notify")))
            for_thread = strstr(value, "/tid.") != NULL;
        value = parse_value(line, "ClockID");
        if (value && text_to_int(value, &clock) == 0 && clock == OWN_THREAD_CLOCK &&
            (for_helper || !for_thread)) {
            finding_add(inspection, "timer-thread-lost", PREFLIGHT_WARN, inspected->process, NULL,
                        "a timer measures the processor time of a thread, and may measure another "
                        "thread in a copy");
            return;
        }
    }
}

/* Restored processes inherit the execution domain of CRIU, so all must have the same. */
static void check_personality(struct inspection *inspection)
{
    const struct preflight_request *request = inspection->request;
    /* The root process that `run` adds has the default domain and is skipped. */
    size_t first = request->entered && request->main && request->main != request->root &&
                   inspection->count > 1;
    CLEANUP(free_ptr) pid_t *pids = allocate((inspection->count + 1) * sizeof *pids);
    bool any = false;

    for (size_t i = first; i < inspection->count; i++) {
        pids[i - first] = inspection->processes[i].process->pid;
        any |= attributes_has_personality(pids[i - first]);
    }
    if (any && attributes_personality(pids, inspection->count - first) == 0)
        finding_add(inspection, "personality", PREFLIGHT_REFUSE, NULL, NULL,
                    "the processes have different execution domains (personality), or one that "
                    "changes how memory is mapped");
}

void check_lost_state(struct inspection *inspection)
{
    FOR_EACH_PROCESS (inspected, inspection) {
        FOR_EACH_DESCRIPTOR (descriptor, inspected)
            check_descriptor(inspection, inspected, descriptor);
        check_thread_timers(inspection, inspected);
    }
    check_locks_of_mappings(inspection);
    check_personality(inspection);
    check_sharing(inspection, KCMP_VM, "shared-memory-space", "its whole memory");
    check_sharing(inspection, KCMP_FS, "shared-directory",
                  "its current directory, root directory and file mode mask");
}
