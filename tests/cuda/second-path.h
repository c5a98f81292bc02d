/* SPDX-License-Identifier: Apache-2.0 */
/* A second way for device memory beside "staged" (host/gpu/driver/device-path.h), for tests: a tree
 * can have processes of both, with a leaf each. */
#pragma once

#include <sys/types.h>

/* The process, and others that were named before, take the path "second". To be called before the
 * first group is made. */
void second_path_take(pid_t pid);
