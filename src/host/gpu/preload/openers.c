/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/openers.h"

#include <errno.h>
#include <signal.h>

#include "host/gpu/memory/vault.h"
#include "host/gpu/preload/memory.h"

enum { OPENERS_MAXIMUM = UINT16_MAX };

static struct opener {
    uint64_t serial; /* of the object, whose index is used again after it is freed */
    uint32_t object;
    pid_t process;
} openers[OPENERS_MAXIMUM];
static size_t opener_count;

static void forget_former_openers(void)
{
    size_t kept = 0;

    for (size_t i = 0; i < opener_count; i++) {
        const struct memory_object *object = memory_object_at(openers[i].object);

        if (object && object->serial == openers[i].serial &&
            (openers[i].process == 0 || kill(openers[i].process, 0) == 0 || errno != ESRCH))
            openers[kept++] = openers[i];
    }
    opener_count = kept;
}

void openers_add(uint32_t object, pid_t process)
{
    struct memory_object *opened = memory_object_at(object);

    /* Two threads of a process may request the memory at once. It is still opened only once. */
    if (process != 0)
        openers_remove(opened->serial, process);
    if (opener_count == OPENERS_MAXIMUM)
        forget_former_openers();
    if (opener_count == OPENERS_MAXIMUM)
        opened->uncounted = true;
    else
        openers[opener_count++] = (struct opener){opened->serial, object, process};
}

void openers_remove(uint64_t serial, pid_t process)
{
    for (size_t i = 0; i < opener_count; i++) {
        if (openers[i].serial == serial && openers[i].process == process) {
            openers[i] = openers[--opener_count];
            return;
        }
    }
}

void openers_count(void)
{
    forget_former_openers();
    for (uint32_t i = 0; i < VAULT_OBJECTS; i++) {
        struct memory_object *object = memory_object_at(i);

        if (object)
            object->openers = 0;
    }
    for (size_t i = 0; i < opener_count; i++)
        memory_object_at(openers[i].object)->openers++;
}
