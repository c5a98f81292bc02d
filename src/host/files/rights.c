/* SPDX-License-Identifier: Apache-2.0 */
/* Which processes could have made a file that gives rights to the user who starts it: see chmod(2),
 * chown(2) and capabilities(7). */
#include <errno.h>
#include <linux/capability.h>
#include <sys/stat.h>

#include "base/basic/text.h"
#include "host/files/reader.h"

/* Whether the process may change the owner of a file and set its mode afterwards. */
static bool may_give_away(const struct credentials *creator)
{
    return credentials_have(creator, CAP_CHOWN) && credentials_have(creator, CAP_FOWNER);
}

static bool may_be_user(const struct credentials *creator, uint32_t user)
{
    return credentials_have_user(creator, user) || credentials_have(creator, CAP_SETUID) ||
           may_give_away(creator);
}

static bool may_be_in_group(const struct credentials *creator, uint32_t group)
{
    /* Without CAP_FSETID, chmod(2) clears the setgid bit for a group that the caller is not in. */
    return credentials_have_group(creator, group) || credentials_have(creator, CAP_SETGID) ||
           (may_give_away(creator) && credentials_have(creator, CAP_FSETID));
}

bool rootfs_may_be_made(const struct credentials *creator, uint32_t mode, uint32_t user,
                        uint32_t group)
{
    /* On a directory, these bits give no rights to any process. */
    return S_ISDIR(mode) || ((!(mode & S_ISUID) || may_be_user(creator, user)) &&
                             (!(mode & S_ISGID) || may_be_in_group(creator, group)));
}

static bool has_file_capabilities(const struct rootfs_entry *entry)
{
    const char *name;
    const void *value;
    size_t length;
    bool found = false;

    while (rootfs_entry_attribute(entry, &name, &value, &length))
        found |= text_equal(name, "security.capability");
    return found;
}

int rootfs_entry_check_rights(const struct rootfs_entry *entry, const struct credentials *creator,
                              struct error *error)
{
    if (entry->kind != ENTRY_FILE && entry->kind != ENTRY_MOUNT_POINT)
        return 0;
    if (!rootfs_may_be_made(creator, entry->mode, entry->user, entry->group))
        return error_set(error, "target-privileges", EPERM,
                         "The target may not create /%s, which runs as user %u or group %u "
                         "(setuid, setgid)",
                         entry->path, entry->user, entry->group);
    if (has_file_capabilities(entry) && !credentials_have(creator, CAP_SETFCAP))
        return error_set(error, "target-privileges", EPERM,
                         "The target may not create /%s, which has capabilities (CAP_SETFCAP)",
                         entry->path);
    return 0;
}
