/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/shared-objects.h"

#include <errno.h>
#include <linux/kcmp.h>
#include <stdbool.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

int shared_objects_add(struct shared_objects *objects, uint32_t process, uint32_t object,
                       const struct vault_object *described, int fd)
{
    if (objects->count == SHARED_OBJECTS_MAXIMUM) {
        (void)close(fd);
        return -E2BIG;
    }
    objects->list[objects->count++] = (struct shared_object){.process = process,
                                                             .object = object,
                                                             .described = *described,
                                                             .of_process = process,
                                                             .of_object = object,
                                                             .fd = fd};
    return 0;
}

/* Orders entries by the open files of their descriptors. The kernel has an order for these, so that
 * equal ones are found without a comparison of all pairs. */
static int compare_open_files(const void *a, const void *b)
{
    const struct shared_object *first = *(struct shared_object *const *)a;
    const struct shared_object *second = *(struct shared_object *const *)b;
    enum { EQUAL, LESS, GREATER };
    pid_t self = getpid();

    switch (syscall(SYS_kcmp, self, self, KCMP_FILE, first->fd, second->fd)) {
    case EQUAL:
        return 0;
    case LESS:
        return -1;
    case GREATER:
        return 1;
    default: /* the kernel does not say, so they count as different */
        return first < second ? -1 : 1;
    }
}

static bool is_imported(const struct shared_object *entry)
{
    return entry->described.flags & VAULT_IMPORTED;
}

/* Whether an object describes the same memory better than another one. */
static bool is_better(const struct shared_object *entry, const struct shared_object *other)
{
    /* A process may have mapped only the beginning of what it has imported. */
    if (entry->described.size != other->described.size)
        return entry->described.size > other->described.size;
    if ((entry->described.sharing ^ other->described.sharing) & VAULT_SIZE_UNKNOWN)
        return other->described.sharing & VAULT_SIZE_UNKNOWN;
    return is_imported(entry) != is_imported(other) ? is_imported(other) : entry < other;
}

/* Whether processes outside the list may have memory that `count` objects in it are. `maker`: the
 * one that was not imported, or NULL. Nobody knows where a program has sent an exported descriptor,
 * so one importer in the list is taken for all. */
static bool has_outside_users(const struct shared_object *maker, uint32_t count)
{
    return !maker || count - 1 < maker->described.openers ||
           (count == 1 && !(maker->described.sharing & VAULT_ONLY_IPC));
}

void shared_objects_find(struct shared_objects *objects)
{
    CLEANUP(free_ptr)
    struct shared_object **sorted = allocate((objects->count + 1) * sizeof *sorted);

    objects->unmatched = 0;
    for (uint32_t i = 0; i < objects->count; i++)
        sorted[i] = &objects->list[i];
    qsort(sorted, objects->count, sizeof *sorted, compare_open_files);
    for (uint32_t i = 0, equal; i < objects->count; i += equal) {
        const struct shared_object *best = sorted[i], *maker = NULL;

        for (equal = 1; i + equal < objects->count; equal++) {
            if (compare_open_files(&sorted[i], &sorted[i + equal]) != 0)
                break;
            if (is_better(sorted[i + equal], best))
                best = sorted[i + equal];
        }
        for (uint32_t k = i; k < i + equal; k++) {
            sorted[k]->of_process = best->process;
            sorted[k]->of_object = best->object;
            maker = is_imported(sorted[k]) ? maker : sorted[k];
        }
        objects->unmatched += has_outside_users(maker, equal);
    }
}

void shared_objects_close(struct shared_objects *objects)
{
    for (uint32_t i = 0; i < objects->count; i++)
        close_fd(&objects->list[i].fd);
}

static int compare_positions(const void *a, const void *b)
{
    const struct shared_object *first = a, *second = b;

    if (first->process != second->process)
        return first->process < second->process ? -1 : 1;
    return (first->object > second->object) - (first->object < second->object);
}

const struct shared_object *shared_objects_original(const struct shared_objects *objects,
                                                    uint32_t process, uint32_t object)
{
    const struct shared_object wanted = {.process = process, .object = object};
    const struct shared_object *entry =
        bsearch(&wanted, objects->list, objects->count, sizeof wanted, compare_positions);

    return entry && (entry->of_process != process || entry->of_object != object) ? entry : NULL;
}
