/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/personality.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/installation.h"
#include "base/basic/text.h"
#include "host/criu/launch.h"
#include "operations/restore/tree.h"

/* Returns the descriptors that replace the external files, in the order of the manifest. CRIU's
 * request has the keys in the same order. */
static int *open_replacements(const struct description *saved, const struct supervisor_stdio *stdio,
                              int null)
{
    int *fds = allocate((saved->replacement_count + 1) * sizeof *fds);

    for (size_t i = 0; i < saved->replacement_count; i++) {
        const struct replacement *replacement = &saved->replacements[i];

        if (replacement->terminal)
            fds[i] = stdio->terminal;
        else if (!replacement->writes)
            fds[i] = null;
        else
            fds[i] = replacement->stdio == STDERR_FILENO ? stdio->errors : stdio->output;
    }
    return fds;
}

int start_criu_in_supervisor(const struct supervisor_stdio *stdio, void *context,
                             struct supervisor_begun *ret_begun, struct error *error)
{
    const struct tree_restore *restore = context;
    const struct restore *common = &restore->common;
    CLEANUP(close_fd) int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    CLEANUP(free_ptr) int *fds = open_replacements(common->saved, stdio, null);
    CLEANUP(free_ptr) char *inside = NULL;
    struct criu_launch launch = {
        .binary = common->criu.path,
        .plugin_directory = common->gpus.plugins,
        .images_directory = common->images,
        .work_directory = common->logs,
        .kernel_cache = common->criu.kernel_cache,
        .plugin_socket = common->gpus.plugin,
        .rights = restore->rights,
        /* As in a container, CRIU's own memory must then not be at predictable addresses. */
        .personality = common->saved->personality &
                       ~(unsigned)(restore->rights ? ADDR_NO_RANDOMIZE | ADDR_COMPAT_LAYOUT : 0),
        .inherited = fds,
        .inherited_count = common->saved->replacement_count,
        .lock = common->lock,
        .least_pid = restore->mode == WORKLOAD_OWN_PIDS ? common->helpers_after : 0,
    };
    pid_t criu;
    int r = installation_find(PART_CRIU_INSIDE, &inside, error);

    launch.inside = inside;
    if (restore->rights)
        criu_unset_login_user();
    if (r == 0 && restore->own_address_count > 0)
        r = tree_restore_add_addresses(restore, error);
    if (r == 0)
        r = criu_start_here(&launch, restore->criu_sender, &criu, error);
    if (r == 0)
        *ret_begun = (struct supervisor_begun){
            .root = -1, .main = -1, .helper = criu, .helper_socket = restore->criu_sender};
    return r;
}
