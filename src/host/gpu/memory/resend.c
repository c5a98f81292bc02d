/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/resend.h"

#include <errno.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "host/gpu/memory/vault.h"

#define USER_WITHOUT_PROCESSES ((uid_t)-100)

static int copy_group(int group)
{
    struct vault_object objects[VAULT_GROUP];
    int fds[VAULT_GROUP];
    int count = vault_group_look(group, fds, objects), copy = count;

    if (count > 0)
        copy = vault_group_make(fds, objects, (size_t)count);
    for (int i = 0; i < count; i++)
        close_fd(&fds[i]);
    return copy;
}

static int copy_vault(int vault)
{
    struct vault_header header;
    int groups[VAULT_GROUPS];
    int count = vault_look(vault, groups, &header), copy = count;

    for (int i = 0; i < count && copy >= 0; i++) {
        copy = copy_group(groups[i]);
        if (copy < 0)
            break;
        close_fd(&groups[i]);
        groups[i] = copy;
    }
    if (copy >= 0)
        copy = vault_make(groups, (size_t)count, &header);
    for (int i = 0; i < count; i++)
        close_fd(&groups[i]);
    return copy;
}

void vault_resend(int *vault)
{
    uid_t user = getuid();
    int copy;

    /* Only the real user of this thread changes, by which the kernel counts. The effective one, and
     * with it all rights, stay. */
    if (syscall(SYS_setresuid, USER_WITHOUT_PROCESSES, -1, -1) < 0)
        return;
    copy = copy_vault(*vault);
    (void)syscall(SYS_setresuid, user, -1, -1);
    if (copy < 0)
        return;
    close_fd(vault);
    *vault = copy;
}
