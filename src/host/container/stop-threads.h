/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Stops the processes of a container while processes of Stasis are in its pid namespace.
 *
 * A process with CAP_SYS_PTRACE has access to the memory, open files and root directory of each
 * process that it sees. CRIU and its parent have all rights of this machine's root, so no process
 * of the container may run beside them. ptrace(2) stops the threads from outside. Unlike after
 * SIGSTOP or in the cgroup freezer, the kernel lets them go on by itself when the tracer ends,
 * however it ends.
 */
#pragma once

#include "base/basic/error.h"

/* Stops every thread in the pid namespace of a container, and in those below it, until this process
 * ends. `process` is a descriptor of /proc/<pid> of the container's first process. The caller must
 * be outside that namespace and have one thread. `gate` (gate.h) then blocks new programs in all
 * their mounts; -1: no gate. Errors: "target-traced", "target-busy", "target-gone",
 * "target-open". */
int container_stop_threads(int process, int gate, struct error *error);
