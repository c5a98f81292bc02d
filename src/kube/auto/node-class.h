/* SPDX-License-Identifier: Apache-2.0 */
/* The class of this node. It is read once, because the agent ends when the driver changes. */
#pragma once

#include "kube/auto/id.h"

/* Reads files of /proc, and loads no library. `root`: a prefix for their paths, "" for the real
 * ones. `driver`: of cuda_kernel_module_version(). */
struct node_class node_class_read(const char *root, const char *driver);
