/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/images/inherited-memory.h"

#include <inttypes.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/syscall.h>

#include "host/criu/images/calls.h"

enum { KEY_SIZE = 48 };

static int protect_later(int directory, uint32_t process, const Criu__Mapping *mapping,
                         struct error *error)
{
    const struct call_record call = {.process = process,
                                     .number = SYS_mprotect,
                                     .arguments = {(int64_t)mapping->start,
                                                   (int64_t)(mapping->end - mapping->start),
                                                   mapping->protection},
                                     .data_at = CALL_NO_DATA};

    return criu_images_add_call(directory, &call, error);
}

/* The call fails if the process has given up the right to lock so much. It also fails for memory
 * without access, but locks it. */
static int lock_later(int directory, uint32_t process, const Criu__Mapping *mapping,
                      struct error *error)
{
    const struct call_record call = {
        .process = process,
        .number = SYS_mlock,
        .arguments = {(int64_t)mapping->start, (int64_t)(mapping->end - mapping->start)},
        .data_at = CALL_NO_DATA,
        .may_fail = 1};

    return criu_images_add_call(directory, &call, error);
}

int image_fix_inherited_memory(int directory, uint32_t process, const Criu__Memory *memory,
                               json_t *seen, struct error *error)
{
    char key[KEY_SIZE];
    bool may_inherit;
    int r = 0;

    (void)snprintf(key, sizeof key, "program %" PRIu32, memory->program);
    may_inherit = json_object_get(seen, key) != NULL;
    (void)json_object_set_new(seen, key, json_true());
    for (size_t i = 0; r == 0 && i < memory->n_mappings; i++) {
        const Criu__Mapping *mapping = memory->mappings[i];
        bool executable = mapping->protection & PROT_EXEC;
        bool affected = may_inherit && mapping->protection & PROT_WRITE;

        if (may_inherit && mapping->flags & MAP_PRIVATE && mapping->flags & MAP_LOCKED)
            r = lock_later(directory, process, mapping, error);
        if (r < 0 || !(mapping->flags & MAP_PRIVATE) || (!executable && !affected))
            continue;
        /* Only executable ranges are remembered, because they are few. */
        (void)snprintf(key, sizeof key, "%" PRIx64 "-%" PRIx64, mapping->start, mapping->end);
        if (executable)
            (void)json_object_set_new(seen, key, json_true());
        if (affected && json_object_get(seen, key))
            r = protect_later(directory, process, mapping, error);
    }
    return r;
}
