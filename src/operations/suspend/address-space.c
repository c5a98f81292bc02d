/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/suspend/address-space.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

/* The kernel only uses addresses below this limit on request. By default it searches from the top,
 * or from a third of the address space on. */
#define LOWEST_DEFAULT_ADDRESS (UINT64_C(1) << 40)

int address_space_record(const struct cuda_group *group, struct address_space *ret_space,
                         struct error *error)
{
    int r = 0;

    ret_space->tables = allocate((group->count + 1) * sizeof *ret_space->tables);
    for (; r == 0 && ret_space->count < group->count; ret_space->count++)
        r = mapping_table_read(group->processes[ret_space->count].pid,
                               &ret_space->tables[ret_space->count], error);
    return r;
}

static bool is_driver(const struct mapping *mapping)
{
    return mapping->kind == MAPPING_DEVICE && text_starts_with(mapping->name, "/dev/nvidia");
}

/* A reservation is a mapping without any access. */
static bool is_reserved(const struct mapping *mapping)
{
    return is_driver(mapping) || (!mapping->readable && !mapping->writable && !mapping->executable);
}

/* Returns the first address of a range that is not reserved, or its end. */
static uint64_t find_unreserved(const struct mapping_table *now, uint64_t start, uint64_t end)
{
    for (size_t i = 0; i < now->count && start < end; i++) {
        const struct mapping *mapping = &now->mappings[i];

        if (mapping->end <= start)
            continue;
        if (mapping->start > start || !is_reserved(mapping))
            return start;
        start = mapping->end;
    }
    return start < end ? start : end;
}

uint64_t address_space_find_open(const struct mapping_table *before,
                                 const struct mapping_table *now)
{
    for (size_t i = 0; i < before->count; i++) {
        const struct mapping *mapping = &before->mappings[i];
        uint64_t open;

        if (!is_driver(mapping) || mapping->start < LOWEST_DEFAULT_ADDRESS)
            continue;
        open = find_unreserved(now, mapping->start, mapping->end);
        if (open < mapping->end)
            return open;
    }
    return 0;
}

static int check_reservations(pid_t pid, const struct mapping_table *before, struct error *error)
{
    CLEANUP(mapping_table_done) struct mapping_table now = MAPPING_TABLE_INIT;
    int r = mapping_table_read(pid, &now, error);
    uint64_t open = r < 0 ? 0 : address_space_find_open(before, &now);

    return open ? error_set(
                      error, "address-space-open", 0,
                      "Process %d could map memory at 0x%llx, which the NVIDIA driver needs again",
                      (int)pid, (unsigned long long)open)
                : r;
}

int address_space_check(const struct cuda_group *group, const struct address_space *space,
                        struct error *error)
{
    int r = 0;

    for (size_t i = 0; r == 0 && i < group->count; i++)
        r = check_reservations(group->processes[i].pid, &space->tables[i], error);
    return r;
}

void address_space_done(struct address_space *space)
{
    for (size_t i = 0; i < space->count; i++)
        mapping_table_done(&space->tables[i]);
    free(space->tables);
    *space = (struct address_space){.count = 0};
}
