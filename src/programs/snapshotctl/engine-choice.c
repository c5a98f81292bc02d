/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/engine-choice.h"

#include <errno.h>
#include <fcntl.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/yaml/yaml-tree.h"

enum { PROFILE_MAXIMUM = 1 << 20 };

int profile_file_read(const char *path, json_t **ret_profile, struct error *error)
{
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    CLEANUP(free_ptr) char *text = NULL;
    json_auto_t *documents = NULL;
    size_t length = 0;
    int r = file_read(AT_FDCWD, path, PROFILE_MAXIMUM, &text, &length);

    for (const char *const *name = engine_names(); r == -ENOENT && *name; name++) {
        if (text_equal(path, *name))
            return error_set(error, "profile-invalid", 0,
                             "--profile takes a file. For the built-in profile, use --engine %s",
                             path);
    }
    if (r == -EFBIG)
        return error_set(error, "profile-invalid", EFBIG, "The profile %s is larger than %d MiB",
                         path, PROFILE_MAXIMUM >> 20);
    if (r < 0)
        return error_set(error, "profile-invalid", r, "Can't read the profile %s", path);
    if (yaml_parse_strict(text, length, YAML_PROFILE, &documents, &problem) < 0)
        return error_set(error, "profile-invalid", EINVAL, "%s: %s", path, problem.message);
    if (json_array_size(documents) != 1 || !json_is_object(json_array_get(documents, 0)))
        return error_set(error, "profile-invalid", EINVAL,
                         "%s must have one document with the members of a profile", path);
    *ret_profile = json_incref(json_array_get(documents, 0));
    return 0;
}

int engine_choice_read(const struct invocation *invocation, struct engine_choice *ret_choice,
                       json_t **ret_profile, struct error *error)
{
    const char *path = option_text(invocation, "profile");
    json_auto_t *profile = NULL;
    int r = path ? profile_file_read(path, &profile, error) : 0;
    const struct engine_choice choice = {.name = option_text(invocation, "engine"),
                                         .profile = profile};

    if (r < 0)
        return r;
    r = engine_choice_check(&choice, error);
    if (r < 0)
        return path ? error_wrap(error, r, "%s", path) : r;
    *ret_choice = choice;
    *ret_profile = STEAL_PTR(profile);
    return 0;
}
