/* SPDX-License-Identifier: Apache-2.0 */
/* Checks the rights of this process: capabilities, and what restricts them (seccomp filters,
 * no_new_privs and security modules). */
#include <errno.h>
#include <linux/capability.h>
#include <stdint.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/security-module.h"
#include "operations/doctor/machine.h"
#include "operations/doctor/small-file.h"

#ifndef CAP_CHECKPOINT_RESTORE
#define CAP_CHECKPOINT_RESTORE 40
#endif

#define CGROUP2_MAGIC 0x63677270

/* Of ordinary containers in the policies of Red Hat and Bottlerocket, without categories. */
#define CONTAINER_LABEL "system_u:system_r:container_t:s0"

struct capability {
    unsigned number;
    const char *name;
    enum finding_level missing;
    const char *use;
};

static const struct capability capabilities[] = {
    {CAP_SYS_ADMIN, "CAP_SYS_ADMIN", FINDING_FAILURE, "is needed to create namespaces and mounts"},
    {CAP_SYS_PTRACE, "CAP_SYS_PTRACE", FINDING_FAILURE,
     "is needed to stop and read other processes"},
    {CAP_DAC_OVERRIDE, "CAP_DAC_OVERRIDE", FINDING_WARNING,
     "is needed to open files of other users"},
    {CAP_DAC_READ_SEARCH, "CAP_DAC_READ_SEARCH", FINDING_NOTE, "is needed to open files by handle"},
    {CAP_CHOWN, "CAP_CHOWN", FINDING_WARNING, "is needed to restore the owner of files"},
    {CAP_FOWNER, "CAP_FOWNER", FINDING_WARNING, "is needed to restore the mode of files"},
    {CAP_SETUID, "CAP_SETUID", FINDING_WARNING, "is needed to restore processes of other users"},
    {CAP_SETGID, "CAP_SETGID", FINDING_WARNING, "is needed to restore processes of other groups"},
    {CAP_SETPCAP, "CAP_SETPCAP", FINDING_WARNING,
     "is needed to restore the capabilities of processes"},
    {CAP_KILL, "CAP_KILL", FINDING_WARNING, "is needed to signal processes of other users"},
    {CAP_NET_ADMIN, "CAP_NET_ADMIN", FINDING_WARNING,
     "is needed to restore sockets and TCP connections"},
    {CAP_SYS_CHROOT, "CAP_SYS_CHROOT", FINDING_WARNING, "is needed to restore mount namespaces"},
    {CAP_MKNOD, "CAP_MKNOD", FINDING_NOTE, "is needed to restore device files"},
    {CAP_IPC_LOCK, "CAP_IPC_LOCK", FINDING_NOTE, "is needed to restore locked memory"},
    {CAP_SYS_TIME, "CAP_SYS_TIME", FINDING_WARNING, "is needed to continue the monotonic clock"},
    {CAP_SYS_RESOURCE, "CAP_SYS_RESOURCE", FINDING_NOTE,
     "is needed to restore resource limits above those of this process"},
    {CAP_SYS_NICE, "CAP_SYS_NICE", FINDING_NOTE,
     "is needed to restore priorities and processor affinity"},
    {CAP_CHECKPOINT_RESTORE, "CAP_CHECKPOINT_RESTORE", FINDING_NOTE,
     "lets Stasis set process ids without CAP_SYS_ADMIN"},
};

static uint64_t effective_capabilities(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[_LINUX_CAPABILITY_U32S_3] = {0};

    if (syscall(SYS_capget, &header, data) < 0)
        return 0;
    return data[0].effective | (uint64_t)data[1].effective << 32;
}

static void examine_capabilities(struct findings *findings)
{
    uint64_t effective = effective_capabilities();
    size_t missing = 0;

    for (size_t i = 0; i < sizeof capabilities / sizeof capabilities[0]; i++) {
        if (effective & UINT64_C(1) << capabilities[i].number)
            continue;
        missing++;
        findings_add(findings, "capability-missing", capabilities[i].missing,
                     "%s is missing; it %s", capabilities[i].name, capabilities[i].use);
    }
    if (missing == 0)
        findings_add(findings, "capabilities", FINDING_OK, "All required capabilities are present");
}

static void examine_restrictions(struct findings *findings)
{
    if (small_file_number("/proc/self/status", "Seccomp") > 0)
        findings_add(findings, "seccomp", FINDING_WARNING,
                     "A seccomp filter of a container or a systemd unit applies to this process");
    else
        findings_add(findings, "seccomp", FINDING_OK, "No seccomp filter applies");
    if (small_file_number("/proc/self/status", "NoNewPrivs") > 0)
        findings_add(findings, "no-new-privileges", FINDING_NOTE,
                     "no_new_privs is set on this process");
}

static void examine_cgroups(struct findings *findings)
{
    struct statfs fs;

    /* With version 1 and in hybrid mode, this path is a tmpfs with the hierarchies below it. */
    if (statfs("/sys/fs/cgroup", &fs) < 0)
        findings_add(findings, "cgroups", FINDING_NOTE, "Control groups are not mounted");
    else if ((uint64_t)fs.f_type == CGROUP2_MAGIC)
        findings_add(findings, "cgroups", FINDING_OK, "Control groups version 2");
    else
        findings_add(findings, "cgroups", FINDING_NOTE, "Control groups version 1 or hybrid");
}

static void examine_selinux(struct findings *findings, const char *label)
{
    CLEANUP(error_done) struct error denial = ERROR_INIT;
    int enforcing = selinux_is_enforcing(), r = selinux_check_restore(CONTAINER_LABEL, &denial);

    if (enforcing == 0)
        findings_add(findings, "security-module", FINDING_OK,
                     "SELinux is permissive; restored processes get their labels");
    else if (r < 0 && r != -EINVAL)
        findings_add(findings, "label-restore", FINDING_WARNING,
                     "Other containers can't be restored on this machine: %s", denial.message);
    else
        findings_add(findings, "security-module", FINDING_WARNING,
                     "SELinux %s enforcing, and may deny a restore; this process has the label %s",
                     enforcing > 0 ? "is" : "may be", label);
}

static void examine_security_modules(struct findings *findings)
{
    CLEANUP(free_ptr) char *label = small_file_line("/proc/self/attr/current");
    const enum security_module module = security_module_find();

    /* Both modules also have a mode that only logs (permissive, complain), which does no harm. */
    if (label && module == SECURITY_MODULE_SELINUX)
        examine_selinux(findings, label);
    else if (label && text_ends_with(label, "(enforce)"))
        findings_add(findings, "security-module", FINDING_WARNING,
                     "An AppArmor profile restricts this process: %s", label);
    else if (module == SECURITY_MODULE_APPARMOR)
        findings_add(findings, "security-module", FINDING_OK,
                     "AppArmor does not restrict this process; restored processes get their "
                     "profiles");
    else
        findings_add(findings, "security-module", FINDING_OK,
                     "No security module restricts this process");
}

void examine_rights(struct findings *findings)
{
    examine_capabilities(findings);
    examine_restrictions(findings);
    examine_cgroups(findings);
    examine_security_modules(findings);
}
