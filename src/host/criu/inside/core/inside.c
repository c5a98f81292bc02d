/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Preloaded into every CRIU. When CRIU has to work in the mount namespace of a container, it is
 * loaded on the host, with the host's libraries and configuration, and enters the container when it
 * asks for its first request. So CRIU never reads or runs anything of the container
 * (/etc/ld.so.preload, /etc/criu/default.conf, iptables), and nothing has to be mounted there.
 *
 * This file takes CRIU into the container. The others replace functions of the C library that CRIU
 * calls, where CRIU would fail there, trust data of the container, or lose state:
 *
 *   core/     these functions, and what all parts share
 *   memory/   memory and devices that Stasis saves itself, or that CRIU can't map
 *   confine/  keeps hostile snapshots and neighbours from using CRIU's rights
 *   guard/    lets processes survive a CRIU that is killed
 *   quirks/   gaps of CRIU; each part names the last version that was seen to need it
 */

/* With it the C library's headers define recv() themselves, inline. */
#undef _FORTIFY_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <linux/keyctl.h>
#include <linux/mount.h>
#include <sched.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/confine/deferred-state.h"
#include "host/criu/inside/confine/names.h"
#include "host/criu/inside/confine/own-proc.h"
#include "host/criu/inside/confine/rights.h"
#include "host/criu/inside/core/bulk.h"
#include "host/criu/inside/core/descriptors.h"
#include "host/criu/inside/core/hooks.h"
#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/core/kernel-cache.h"
#include "host/criu/inside/core/labels.h"
#include "host/criu/inside/core/losses.h"
#include "host/criu/inside/core/plugins.h"
#include "host/criu/inside/core/syscalls.h"
#include "host/criu/inside/guard/undo-log.h"
#include "host/criu/inside/memory/amx.h"
#include "host/criu/inside/memory/fork-pool.h"
#include "host/criu/inside/memory/forked-devices.h"
#include "host/criu/inside/memory/pagemap.h"
#include "host/criu/inside/quirks/confinement.h"
#include "host/criu/inside/quirks/fifos.h"
#include "host/criu/inside/quirks/freebind.h"
#include "host/criu/inside/quirks/protection.h"
#include "host/criu/inside/quirks/subreapers.h"
#include "host/criu/inside/quirks/tcp-repair.h"
#include "host/criu/launch.h"

static bool contained; /* CRIU works in a container, or with the rights of a user */

/* Loads CRIU's plugins while their directory on the host is in sight. CRIU lists that directory
 * again in the container, so it gets a descriptor of it. */
static void keep_plugins(void)
{
    struct mount_attr read_only = {.attr_set = MOUNT_ATTR_RDONLY};
    const char *path = getenv("CRIU_LIBS_DIR");
    char shown[64];
    int directory;

    if (!path || strncmp(path, "/proc/", strlen("/proc/")) == 0)
        return;
    plugins_load(path);
    /* The descriptor is that of a read-only copy of the mount, which is attached nowhere: ".."
     * leads to the directory itself, and not to the host. */
    directory = fd_move_up(
        (int)syscall(SYS_open_tree, AT_FDCWD, path, OPEN_TREE_CLONE | OPEN_TREE_CLOEXEC));
    if (directory < 0 ||
        syscall(SYS_mount_setattr, directory, "", AT_EMPTY_PATH, &read_only, sizeof read_only) < 0)
        _exit(INSIDE_FAILED);
    (void)snprintf(shown, sizeof shown, "/proc/self/fd/%d", directory);
    (void)setenv("CRIU_LIBS_DIR", shown, 1);
}

/* Drops what restored processes would inherit from CRIU, because CRIU does not set it in them. */
static void drop_inherited_credentials(void)
{
    /* Restored processes would keep the session keyring in which the restore was started
     * (session-keyring(7)). Where keyctl(2) is not allowed, they can't reach it either. */
    if (syscall(SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, NULL) < 0 && errno != ENOSYS &&
        errno != EPERM)
        _exit(INSIDE_FAILED);
    /* They would also keep CRIU's groups where the saved process had none. */
    if (setgroups(0, NULL) < 0 && errno != EPERM)
        _exit(INSIDE_FAILED);
}

/* Enters the mount namespace of the container, if there is one. A restore with the rights of a user
 * of the machine stays where it is, but follows the same rules. */
