/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Descriptors of device memory that the program keeps open, as PyTorch does for segments that it
 * shares with other processes. They are devices of the driver, which CRIU can't save. So while the
 * memory is away, each is replaced by a small file that tells how to get the memory. The number
 * stays in use, because another thread could get it otherwise.
 *
 * An exported descriptor is assumed to have left the workload unless one of its processes has
 * imported it. A duplicate of it, or one that waits in a socket, keeps the old memory.
 *
 * Call all functions but the last with the lock of memory.h held.
 */
#pragma once

#include <stdint.h>

/* Notes that the program has exported or imported an object by this descriptor. */
void descriptors_note(int fd, uint32_t object);

/* While the groups still have the memory (groups.h). */
void descriptors_hide(void);

/* When the groups have it again. */
void descriptors_show(void);

/* Another process may have taken a duplicate of such a file meanwhile. Returns a descriptor of the
 * memory, which the caller closes, or -1 if `fd` is no such file. Waits until the memory is back.
 */
int descriptors_resolve(int fd);
