/* SPDX-License-Identifier: Apache-2.0 */
#include "host/files/impersonation.h"

#include <errno.h>
#include <grp.h>
#include <linux/securebits.h>
#include <stdlib.h>
#include <string.h>
#include <sys/fsuid.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/files/ids.h"

enum { EFFECTIVE = 1 };

bool creator_is_unprivileged(const struct credentials *creator)
{
    return creator && !credentials_reach_all_files(creator);
}

static int get_capabilities(struct __user_cap_data_struct *ret)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};

    return syscall(SYS_capget, &header, ret) < 0 ? -errno : 0;
}

static int set_capabilities(const struct __user_cap_data_struct *capabilities)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};

    return syscall(SYS_capset, &header, capabilities) < 0 ? -errno : 0;
}

/* The system call changes this thread only, setgroups(3) of the C library all threads. */
static int set_groups(const gid_t *groups, size_t count)
{
    return syscall(SYS_setgroups, count, groups) < 0 ? -errno : 0;
}

/* setfsuid(2) and setfsgid(2) report no errors. An invalid id (-1) changes nothing and returns the
 * current one. */
static int set_filesystem_ids(uid_t user, gid_t group)
{
    (void)setfsgid(group);
    (void)setfsuid(user);
    return (gid_t)setfsgid((gid_t)-1) == group && (uid_t)setfsuid((uid_t)-1) == user ? 0 : -EPERM;
}

/* Groups without an id outside the container are skipped: no file here can belong to them. */
static int become_groups(const struct rootfs_ids *ids, const struct credentials *creator)
{
    CLEANUP(free_ptr) gid_t *groups = allocate((creator->more_group_count + 1) * sizeof *groups);
    size_t count = 0;

    for (size_t i = 0; i < creator->more_group_count; i++) {
        uint32_t group;

        if (id_to_outside(&ids->groups, creator->more_groups[i], &group))
            groups[count++] = group;
    }
    return set_groups(groups, count);
}

static int become_unprivileged(const struct rootfs_ids *ids, const struct credentials *creator,
                               struct impersonation *impersonation)
{
    struct __user_cap_data_struct none[_LINUX_CAPABILITY_U32S_3];
    uint32_t user, group;
    int r;

    if (!id_to_outside(&ids->users, creator->users[EFFECTIVE], &user) ||
        !id_to_outside(&ids->groups, creator->groups[EFFECTIVE], &group))
        return -EOVERFLOW;
    r = become_groups(ids, creator);
    if (r == 0)
        r = set_filesystem_ids(user, group);
    if (r < 0)
        return r;
    /* Capabilities go last, because the calls above need CAP_SETGID and CAP_SETUID. The permitted
     * set stays, so that impersonation_end() can raise them again. */
    memcpy(none, impersonation->capabilities, sizeof none);
    for (size_t i = 0; i < _LINUX_CAPABILITY_U32S_3; i++)
        none[i].effective = 0;
    return set_capabilities(none);
}

/* A file system that belongs to a user namespace, or that is mounted with mapped ids, accepts new
 * files only from ids that it knows. SECBIT_NO_SETUID_FIXUP keeps the capabilities when the file
 * system ids change from 0 to another user. */
static int become_root(const struct rootfs_ids *ids, struct impersonation *impersonation)
{
    uint32_t user = 0, group = 0;

    if (!id_to_outside(&ids->users, 0, &user) || !id_to_outside(&ids->groups, 0, &group) ||
        (user == 0 && group == 0))
        return 0;
    impersonation->securebits = prctl(PR_GET_SECUREBITS);
    (void)prctl(PR_SET_SECUREBITS, impersonation->securebits | SECBIT_NO_SETUID_FIXUP);
    return set_filesystem_ids(user, group);
}

static int save_credentials(struct impersonation *impersonation)
{
    int count = getgroups(0, NULL);
    int r = get_capabilities(impersonation->capabilities);

    if (r < 0 || count < 0)
        return r < 0 ? r : -errno;
    impersonation->groups = allocate(((size_t)count + 1) * sizeof *impersonation->groups);
    count = getgroups(count, impersonation->groups);
    if (count < 0)
        return -errno;
    impersonation->group_count = (size_t)count;
    impersonation->user = (uid_t)setfsuid((uid_t)-1);
    impersonation->group = (gid_t)setfsgid((gid_t)-1);
    impersonation->changed = true;
    return 0;
}

static bool has_capabilities(const struct impersonation *impersonation)
{
    return impersonation->capabilities[0].effective || impersonation->capabilities[1].effective;
}

int impersonate_creator(const struct rootfs_ids *ids, const struct credentials *creator,
                        struct impersonation *ret)
{
    struct impersonation impersonation = IMPERSONATION_INIT;
    int r = save_credentials(&impersonation);

    /* Without capabilities nothing needs to change, and nothing could: this is a restore inside its
     * own container. */
    if (r == 0 && has_capabilities(&impersonation))
        r = creator_is_unprivileged(creator) ? become_unprivileged(ids, creator, &impersonation)
                                             : become_root(ids, &impersonation);
    if (r < 0) {
        impersonation_end(&impersonation);
        return r;
    }
    *ret = impersonation;
    return 0;
}

void impersonation_end(struct impersonation *impersonation)
{
    if (impersonation->changed && has_capabilities(impersonation)) {
        /* Capabilities come first, because the next calls need them. */
        (void)set_capabilities(impersonation->capabilities);
        (void)set_filesystem_ids(impersonation->user, impersonation->group);
        (void)set_groups(impersonation->groups, impersonation->group_count);
        if (impersonation->securebits >= 0)
            (void)prctl(PR_SET_SECUREBITS, impersonation->securebits);
        /* again: the kernel adds some when the file system id becomes 0 */
        (void)set_capabilities(impersonation->capabilities);
    }
    free(impersonation->groups);
    *impersonation = IMPERSONATION_INIT;
}
