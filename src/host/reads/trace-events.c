/* SPDX-License-Identifier: Apache-2.0 */
#include "host/reads/trace-events.h"

#include <sys/syscall.h>

/* A successful execution has replaced the memory with its path, and so comes as TRACE_EXECUTED. The
 * flags of openat2(2) are in memory, and the trace puts them in the place of their address. */
const struct traced_call traced_calls[] = {
    {SYS_newfstatat, TRACE_LOOK, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 4},
    {SYS_openat, TRACE_OPEN, TRACE_OPEN_FLAGS, .directory = 1, .path = 2, .flags = 3},
    {SYS_openat2, TRACE_OPEN, TRACE_OPEN_FLAGS, .directory = 1, .path = 2, .flags = 3},
    {SYS_statx, TRACE_LOOK, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 3},
    {SYS_faccessat, TRACE_LOOK, TRACE_FOLLOWS, .directory = 1, .path = 2},
    {SYS_faccessat2, TRACE_LOOK, TRACE_AT_FLAGS, .directory = 1, .path = 2, .flags = 4},
    {SYS_readlinkat, TRACE_LOOK, TRACE_STOPS, .directory = 1, .path = 2},
    {SYS_execve, TRACE_LOOK, TRACE_FOLLOWS, .path = 1},
    {SYS_truncate, TRACE_REPLACE, TRACE_FOLLOWS, .path = 1},
    {SYS_mkdirat, TRACE_MAKE_FOLDER, TRACE_STOPS, .directory = 1, .path = 2},
    {SYS_linkat, TRACE_REPLACE, TRACE_STOPS, .directory = 3, .path = 4},
    {SYS_symlinkat, TRACE_REPLACE, TRACE_STOPS, .directory = 2, .path = 3},
    {SYS_unlinkat, TRACE_REMOVE, TRACE_STOPS, .directory = 1, .path = 2},
    {SYS_renameat, TRACE_REMOVE, TRACE_STOPS, .directory = 1, .path = 2, .new_directory = 3,
     .new_path = 4},
    {SYS_renameat2, TRACE_REMOVE, TRACE_STOPS, .directory = 1, .path = 2, .new_directory = 3,
     .new_path = 4},
    {SYS_chdir, TRACE_CHANGE_DIRECTORY, TRACE_FOLLOWS, .path = 1},
    {SYS_fchdir, TRACE_CHANGE_DIRECTORY, TRACE_FOLLOWS, .directory = 1},
    {SYS_chroot, TRACE_CHANGE_ROOT, TRACE_FOLLOWS, .path = 1},
    {SYS_pivot_root, TRACE_CHANGE_ROOT, TRACE_FOLLOWS, .path = 1},
    {SYS_getdents64, TRACE_LIST, TRACE_FOLLOWS, .directory = 1},
    {SYS_fchown, TRACE_CHANGE_OWNER, TRACE_FOLLOWS, .directory = 1},
    {SYS_dup, TRACE_DUPLICATE, TRACE_FOLLOWS, .directory = 1},
    {SYS_dup3, TRACE_DUPLICATE, TRACE_FOLLOWS, .directory = 1},
    {SYS_fcntl, TRACE_CONTROL, TRACE_FOLLOWS, .directory = 1, .flags = 2},
#ifdef __x86_64__
    {SYS_stat, TRACE_LOOK, TRACE_FOLLOWS, .path = 1},
    {SYS_lstat, TRACE_LOOK, TRACE_STOPS, .path = 1},
    {SYS_access, TRACE_LOOK, TRACE_FOLLOWS, .path = 1},
    {SYS_readlink, TRACE_LOOK, TRACE_STOPS, .path = 1},
    {SYS_open, TRACE_OPEN, TRACE_OPEN_FLAGS, .path = 1, .flags = 2},
    {SYS_creat, TRACE_REPLACE, TRACE_FOLLOWS, .path = 1},
    {SYS_mkdir, TRACE_MAKE_FOLDER, TRACE_STOPS, .path = 1},
    {SYS_link, TRACE_REPLACE, TRACE_STOPS, .path = 2},
    {SYS_symlink, TRACE_REPLACE, TRACE_STOPS, .path = 2},
    {SYS_unlink, TRACE_REMOVE, TRACE_STOPS, .path = 1},
    {SYS_rmdir, TRACE_REMOVE, TRACE_STOPS, .path = 1},
    {SYS_rename, TRACE_REMOVE, TRACE_STOPS, .path = 1, .new_path = 2},
    {SYS_getdents, TRACE_LIST, TRACE_FOLLOWS, .directory = 1},
    {SYS_dup2, TRACE_DUPLICATE, TRACE_FOLLOWS, .directory = 1},
#endif
};

const size_t traced_call_count = sizeof traced_calls / sizeof *traced_calls;
