/* SPDX-License-Identifier: Apache-2.0 */
/* The table of all device paths (host/gpu/driver/device-path.h). */
#pragma once

/* Makes them known in this program. Call it before the first group is created. */
void device_paths_use_all(void);