static void enter_mount_namespace(void)
{
    int fd = fd_from_environment(INSIDE_MOUNTS_VARIABLE);
    bool saves = getenv(INSIDE_SAVES_VARIABLE), restores = getenv(INSIDE_RIGHTS_VARIABLE);
    int proc = -1;

    contained = fd >= 0 || restores;
    kernel_cache_begin(contained);
    if (!contained)
        return;
    (void)unsetenv(INSIDE_MOUNTS_VARIABLE);
    /* In the container, the cache and the plugins of the host are out of sight. */
    keep_plugins();
    plugins_end_loading();
    drop_inherited_credentials();
    if (fd < 0) {
        names_begin();
        syscalls_begin();
        return;
    }
    /* Nothing of the container can interfere with a /proc that is made here. A container that
     * restores into itself has prepared its own /proc, and asks for neither kind. */
    if (saves || restores)
        proc = own_proc_make();
    if (setns(fd, CLONE_NEWNS) < 0)
        _exit(INSIDE_FAILED);
    (void)close(fd);
    names_begin();
    syscalls_begin();
    if (restores)
        own_proc_mount(proc);
    else if (saves)
        own_proc_use(proc);
}

static void enter_user_namespace(void)
{
    int fd = fd_from_environment(INSIDE_USERS_VARIABLE);

    if (fd < 0)
        return;
    (void)unsetenv(INSIDE_USERS_VARIABLE);
    if (setns(fd, CLONE_NEWUSER) < 0 || setgroups(0, NULL) < 0 || setresgid(0, 0, 0) < 0 ||
        setresuid(0, 0, 0) < 0)
        _exit(INSIDE_FAILED);
    /* The change of user has made CRIU undumpable, and its /proc/self belong to the host's root. */
    (void)prctl(PR_SET_DUMPABLE, 1);
    (void)close(fd);
}

static void go_inside(void)
{
    static bool gone;

    if (gone)
        return;
    gone = true;
    enter_mount_namespace();
    /* The parts begin between the two namespaces: /proc is the right one by then, and CRIU still
     * has the rights to open their files. Rights are given up last. */
    amx_begin(CRIU_IMAGES_FD);
    deferred_state_begin(CRIU_IMAGES_FD);
    confinement_begin(CRIU_IMAGES_FD);
    freebind_begin(CRIU_IMAGES_FD);
    protection_begin(CRIU_IMAGES_FD);
    fifos_begin(CRIU_IMAGES_FD);
    subreapers_begin(CRIU_IMAGES_FD);
    labels_begin(CRIU_IMAGES_FD);
    bulk_begin(CRIU_IMAGES_FD);
    if (getenv(INSIDE_SAVES_VARIABLE)) {
        pagemap_begin(CRIU_IMAGES_FD);
        losses_begin(CRIU_IMAGES_FD);
    }
    forked_devices_begin();
    if (getenv(INSIDE_UNDO_LOG_VARIABLE)) {
        undo_log_begin(CRIU_UNDO_LOG_FD);
        /* This calls sigaction() of ptrace.c, which adds SA_NOCLDSTOP now that there is a guard. */
        (void)sigaction(SIGCHLD, &(struct sigaction){.sa_handler = SIG_DFL}, NULL);
    }
    enter_user_namespace();
    /* Only root of that namespace can create files in the work directory. */
    fork_pool_begin(CRIU_IMAGES_FD, CRIU_WORK_FD);
    rights_reduce();
    hooks_begin();
}

/* Programs that CRIU starts must not have this library. A program that starts CRIU, such as a
 * shell, keeps the variable for it. */
__attribute__((constructor)) static void unset_preload(void)
{
    if (print_on_level || strstr(program_invocation_short_name, "criu"))
        (void)unsetenv("LD_PRELOAD");
}

EXPORTED ssize_t recv(int fd, void *data, size_t size, int flags)
{
    ssize_t length;

    /* CRIU receives its requests by this function. Before the first one it has read its
     * configuration and done nothing else: the moment to enter the container. */
    if (fd == CRIU_SOCKET_FD && hook_fire(HOOK_START))
        go_inside();
    length = syscall(SYS_recvfrom, fd, data, size, flags, NULL, NULL);
    tcp_repair_finish_queue(fd);
    return length;
}

EXPORTED int execvp(const char *file, char *const arguments[])
{
    /* In a container CRIU runs no programs: they would be the container's, with CRIU's rights. On
     * the host it needs some to find out what the kernel can do. */
    if (!contained)
        return execvpe(file, arguments, environ);
    errno = EACCES;
    return -1;
}

EXPORTED int execlp(const char *file, const char *argument, ...)
{
    char *arguments[64] = {(char *)(uintptr_t)argument};
    size_t count = 0;
    va_list more;

    va_start(more, argument);
    while (arguments[count] && ++count < sizeof arguments / sizeof arguments[0] - 1)
        arguments[count] = va_arg(more, char *);
    va_end(more);
    return execvp(file, arguments);
}
