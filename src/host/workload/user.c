/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/user.h"

#include <errno.h>
#include <grp.h>
#include <pwd.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

static void fill_ids(const struct passwd *entry, struct credentials *credentials)
{
    int count = 0, r;

    /* The first call only counts the groups. Another one may be added until the second call. */
    do {
        free(credentials->more_groups);
        credentials->more_groups = allocate(((size_t)count + 1) * sizeof *credentials->more_groups);
        r = getgrouplist(entry->pw_name, entry->pw_gid, credentials->more_groups, &count);
    } while (r < 0);
    credentials->more_group_count = (size_t)count;
    for (size_t i = 0; i < CREDENTIAL_IDS; i++) {
        credentials->users[i] = entry->pw_uid;
        credentials->groups[i] = entry->pw_gid;
    }
}

int workload_user_find(const char *name, struct workload_user *ret, struct error *error)
{
    const struct passwd *entry;

    errno = 0;
    entry = getpwnam(name);
    if (!entry)
        return error_set(error, "user-missing", errno ? errno : ENOENT, "Can't find the user %s",
                         name);
    *ret = (struct workload_user){.name = text_copy(entry->pw_name),
                                  .home = text_copy(entry->pw_dir),
                                  .shell = text_copy(entry->pw_shell)};
    fill_ids(entry, &ret->credentials);
    return 0;
}

void workload_user_done(struct workload_user *user)
{
    credentials_done(&user->credentials);
    free(user->name);
    free(user->home);
    free(user->shell);
    *user = WORKLOAD_USER_INIT;
}

void workload_user_list_variables(const struct workload_user *user, json_t *list)
{
    const char *const variables[][2] = {{"HOME", user->home},
                                        {"USER", user->name},
                                        {"LOGNAME", user->name},
                                        {"SHELL", user->shell}};

    for (size_t i = 0; i < sizeof variables / sizeof *variables; i++) {
        CLEANUP(free_ptr) char *assignment = text_format("%s=%s", variables[i][0], variables[i][1]);

        (void)json_array_append_new(list, json_string_nocheck(assignment));
    }
}

int workload_user_set_environment(const struct workload_user *user)
{
    json_auto_t *list = json_array();

    workload_user_list_variables(user, list);
    for (size_t i = 0; i < json_array_size(list); i++) {
        CLEANUP(free_ptr) char *value = text_copy(json_string_value(json_array_get(list, i)));
        char *rest = value;
        const char *name = strsep(&rest, "=");

        if (setenv(name, rest, 1) < 0)
            return -errno;
    }
    return 0;
}
