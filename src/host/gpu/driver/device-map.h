/* SPDX-License-Identifier: Apache-2.0 */
/* Which GPUs replace those of the snapshot at a restore: "OLD=NEW,OLD=NEW", all GPU UUIDs. The
 * driver needs every GPU that the process sees in the map, also those that stay the same and those
 * that it has never used. */
#pragma once

#include <stddef.h>

#include "host/gpu/driver/gpu.h"

struct cuda_device_map {
    struct stasis_cu_checkpoint_gpu_pair *pairs; /* owned */
    size_t count;
};

#define CUDA_DEVICE_MAP_INIT ((struct cuda_device_map){0})

/* Parses a map; NULL and "" are the empty map. The caller releases it with cuda_device_map_done().
 * -EINVAL "cuda-device-map": the format is wrong, a GPU is named twice on one side, or there are
 * more than 64. */
int cuda_device_map_parse(const char *text, struct cuda_device_map *ret_map, struct error *error);

/* Formats a map. The caller frees the text. */
char *cuda_device_map_format(const struct cuda_device_map *map);

/* Checks that the map has every recorded GPU, and that the new ones are present and suitable. For
 * an empty map the same GPUs have to be present. -EINVAL "cuda-device-map", -ENODEV
 * "cuda-gpu-missing". */
int cuda_device_map_check(const struct cuda_device_map *map, const struct cuda_gpu *recorded,
                          size_t recorded_count, const struct cuda_gpu *present,
                          size_t present_count, struct error *error);

/*
 * Chooses GPUs when the user has not given a map. The map is empty if all recorded GPUs are
 * present. Otherwise each missing one is replaced by a present one of the same model with at least
 * as much memory. -ENODEV "cuda-gpu-missing", with a list of both sides: there are too few of
 * these.
 */
int cuda_device_map_automatic(const struct cuda_gpu *recorded, size_t recorded_count,
                              const struct cuda_gpu *present, size_t present_count,
                              struct cuda_device_map *ret_map, struct error *error);

/* The GPU that replaces a recorded one: from the map (may be NULL), or else the same. */
const struct stasis_cu_uuid *cuda_device_map_target(const struct cuda_device_map *map,
                                                    const struct stasis_cu_uuid *recorded);

void cuda_device_map_done(struct cuda_device_map *map);
