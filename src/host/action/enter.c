/* SPDX-License-Identifier: Apache-2.0 */
#include "host/action/enter.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "base/basic/cleanup.h"
#include "base/proc/credentials.h"
#include "base/proc/process.h"

enum { EFFECTIVE_ID = 1, NOBODY_ID = 65534, CAPABILITY_BITS = 64 };

/* Everything is opened before anything is entered, which may take the right to open it. */
struct workload_view {
    int namespaces[NAMESPACE_KINDS]; /* -1: not entered */
    int root, directory;
    struct credentials credentials, own_credentials;
};

static void workload_view_done(struct workload_view *view)
{
    for (size_t i = 0; i < NAMESPACE_KINDS; i++)
        close_fd(&view->namespaces[i]);
    close_fd(&view->root);
    close_fd(&view->directory);
    credentials_done(&view->credentials);
    credentials_done(&view->own_credentials);
}

static int open_workload_namespaces(const struct hook_attempt *attempt, int self, unsigned wanted,
                                    struct workload_view *view, struct error *error)
{
    struct namespaces own, its;
    int r = namespaces_read_at(self, &own, error);

    if (r == 0)
        r = namespaces_read_at(attempt->process, &its, error);
    if (r < 0)
        return r;
    /* Entering needs a capability even if nothing changes. */
    wanted &= namespaces_difference(&own, &its);
    wanted &= ~(1U << NAMESPACE_PID_FOR_CHILDREN | 1U << NAMESPACE_TIME_FOR_CHILDREN);
    for (int kind = 0; r == 0 && kind < NAMESPACE_KINDS; kind++) {
        if (wanted & 1U << kind)
            r = namespace_open(attempt->process, (enum namespace_kind)kind, &view->namespaces[kind],
                               error);
    }
    return r;
}

