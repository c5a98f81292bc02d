/* SPDX-License-Identifier: Apache-2.0 */
/* The processes that have opened memory of this one by legacy IPC. If a tree has fewer of them, the
 * others would not share the memory after a resume. Call all functions with the memory lock held.
 */
#pragma once

#include <stdint.h>
#include <sys/types.h>

/* `process` is 0 if it is outside the pid namespace. Such a process counts until it closes the
 * memory, even if it has ended. */
void openers_add(uint32_t object, pid_t process);
void openers_remove(uint64_t serial, pid_t process);

/* Sets `openers` of all objects, without processes that have ended. */
void openers_count(void);
