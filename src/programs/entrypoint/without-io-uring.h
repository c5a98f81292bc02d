/* SPDX-License-Identifier: Apache-2.0 */
/* Lets the command of a source run without io_uring, whatever the seccomp profile of its pod. */
#pragma once

/* Disables io_uring for this process and its command. If that is not possible, or could break the
 * command, it logs why and changes nothing. */
void source_disable_io_uring(void);
