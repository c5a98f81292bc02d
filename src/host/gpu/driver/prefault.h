/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Allocates the host memory for the driver's copy of device memory with all processors.
 *
 * The driver maps that memory with MAP_POPULATE, so the kernel allocates and clears all pages in
 * one thread before the first byte is copied. That takes about as long as the copy. But the mapping
 * is already visible then. So other threads fault its pages in from the end, while the kernel works
 * from the beginning. No byte of the process is written.
 */
#pragma once

#include <sys/types.h>

struct prefault;

/* Starts a thread that allocates the pages of large anonymous mappings that appear in a process
 * from now on. Returns NULL if that is not possible, or if no tracer has stopped the main thread: a
 * program that runs may reserve much more memory than it will use. Only for leaf processes. */
struct prefault *prefault_start(pid_t pid);

/* Ends the threads and frees `prefault`, which may be NULL. */
void prefault_free(struct prefault *prefault);
