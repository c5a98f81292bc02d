/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/groups.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <unistd.h>

static struct {
    int fd; /* 0: there is no such group */
    bool gone[VAULT_GROUP];
    bool stale; /* the group still has descriptors that are gone */
} kept[VAULT_GROUPS];

void groups_set(int number, int group)
{
    if (kept[number].fd > 0)
        (void)close(kept[number].fd);
    kept[number].fd = group;
    kept[number].stale = false;
    for (size_t i = 0; i < VAULT_GROUP; i++)
        kept[number].gone[i] = false;
}

void groups_clear(void)
{
    for (size_t i = 0; i < VAULT_GROUPS; i++) {
        if (kept[i].fd > 0)
            (void)close(kept[i].fd);
        kept[i].fd = 0;
        kept[i].stale = false;
    }
}

static void close_all(int *fds, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (fds[i] >= 0)
            (void)close(fds[i]);
        fds[i] = -1;
    }
}

/* Adds the descriptor to the first group that has room. A group can't be changed, so it is replaced
 * by one with an additional descriptor. */
int groups_keep(int fd, int *ret_number, uint32_t *ret_slot)
{
    struct vault_object objects[VAULT_GROUP] = {{.size = 0}};
    int fds[VAULT_GROUP];

    for (int number = 0; number < VAULT_GROUPS; number++) {
        int count = kept[number].fd > 0 ? vault_group_look(kept[number].fd, fds, objects) : 0;
        int group = count < 0 ? count : -ENOSPC;

        if (count >= 0 && count < VAULT_GROUP) {
            fds[count] = fd;
            group = vault_group_make(fds, objects, (size_t)count + 1);
        }
        close_all(fds, count > 0 ? (size_t)count : 0);
        if (group == -ENOSPC)
            continue;
        if (group < 0)
            return group;
        if (kept[number].fd > 0)
            (void)close(kept[number].fd);
        kept[number].fd = group;
        kept[number].gone[count] = false;
        *ret_number = number;
        *ret_slot = (uint32_t)count;
        return 0;
    }
    return -E2BIG;
}

/* The driver frees memory only when all its descriptors are closed. So a group is replaced by one
 * that has /dev/null instead of those that are gone. */
static void replace_group(int number)
{
    struct vault_object objects[VAULT_GROUP];
    int fds[VAULT_GROUP], left[VAULT_GROUP], group = 0;
    int null = open("/dev/null", O_RDONLY | O_CLOEXEC);
    int count = vault_group_look(kept[number].fd, fds, objects);
    bool any = false;

    for (int i = 0; i < count; i++) {
        /* No slot may be left out, because the other objects know their descriptors by position. */
        left[i] = kept[number].gone[i] ? null : fds[i];
        any = any || !kept[number].gone[i];
    }
    if (null < 0 || count < 0)
        group = -EMFILE;
    else if (any)
        group = vault_group_make(left, objects, (size_t)count);
    close_all(fds, count > 0 ? (size_t)count : 0);
    close_all(&null, 1);
    if (group < 0)
        return; /* it stays stale */
    (void)close(kept[number].fd);
    kept[number].fd = group;
    kept[number].stale = false;
}

void groups_remove(int number, uint32_t slot)
{
    struct rlimit before;

    if (number >= 0)
        kept[number].gone[slot] = kept[number].stale = true;
    for (int i = 0; i < VAULT_GROUPS; i++) {
        /* Other groups are stale, too, if an earlier attempt to replace them has failed. */
        if (!kept[i].stale || kept[i].fd == 0)
            continue;
        vault_raise_limit(&before);
        replace_group(i);
        vault_restore_limit(&before);
    }
}

int groups_take(struct groups_look *look, int number, uint32_t slot)
{
    int fd;

    if (look->number != number) {
        groups_look_end(look);
        look->count = vault_group_look(kept[number].fd, look->fds, NULL);
        if (look->count < 0)
            return look->count;
        look->number = number;
    }
    if (slot >= (uint32_t)look->count)
        return -EBADF;
    fd = look->fds[slot];
    look->fds[slot] = -1;
    return fd < 0 ? -EBADF : fd;
}

void groups_look_end(struct groups_look *look)
{
    if (look->number >= 0)
        close_all(look->fds, (size_t)look->count);
    look->number = -1;
}
