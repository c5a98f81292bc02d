/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The kernel's table of system calls for x86-64. A call without a row takes no path, or is
 * harmless:
 *
 *     sendto, sendmsg, sendmmsg      a unix socket has no contents; the same goes for connect
 *     mq_open, mq_unlink, bpf        their names are not those of stored files
 *     memfd_create, statmount        the same
 *     fsopen, fsconfig, mount_setattr
 *                                    no path leads elsewhere because of them
 *     io_uring_*                     it is turned off where possible, and where it is not, libuv
 *                                    makes a ring for epoll alone (docs/reference/read-files.md)
 */
#include "host/reads/trace-events.h"

#include <sys/syscall.h>

/* The headers of Debian 12 lack these. */
enum {
    FCHMODAT2 = 452,
    SETXATTRAT = 463,
    GETXATTRAT,
    LISTXATTRAT,
    REMOVEXATTRAT,
    OPEN_TREE_ATTR,
    FILE_GETATTR,
    FILE_SETATTR,
};

const struct traced_call traced_calls[TRACED_CALLS] = {
    [SYS_newfstatat] = {TRACE_LOOK, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 4},
    [SYS_statx] = {TRACE_LOOK, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 3},
    [SYS_statfs] = {TRACE_LOOK, TRACE_FOLLOWS, .path = 1},
    [SYS_faccessat] = {TRACE_LOOK, TRACE_FOLLOWS, .directory = 1, .path = 2},
    [SYS_faccessat2] = {TRACE_LOOK, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 4},
    [SYS_readlinkat] = {TRACE_LOOK, TRACE_STOPS, .directory = 1, .path = 2},
    [SYS_getxattr] = {TRACE_LOOK, TRACE_FOLLOWS, .path = 1},
    [SYS_lgetxattr] = {TRACE_LOOK, TRACE_STOPS, .path = 1},
    [GETXATTRAT] = {TRACE_LOOK, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 3},
    [SYS_listxattr] = {TRACE_LOOK, TRACE_FOLLOWS, .path = 1},
    [SYS_llistxattr] = {TRACE_LOOK, TRACE_STOPS, .path = 1},
    [LISTXATTRAT] = {TRACE_LOOK, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 3},
    [FILE_GETATTR] = {TRACE_LOOK, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 5},
    [SYS_inotify_add_watch] = {TRACE_LOOK, TRACE_FOLLOWS, .path = 2},
    [SYS_fanotify_mark] = {TRACE_LOOK, TRACE_FOLLOWS, .directory = 4, .path = 5},
    [SYS_name_to_handle_at] = {TRACE_LOOK, TRACE_LINK_FLAGS, .directory = 1, .path = 2, .flags = 5},

    [SYS_openat] = {TRACE_OPEN, TRACE_OPEN_FLAGS, .directory = 1, .path = 2, .flags = 3},
    [SYS_openat2] = {TRACE_OPEN, TRACE_OPEN_HOW, .directory = 1, .path = 2, .flags = 3},
    [SYS_execve] = {TRACE_EXECUTE, TRACE_FOLLOWS, .path = 1},
    [SYS_execveat] = {TRACE_EXECUTE, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 5},
    [SYS_getdents64] = {TRACE_LIST, .directory = 1},

    [SYS_truncate] = {TRACE_REPLACE, TRACE_FOLLOWS, .path = 1},
    [SYS_mknodat] = {TRACE_REPLACE, TRACE_STOPS, .directory = 1, .path = 2},
    [SYS_symlinkat] = {TRACE_SYMLINK, TRACE_STOPS, .path = 1, .new_directory = 2, .new_path = 3},
    [SYS_mkdirat] = {TRACE_MAKE_FOLDER, TRACE_STOPS, .directory = 1, .path = 2},
    [SYS_linkat] = {TRACE_LINK, TRACE_LINK_FLAGS, .directory = 1, .path = 2, .flags = 5,
                    .new_directory = 3, .new_path = 4},
    [SYS_unlinkat] = {TRACE_REMOVE, TRACE_STOPS, .directory = 1, .path = 2},
    [SYS_renameat] = {TRACE_REMOVE, TRACE_STOPS, .directory = 1, .path = 2, .new_directory = 3,
                      .new_path = 4},
    [SYS_renameat2] = {TRACE_REMOVE, TRACE_STOPS, .directory = 1, .path = 2, .new_directory = 3,
                       .new_path = 4},

    [SYS_fchmod] = {TRACE_CHANGE_STATUS, .directory = 1},
    [SYS_fchmodat] = {TRACE_CHANGE_STATUS, TRACE_FOLLOWS, .directory = 1, .path = 2},
    [FCHMODAT2] = {TRACE_CHANGE_STATUS, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 4},
    [SYS_fchown] = {TRACE_CHANGE_STATUS, .directory = 1},
    [SYS_fchownat] = {TRACE_CHANGE_STATUS, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 5},
    [SYS_utimensat] = {TRACE_CHANGE_STATUS, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 4},
    [SYS_setxattr] = {TRACE_CHANGE_STATUS, TRACE_FOLLOWS, .path = 1},
    [SYS_lsetxattr] = {TRACE_CHANGE_STATUS, TRACE_STOPS, .path = 1},
    [SYS_fsetxattr] = {TRACE_CHANGE_STATUS, .directory = 1},
    [SETXATTRAT] = {TRACE_CHANGE_STATUS, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 3},
    [SYS_removexattr] = {TRACE_CHANGE_STATUS, TRACE_FOLLOWS, .path = 1},
    [SYS_lremovexattr] = {TRACE_CHANGE_STATUS, TRACE_STOPS, .path = 1},
    [SYS_fremovexattr] = {TRACE_CHANGE_STATUS, .directory = 1},
    [REMOVEXATTRAT] = {TRACE_CHANGE_STATUS, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 3},
    [FILE_SETATTR] = {TRACE_CHANGE_STATUS, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 5},

    [SYS_chdir] = {TRACE_CHANGE_DIRECTORY, TRACE_FOLLOWS, .path = 1},
    [SYS_fchdir] = {TRACE_CHANGE_DIRECTORY, .directory = 1},
    [SYS_dup] = {TRACE_DUPLICATE, .directory = 1},
    [SYS_dup3] = {TRACE_DUPLICATE, .directory = 1},
    [SYS_fcntl] = {TRACE_CONTROL, .directory = 1, .flags = 2},
    [SYS_unshare] = {TRACE_UNSHARE, .flags = 1},

    [SYS_bind] = {TRACE_BIND, TRACE_STOPS},
    [SYS_listen] = {TRACE_LISTEN},
    [SYS_connect] = {TRACE_CONNECT},

    /* These end the record if they succeed. */
    [SYS_chroot] = {TRACE_CHANGE_ROOT, TRACE_FOLLOWS, .path = 1},
    [SYS_pivot_root] = {TRACE_CHANGE_ROOT, TRACE_FOLLOWS, .path = 1},
    [SYS_mount] = {TRACE_CHANGE_MOUNTS, TRACE_FOLLOWS, .path = 2},
    [SYS_umount2] = {TRACE_CHANGE_MOUNTS, TRACE_FOLLOWS, .path = 1},
    [SYS_move_mount] = {TRACE_UNKNOWN},
    [SYS_setns] = {TRACE_JOIN_NAMESPACE, .flags = 2},
    [SYS_open_tree] = {TRACE_UNKNOWN},
    [OPEN_TREE_ATTR] = {TRACE_UNKNOWN},
    [SYS_fsmount] = {TRACE_UNKNOWN},
    [SYS_fspick] = {TRACE_UNKNOWN},
    [SYS_open_by_handle_at] = {TRACE_UNKNOWN},
    [SYS_acct] = {TRACE_UNKNOWN},
    [SYS_quotactl] = {TRACE_UNKNOWN},
    [SYS_swapon] = {TRACE_UNKNOWN},
    [SYS_swapoff] = {TRACE_UNKNOWN},

    [SYS_uselib] = {TRACE_UNKNOWN},
    [337 ... 423] = {TRACE_UNKNOWN}, /* not yet in use */

    /* The older forms of the calls above. */
    [SYS_stat] = {TRACE_LOOK, TRACE_FOLLOWS, .path = 1},
    [SYS_lstat] = {TRACE_LOOK, TRACE_STOPS, .path = 1},
    [SYS_access] = {TRACE_LOOK, TRACE_FOLLOWS, .path = 1},
    [SYS_readlink] = {TRACE_LOOK, TRACE_STOPS, .path = 1},
    [SYS_open] = {TRACE_OPEN, TRACE_OPEN_FLAGS, .path = 1, .flags = 2},
    [SYS_getdents] = {TRACE_LIST, .directory = 1},
    [SYS_creat] = {TRACE_REPLACE, TRACE_FOLLOWS, .path = 1},
    [SYS_mknod] = {TRACE_REPLACE, TRACE_STOPS, .path = 1},
    [SYS_symlink] = {TRACE_SYMLINK, TRACE_STOPS, .path = 1, .new_path = 2},
    [SYS_mkdir] = {TRACE_MAKE_FOLDER, TRACE_STOPS, .path = 1},
    [SYS_link] = {TRACE_LINK, TRACE_STOPS, .path = 1, .new_path = 2},
    [SYS_unlink] = {TRACE_REMOVE, TRACE_STOPS, .path = 1},
    [SYS_rmdir] = {TRACE_REMOVE, TRACE_STOPS, .path = 1},
    [SYS_rename] = {TRACE_REMOVE, TRACE_STOPS, .path = 1, .new_path = 2},
    [SYS_chmod] = {TRACE_CHANGE_STATUS, TRACE_FOLLOWS, .path = 1},
    [SYS_chown] = {TRACE_CHANGE_STATUS, TRACE_FOLLOWS, .path = 1},
    [SYS_lchown] = {TRACE_CHANGE_STATUS, TRACE_STOPS, .path = 1},
    [SYS_utime] = {TRACE_CHANGE_STATUS, TRACE_FOLLOWS, .path = 1},
    [SYS_utimes] = {TRACE_CHANGE_STATUS, TRACE_FOLLOWS, .path = 1},
    [SYS_futimesat] = {TRACE_CHANGE_STATUS, TRACE_FOLLOWS, .directory = 1, .path = 2},
    [SYS_dup2] = {TRACE_DUPLICATE, .directory = 1},
};
