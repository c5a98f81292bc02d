/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Children of CUDA processes, such as the workers of a PyTorch DataLoader.
 *
 * fork(2) gives a child the parent's descriptors and mappings of NVIDIA devices. The driver does
 * not work in such a child and has no state of it, so it never releases these. CRIU can't save
 * devices. So this file shows CRIU something else in their place: /dev/null for a descriptor, and
 * memory that was never written for a mapping. The source keeps what it has.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <sys/socket.h>

/* Call it before CRIU saves processes. The variable INSIDE_CUDA_VARIABLE has the ids of those that
 * use CUDA, separated by commas. */
void forked_devices_begin(void);

/* `smaps`: an open /proc/<pid>/smaps. `directory`: an open /proc/<pid>. Returns a descriptor that
 * shows the process without devices, or `smaps` itself; -1 on failure. */
int forked_devices_reopen(int directory, int smaps);

/* Whether CRIU must not see this file of /proc/<pid>/map_files. */
bool forked_devices_hide(int directory, const char *path);

/* Replaces the devices among descriptors that CRIU has received from its code in a process. */
void forked_devices_replace(int socket, struct msghdr *message);

/* Changes the text of smaps in place, and returns its new length. */
size_t forked_devices_remove(char *text, size_t length);
