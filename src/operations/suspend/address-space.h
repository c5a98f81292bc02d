/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks that the addresses of the NVIDIA driver stay reserved while its CUDA state is saved. The
 * threads of a suspended process still run. If one of them mapped memory there, the driver would
 * overwrite it when it returns. Drivers leave reservations behind (seen with version 580); this
 * makes sure of it.
 */
#pragma once

#include "base/proc/maps.h"
#include "host/gpu/worker/group.h"

struct address_space {
    struct mapping_table *tables; /* one for each process of the group */
    size_t count;
};

/* Records the mappings of the driver. No thread may be in the driver, which still has its
 * mappings. */
int address_space_record(const struct cuda_group *group, struct address_space *ret_space,
                         struct error *error);

/* Checks that all of them are reserved now. Error: "address-space-open". */
int address_space_check(const struct cuda_group *group, const struct address_space *space,
                        struct error *error);

/* For one process, returns the first address of the driver that another mapping could get now, or
 * 0. */
uint64_t address_space_find_open(const struct mapping_table *before,
                                 const struct mapping_table *now);

void address_space_done(struct address_space *space);
