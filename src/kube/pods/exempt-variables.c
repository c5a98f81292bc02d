/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/exempt-variables.h"

#include <fnmatch.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"

bool variable_is_own(const char *name)
{
    static const char *const own[] = {
        "STASIS_*",
        /* the protocols */
        "DYN_CHECKPOINT_*", "DYNAMO_CHECKPOINT_*", "DYN_SNAPSHOT_*", "CUDA_CHECKPOINT_JOB_FILE",
        VARIABLE_CONTROL, VARIABLE_STANDBY, VARIABLE_READY_FILE, VARIABLE_MARKER,
        /* the settings of the entry point */
        VARIABLE_AGENT_TIMEOUT, VARIABLE_SOURCE, VARIABLE_WAIT, "SKIP_WAIT_FOR_CHECKPOINT",
        "RESTORE_TRIGGER", "RESTORE_WAIT_TIMEOUT", "CUDA_PLUGIN_DIR", "CRIU_AUTO_DEDUP",
        "CRIU_LAZY_PAGES", "CRIU_LOG_LEVEL", "CRIU_SKIP_IN_FLIGHT", "CRIU_TIMEOUT", "CRIU_WORK_DIR",
        NULL};

    return pattern_matches_any(name, own);
}

bool variable_shapes_snapshot(const char *name)
{
    return text_starts_with(name, "STASIS_");
}

bool variable_is_of_controller(const json_t *pod, const char *name)
{
    if (text_starts_with(name, "LWS_"))
        return kube_label(pod, "leaderworkerset.sigs.k8s.io/name") != NULL;
    return text_starts_with(name, "GROVE_") && kube_label(pod, "grove.io/podclique");
}

json_t *may_differ_list(const char *patterns)
{
    CLEANUP(free_ptr) char *list = text_copy(patterns ? patterns : "");
    json_t *split = json_array();

    for (char *rest = list, *one; (one = strtok_r(NULL, ", \n", &rest));) {
        if (text_ends_with(one, "/"))
            one[strlen(one) - 1] = 0;
        (void)json_array_append_new(split, json_string(one));
    }
    return split;
}

bool name_may_differ(const char *patterns, const char *name)
{
    json_auto_t *list = may_differ_list(patterns);

    for (size_t i = 0; i < json_array_size(list); i++)
        if (fnmatch(json_string_value(json_array_get(list, i)), name, FNM_LEADING_DIR) == 0)
            return true;
    return false;
}
