/* SPDX-License-Identifier: Apache-2.0 */
/* Implements the rule of authority.h. It only knows credentials, no processes or images. */
#include <errno.h>
#include <linux/capability.h>
#include <linux/securebits.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "operations/restore/container/authority.h"

void authority_done(struct authority *authority)
{
    credentials_done(&authority->credentials);
    filter_list_done(&authority->filters);
}

/*
 * The capabilities that a thread may have from its program file. The kernel gives them to the code
 * of that program. But a snapshot also restores memory, and a forged one could run any code with
 * them. So only those count that servers and ping need, and none that gives access to files,
 * processes or users.
 */
#define FROM_PROGRAMS (UINT64_C(1) << CAP_NET_BIND_SERVICE | UINT64_C(1) << CAP_NET_RAW)

static int check_capabilities(const struct authority *authority, const struct credentials *thread,
                              uint64_t program, const char *who, struct error *error)
{
    const uint64_t *own = authority->credentials.capabilities;
    const uint64_t given_by_program = authority->credentials.no_new_privileges
                                          ? 0
                                          : program & own[CAPABILITIES_BOUNDING] & FROM_PROGRAMS;
    /* The bounding set limits what programs can get that are started later, and inheritable
     * capabilities only matter for such programs. So the limit for both is the target's bounding
     * set. What a thread can use at once must be in the target's permitted set, or come from a
     * program file that would also give it to the target. */
    const uint64_t limits[CAPABILITY_SETS] = {
        [CAPABILITIES_INHERITABLE] = own[CAPABILITIES_BOUNDING] | own[CAPABILITIES_INHERITABLE],
        [CAPABILITIES_PERMITTED] = own[CAPABILITIES_PERMITTED] | given_by_program,
        [CAPABILITIES_EFFECTIVE] = own[CAPABILITIES_PERMITTED] | given_by_program,
        [CAPABILITIES_BOUNDING] = own[CAPABILITIES_BOUNDING],
        [CAPABILITIES_AMBIENT] = own[CAPABILITIES_PERMITTED],
    };

    for (unsigned i = 0; i < CAPABILITY_SETS; i++) {
        uint64_t more = thread->capabilities[i] & ~limits[i];
        CLEANUP(free_ptr) char *names = more ? capability_names(more) : NULL;

        if (more)
            return error_set(error, "target-privileges", EPERM,
                             "%s has capabilities that the target lacks (%s set): %s", who,
                             capability_set_name(i), names);
    }
    return 0;
}

static int check_users(const struct authority *authority, const struct credentials *thread,
                       const char *who, struct error *error)
{
    const struct credentials *own = &authority->credentials;

    for (size_t i = 0; !credentials_have(own, CAP_SETUID) && i < CREDENTIAL_IDS; i++) {
        if (!credentials_have_user(own, thread->users[i]))
            return error_set(error, "target-privileges", EPERM,
                             "%s is user %u, but the target is user %u and lacks CAP_SETUID", who,
                             thread->users[i], own->users[0]);
    }
    return 0;
}

static int check_groups(const struct authority *authority, const struct credentials *thread,
                        const char *who, struct error *error)
{
    if (credentials_have(&authority->credentials, CAP_SETGID))
        return 0;
    for (size_t i = 0; i < CREDENTIAL_IDS + thread->more_group_count; i++) {
        uint32_t group =
            i < CREDENTIAL_IDS ? thread->groups[i] : thread->more_groups[i - CREDENTIAL_IDS];

        if (!credentials_have_group(&authority->credentials, group))
            return error_set(error, "target-privileges", EPERM,
                             "%s is in group %u, but the target is not and lacks CAP_SETGID", who,
                             group);
    }
    return 0;
}

/* Checks no_new_privs and securebits. */
static int check_flags(const struct authority *authority, const struct credentials *thread,
                       const char *who, struct error *error)
{
    if (authority->credentials.no_new_privileges && !thread->no_new_privileges)
        return error_set(error, "target-privileges", EPERM,
                         "%s could gain privileges, but the target can't (no_new_privs)", who);
    /* Without CAP_SETPCAP a process can set only one securebit, which keeps capabilities over a
     * change of user. */
    if (thread->secure_bits & ~(unsigned)SECBIT_KEEP_CAPS &&
        !credentials_have(&authority->credentials, CAP_SETPCAP))
        return error_set(error, "target-privileges", EPERM,
                         "%s has securebits (%#x) that need CAP_SETPCAP, which the target lacks",
                         who, thread->secure_bits);
    return 0;
}

int authority_check_label(const struct authority *authority, const struct credentials *thread,
                          const char *who, struct error *error)
{
    const char *own = authority->credentials.label;

    if (!own || text_equal(own, thread->label))
        return 0;
    return error_set(error, "target-privileges", EPERM,
                     "%s has the security label %s, but the target has %s", who,
                     thread->label ? thread->label : "unconfined", own);
}

int authority_check(const struct authority *authority, const struct credentials *thread,
                    uint64_t program, const char *who, struct error *error)
{
    int r = check_users(authority, thread, who, error);

    if (r == 0)
        r = check_capabilities(authority, thread, program, who, error);
    if (r == 0)
        r = check_groups(authority, thread, who, error);
    if (r == 0)
        r = check_flags(authority, thread, who, error);
    return r;
}
