/* SPDX-License-Identifier: Apache-2.0 */
/* Keeps a workload from using io_uring(7), because CRIU can't save a process that has a ring. */
#pragma once

#include <linux/filter.h>

/* The seccomp filter of the next function. */
extern const struct sock_fprog io_uring_filter;

/* Makes io_uring_setup(2) fail in this thread and its descendants, as on a kernel without it.
 * Libraries then use other system calls. -EACCES: the thread needs CAP_SYS_ADMIN or no_new_privs.
 */
int disable_io_uring(void);
