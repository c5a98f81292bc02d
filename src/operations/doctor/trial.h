/* SPDX-License-Identifier: Apache-2.0 */
/* Tries a kernel feature in a child process, so that it has no effect on this one. */
#pragma once

/* Runs `attempt` in a child and returns its result: 0 or a negative errno. -ENOSYS if the child was
 * killed, as some seccomp filters do. */
int trial_run(int (*attempt)(void *context), void *context);
