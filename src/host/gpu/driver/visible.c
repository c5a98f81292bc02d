/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/driver/visible.h"

#include <stdio.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/gpu/driver/nvml.h"

static bool recorded;
static char whole_gpus[CUDA_GPUS_MAX * CUDA_UUID_TEXT_SIZE]; /* "": nothing has to be hidden */

void cuda_visible_record(const struct cuda_devices *devices)
{
    size_t length = 0;
    bool divided = false;

    for (size_t i = 0; i < devices->count; i++) {
        if (devices->gpus[i].mig == 1)
            divided = true;
        else
            length += (size_t)snprintf(whole_gpus + length, sizeof whole_gpus - length, "%s%s",
                                       length > 0 ? "," : "", devices->gpus[i].uuid);
    }
    whole_gpus[divided ? length : 0] = '\0';
    recorded = true;
}

void cuda_visible_hide_mig(void)
{
    if (!recorded) {
        CLEANUP(free_ptr) struct cuda_devices *devices = allocate(sizeof *devices);

        if (nvml_read_devices(devices, NULL) == 0)
            cuda_visible_record(devices);
    }
    if (whole_gpus[0])
        (void)setenv("CUDA_VISIBLE_DEVICES", whole_gpus, 1);
}
