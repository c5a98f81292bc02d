/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/machine-shm.h"

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"
#include "data/model/listing.h"
#include "host/files/path.h"

#define SHM_DIRECTORY "/dev/shm"
#define MULTIPATH_FOLDER "multipath" /* of multipathd, which many servers run */

static const char *const model_settings[] = {"*.model", "*.json",  "*.yaml",
                                             "*.yml",   "*.jinja", NULL};

static bool is_named_in_text(const char *path, const char *const *texts)
{
    for (; texts && *texts; texts++) {
        const char *found = strstr(*texts, path);

        if (found && strchr(" \t\n,:;\"')", found[strlen(path)]))
            return true;
    }
    return false;
}

bool machine_shm_may_have_model(const struct workload_request *request)
{
    CLEANUP(close_fd) int directory = open(SHM_DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    CLEANUP(name_list_done) struct name_list list = NAME_LIST_INIT;

    if (directory < 0 || name_list_read(directory, &list) < 0)
        return false;
    for (size_t i = 0; i < list.count; i++) {
        CLEANUP(free_ptr) char *path = path_join(SHM_DIRECTORY, list.names[i]);
        struct statx st;

        if (text_equal(list.names[i], MULTIPATH_FOLDER))
            continue;
        /* A file server that doesn't answer must not block this. */
        if (statx(directory, list.names[i],
                  AT_SYMLINK_NOFOLLOW | AT_NO_AUTOMOUNT | AT_STATX_DONT_SYNC, STATX_TYPE, &st) < 0)
            continue;
        if (S_ISDIR(st.stx_mode) || S_ISLNK(st.stx_mode) ||
            model_name_classify(path) != MODEL_NAME_OTHER ||
            pattern_matches_any(path, model_settings) || is_named_in_text(path, request->command) ||
            is_named_in_text(path, request->environment) ||
            is_named_in_text(path, (const char *const *)environ))
            return true;
    }
    return false;
}
