/* SPDX-License-Identifier: Apache-2.0 */
/* The vendor's management library, loaded at run time. Load it only in a leaf process. */
#pragma once

#include "host/gpu/driver/gpu.h"

/* Lists the GPUs by libnvidia-ml.so.1, or the library that $STASIS_LIBNVML names. -ENOENT
 * "cuda-nvml-missing", -EIO "cuda-nvml-failed". */
int nvml_read_devices(struct cuda_devices *ret_devices, struct error *error);