static int workload_view_open(const struct hook_attempt *attempt, unsigned namespaces,
                              struct workload_view *view, struct error *error)
{
    CLEANUP(close_fd) int self = open("/proc/self", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    pid_t pid = attempt->target->pid;
    int r;

    *view = (struct workload_view){.root = -1, .directory = -1};
    for (size_t i = 0; i < NAMESPACE_KINDS; i++)
        view->namespaces[i] = -1;
    r = credentials_read_at(attempt->process, pid, &view->credentials, error);
    if (r == 0)
        r = credentials_read_at(self, getpid(), &view->own_credentials, error);
    if (r < 0)
        return r;
    view->root = openat(attempt->process, "root", O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (view->root >= 0)
        view->directory = openat(attempt->process, "cwd", O_PATH | O_DIRECTORY | O_CLOEXEC);
    if (view->directory < 0)
        return process_error(error, errno, pid, "the directories");
    return open_workload_namespaces(attempt, self, namespaces, view, error);
}

/* The user namespace is left for later: in it, this process has no rights over the others. */
static int enter_view_namespaces(const struct workload_view *view, struct error *error)
{
    for (int kind = 0; kind < NAMESPACE_KINDS; kind++) {
        if (kind != NAMESPACE_USER && view->namespaces[kind] >= 0 &&
            setns(view->namespaces[kind], 0) < 0)
            return error_set(error, "hook-unsafe", errno,
                             "Can't enter the %s namespace of the workload",
                             namespace_name((enum namespace_kind)kind));
    }
    return 0;
}

/* The same directory in another mount may have other mounts below it. */
static bool is_own_root(int root)
{
    struct statx own, its;

    return statx(AT_FDCWD, "/", 0, STATX_INO | STATX_MNT_ID, &own) == 0 &&
           statx(root, "", AT_EMPTY_PATH, STATX_INO | STATX_MNT_ID, &its) == 0 &&
           its.stx_mask & STATX_MNT_ID && own.stx_mnt_id == its.stx_mnt_id &&
           own.stx_ino == its.stx_ino;
}

static bool has_same_ids(const struct credentials *a, const struct credentials *b)
{
    return memcmp(a->users, b->users, sizeof a->users) == 0 &&
           memcmp(a->groups, b->groups, sizeof a->groups) == 0 &&
           a->more_group_count == b->more_group_count &&
           (a->more_group_count == 0 ||
            memcmp(a->more_groups, b->more_groups, a->more_group_count * sizeof(uint32_t)) == 0);
}

/* Sets the capabilities, as far as this process has them. */
static int limit_capabilities(uint64_t permitted, uint64_t effective, uint64_t inheritable)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct sets[_LINUX_CAPABILITY_U32S_3];

    if (syscall(SYS_capget, &header, sets) < 0)
        return -errno;
    for (unsigned i = 0; i < _LINUX_CAPABILITY_U32S_3; i++) {
        sets[i].inheritable = sets[i].permitted & (uint32_t)(inheritable >> 32 * i);
        sets[i].permitted &= (uint32_t)(permitted >> 32 * i);
        sets[i].effective = sets[i].permitted & (uint32_t)(effective >> 32 * i);
    }
    return syscall(SYS_capset, &header, sets) < 0 ? -errno : 0;
}

/*
 * The ids are those of our user namespace, so they are set before that of the workload is entered.
 * A change of user would remove the capabilities that the remaining steps need: PR_SET_KEEPCAPS
 * keeps them permitted, and they are made effective again.
 */
static int take_workload_user(const struct workload_view *view)
{
    int users = view->namespaces[NAMESPACE_USER], r = 0;

    if (!has_same_ids(&view->credentials, &view->own_credentials))
        r = prctl(PR_SET_KEEPCAPS, 1) < 0 ? -errno : credentials_assume(&view->credentials);
    if (r == 0)
        r = limit_capabilities(UINT64_MAX, UINT64_MAX, 0);
    return r == 0 && users >= 0 && setns(users, CLONE_NEWUSER) < 0 ? -errno : r;
}

/* With no_new_privs, no program gets more than the permitted set. So the bounding set and the
 * ambient set can't add a right, and their changes may fail. */
static int take_workload_capabilities(const uint64_t sets[CAPABILITY_SETS])
{
    uint64_t inheritable = sets[CAPABILITIES_INHERITABLE] & sets[CAPABILITIES_BOUNDING];
    int r;

    for (unsigned long bit = 0; bit < CAPABILITY_BITS; bit++) {
        if (!(sets[CAPABILITIES_BOUNDING] >> bit & 1))
            (void)prctl(PR_CAPBSET_DROP, bit);
    }
    r = limit_capabilities(sets[CAPABILITIES_PERMITTED], sets[CAPABILITIES_EFFECTIVE], inheritable);
    for (unsigned long bit = 0; r == 0 && bit < CAPABILITY_BITS; bit++) {
        if (sets[CAPABILITIES_AMBIENT] >> bit & 1)
            (void)prctl(PR_CAP_AMBIENT, PR_CAP_AMBIENT_RAISE, bit, 0UL, 0UL);
    }
    return r;
}

/* This process has the memory of its parent, with any secrets. A change of credentials resets
 * whether it can be traced, and the signal for the end of the parent. */
static int lock_rights(void)
{
    return prctl(PR_SET_NO_NEW_PRIVS, 1UL, 0UL, 0UL, 0UL) < 0 || prctl(PR_SET_DUMPABLE, 0UL) < 0 ||
                   prctl(PR_SET_PDEATHSIG, SIGKILL) < 0
               ? -errno
               : 0;
}

int workload_enter(const struct hook_attempt *attempt, unsigned namespaces, struct error *error)
{
    CLEANUP(workload_view_done) struct workload_view view;
    int r = workload_view_open(attempt, namespaces | 1U << NAMESPACE_USER, &view, error);
    bool in_directory;

    if (r == 0)
        r = enter_view_namespaces(&view, error);
    if (r < 0)
        return r;
    if (!is_own_root(view.root) && (fchdir(view.root) < 0 || chroot(".") < 0))
        return error_set(error, "hook-unsafe", errno, "Can't enter the root of the workload");
    /* The directory may be open only to root or, as on NFS, only to the user. */
    in_directory = fchdir(view.directory) == 0;
    r = lock_rights();
    if (r == 0)
        r = take_workload_user(&view);
    if (r == 0)
        r = take_workload_capabilities(view.credentials.capabilities);
    if (r == 0)
        r = lock_rights();
    if (r < 0)
        return error_set(error, "hook-unsafe", r, "Can't take on the rights of user %u",
                         view.credentials.users[EFFECTIVE_ID]);
    if (!in_directory && fchdir(view.directory) < 0)
        return error_set(error, "hook-unsafe", errno, "Can't enter the directory of the workload");
    return 0;
}

int workload_enter_network(const struct hook_attempt *attempt, struct error *error)
{
    const struct credentials nobody = {.users[EFFECTIVE_ID] = NOBODY_ID,
                                       .groups[EFFECTIVE_ID] = NOBODY_ID};
    CLEANUP(workload_view_done) struct workload_view view;
    int r = workload_view_open(attempt, 1U << NAMESPACE_NETWORK, &view, error);

    if (r == 0)
        r = enter_view_namespaces(&view, error);
    if (r < 0)
        return r;
    /* This fails for an ordinary user, and in a user namespace that lacks the id. */
    r = credentials_assume(&nobody);
    if (r == 0 || r == -EPERM || r == -EINVAL)
        r = limit_capabilities(0, 0, 0);
    if (r == 0)
        r = lock_rights();
    return r < 0 ? error_set(error, "hook-unsafe", r, "Can't give up rights") : 0;
}
