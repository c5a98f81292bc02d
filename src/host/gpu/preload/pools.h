/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Large allocations of the stream-ordered allocator (cuMemAllocAsync), made with the driver's
 * virtual memory management. The pools stay the driver's, with their settings and their small
 * allocations. Each large one is a mapping of memory.h, which is kept for reuse when it is freed.
 *
 * The driver still makes allocations during a stream capture, for another context or GPU, from
 * pools with special properties, and from more than 128 pools. A program can notice this:
 *
 * - A block is rounded up to 2 MiB, and reused only if it is at most an eighth too large.
 * - Freed blocks stay until the release threshold, a trim, a checkpoint or a lack of memory
 *   releases them. On a full GPU, only cudaMalloc, cudaMallocAsync and cuMemCreate get this memory,
 *   and not during a stream capture.
 * - A high watermark is the sum of the library's and the driver's. Of the settings for reuse, only
 *   internal dependencies count.
 * - Other GPUs keep their access when cudaMemPoolSetAccess withdraws it, and also get it by
 *   cudaDeviceEnablePeerAccess.
 * - In a forked child, which can't use CUDA, cuMemFree of such memory reports no error.
 *
 * Call all functions but pools_handle() without the memory lock.
 */
#pragma once

#include <stdbool.h>

#include "host/gpu/driver/memory-abi.h"

/* Whether the program has asked for this (STASIS_GPU_POOLS), and the driver can do it. */
bool pools_are_served(void);

/* If so, each of these replaces the driver's function of the same name. */
stasis_cu_mem_alloc_async pools_mem_alloc_async, pools_mem_alloc_async_ptsz;
stasis_cu_mem_alloc_from_pool pools_mem_alloc_from_pool, pools_mem_alloc_from_pool_ptsz;
stasis_cu_mem_free_async pools_mem_free_async, pools_mem_free_async_ptsz;
stasis_cu_mem_free pools_mem_free;
stasis_cu_mem_alloc pools_mem_alloc;
stasis_cu_mem_create pools_mem_create;
stasis_cu_pool_create pools_create;
stasis_cu_pool_destroy pools_destroy;
stasis_cu_pool_trim pools_trim;
stasis_cu_pool_attribute pools_get_attribute, pools_set_attribute;
stasis_cu_pool_set_access pools_set_access;

/* The driver's handle of a pool; NULL: it was destroyed. Call it with the memory lock held. */
struct pool;
stasis_cu_pool pools_handle(const struct pool *pool);

/* Releases kept memory that exceeds the release thresholds and that no stream uses. It never waits
 * for the GPU, and takes no lock unless memory is kept. */
void pools_release_excess(void);

/* The same for all kept memory, before a hand-over. If the process has no other memory, one block
 * stays, because a vault can't be empty. */
void pools_release_unused(void);
