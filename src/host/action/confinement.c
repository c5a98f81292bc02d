/* SPDX-License-Identifier: Apache-2.0 */
#include "host/action/confinement.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/filter.h>
#include <linux/keyctl.h>
#include <linux/seccomp.h>
#include <string.h>
#include <sys/param.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/syscall.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/cgroups.h"
#include "base/proc/credentials.h"
#include "base/proc/parse.h"
#include "base/proc/process.h"
#include "base/proc/resource-limits.h"
#include "base/proc/security-module.h"
#include "host/action/enter.h"

enum { SETTINGS_MAXIMUM = 1 << 20 };

void confinement_done(struct confinement *confinement)
{
    filter_list_done(&confinement->filters);
    free(STEAL_PTR(confinement->label));
}

/* Turns the error of a function that restores also use into one whose advice is about hooks. */
static int report_as_unsafe(int result, struct error *error)
{
    if (result < 0 && !error_is(error, "process-gone"))
        error->code = "hook-unsafe";
    return result;
}

/* A process with a filter can't read those of others. In a container that restores itself it need
 * not: all processes of a container begin with the same filters, and can only add more. */
static int read_workload_filters(const struct hook_attempt *attempt, const struct credentials *its,
                                 const struct credentials *own, struct filter_list *ret,
                                 struct error *error)
{
    if (its->seccomp == SECCOMP_MODE_DISABLED)
        return 0;
    if (its->seccomp != SECCOMP_MODE_FILTER)
        return error_set(error, "hook-unsafe", EPERM, "The workload is in seccomp's strict mode");
    if (own->seccomp == SECCOMP_MODE_DISABLED)
        return report_as_unsafe(filter_list_read(attempt->target->pid, ret, error), error);
    if (own->filters > 0 && own->filters == its->filters && cgroups_are_shared(attempt->process))
        return 0;
    return error_set(error, "hook-unsafe", EPERM,
                     "Can't read the seccomp filters of the workload, because Stasis runs with a "
                     "filter itself");
}

static int choose_command_label(const struct credentials *its, const struct credentials *own,
                                struct confinement *confinement, struct error *error)
{
    if (!its->label || text_equal(its->label, own->label)) {
        confinement->label = text_copy("");
    } else if (security_module_find() == SECURITY_MODULE_APPARMOR) {
        confinement->attribute = "self/attr/apparmor/exec";
        confinement->label = text_format("exec %s", its->label);
    } else if (security_module_find() == SECURITY_MODULE_SELINUX) {
        confinement->attribute = "self/attr/exec";
        confinement->label = text_copy(its->label);
    } else {
        return error_set(error, "hook-unsafe", EPERM,
                         "The workload has the label '%s' of an unknown security module",
                         its->label);
    }
    return 0;
}

int confinement_read(const struct hook_attempt *attempt, struct confinement *ret,
                     struct error *error)
{
    CLEANUP(close_fd) int self = open("/proc/self", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(credentials_done) struct credentials its = CREDENTIALS_INIT, own = CREDENTIALS_INIT;
    struct confinement confinement = {.attribute = ""};
    int r = credentials_read_at(attempt->process, attempt->target->pid, &its, error);

    if (r == 0)
        r = credentials_read_at(self, getpid(), &own, error);
    if (r == 0)
        r = choose_command_label(&its, &own, &confinement, error);
    if (r == 0)
        r = read_workload_filters(attempt, &its, &own, &confinement.filters, error);
    if (r < 0)
        confinement_done(&confinement);
    else
        *ret = confinement;
    return r;
}

/* No limit exceeds our own hard one. */
static int copy_resource_limits(int process)
{
    struct rlimit wanted[RLIM_NLIMITS], limit;
    const int count = resource_limits_read(process, wanted);

    if (count < 0)
        return count;
    for (unsigned resource = 0; resource < (unsigned)count; resource++) {
        if (getrlimit(resource, &limit) < 0)
            return -EINVAL;
        limit.rlim_cur = MIN(wanted[resource].rlim_cur, limit.rlim_max);
        limit.rlim_max = MIN(wanted[resource].rlim_max, limit.rlim_max);
        if (setrlimit(resource, &limit) < 0)
            return -errno;
    }
    return 0;
}

/* The agent is protected from the OOM killer. A command that inherited that would have the workload
 * killed in its place. Only lowering the value can fail, which leaves the command less protected.
 */
static void copy_oom_score(int process)
{
    CLEANUP(close_fd) int own = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);
    CLEANUP(free_ptr) char *text = NULL;

    if (own >= 0 && file_read(process, "oom_score_adj", SETTINGS_MAXIMUM, &text, NULL) == 0)
        (void)file_write_all(own, text, strlen(text));
}

static void copy_file_mask(int process)
{
    CLEANUP(free_ptr) char *text = NULL;
    char *rest = file_read(process, "status", SETTINGS_MAXIMUM, &text, NULL) < 0 ? NULL : text;
    const char *line, *value;
    uint64_t mask;

    while (rest && (line = parse_line(&rest))) {
        if ((value = parse_value(line, "Umask")) && parse_number(value, 8, &mask) == 0)
            (void)umask((mode_t)mask);
    }
}

static int install_workload_filters(const struct filter_list *list, struct error *error)
{
    for (size_t i = 0; i < list->count; i++) {
        const struct sock_fprog program = {
            .len = (unsigned short)(list->filters[i].length / FILTER_INSTRUCTION_BYTES),
            .filter = (void *)list->filters[i].code};

        if (prctl(PR_SET_SECCOMP, SECCOMP_MODE_FILTER, &program) < 0)
            return error_set(error, "hook-unsafe", errno,
                             "Can't install the seccomp filters of the workload");
    }
    return 0;
}

int confinement_enter(const struct hook_attempt *attempt, const struct confinement *confinement,
                      struct error *error)
{
    int r = report_as_unsafe(cgroups_join(attempt->process, error), error);

    if (r < 0)
        return r;
    copy_oom_score(attempt->process);
    copy_file_mask(attempt->process);
    /* The keys of our session stay behind. If a filter forbids this call, it forbids using them. */
    if (syscall(SYS_keyctl, KEYCTL_JOIN_SESSION_KEYRING, NULL) < 0 && errno != ENOSYS &&
        errno != EPERM)
        return error_set(error, "hook-unsafe", errno, "Can't leave the session keyring");
    r = copy_resource_limits(attempt->process);
    if (r < 0)
        return error_set(error, "hook-unsafe", r, "Can't take on the limits of the workload");
    r = workload_enter(attempt, ENTER_ALL_NAMESPACES, error);
    return r < 0 ? r : install_workload_filters(&confinement->filters, error);
}
