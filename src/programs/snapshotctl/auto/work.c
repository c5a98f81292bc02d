/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/work.h"

#include <stdlib.h>
#include <sys/param.h>

#include "data/format/layout.h"

int auto_work_open_store(const struct auto_work *work, struct store **ret_store,
                         uint64_t *ret_quota, struct error *error)
{
    const struct invocation *invocation = work->request->invocation;
    const unsigned seconds = auto_store_seconds(work->history->cold_seconds);
    /* A server may need its time to confirm a large pack. */
    CLEANUP(free_ptr)
    char *timeout = text_format("%u", work->name ? MAX(seconds, AUTO_STORE_SECONDS) : seconds);
    struct store_options options;
    int r = invocation_store_options(invocation, &options, error);

    if (r < 0)
        return r;
    /* stasis-transfer inherits the variable from this process. A value of the user stays. */
    (void)setenv("STASIS_STORE_TIMEOUT", timeout, 0);
    options.transfer.outage_seconds = seconds;
    options.shares_nothing = work->shares_nothing;
    if (ret_quota)
        *ret_quota = options.cache.quota;
    return store_open(invocation->store, &options, ret_store, error);
}

int auto_work_find_newest(const struct auto_work *work, struct store *store, uint64_t *ret_version,
                          struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    CLEANUP(free_ptr) char *version = NULL;
    int r = store_newest(store, work->id, &version, &failure);

    *ret_version = 0;
    if (r == 0)
        (void)snapshot_version_parse(version, ret_version);
    if (r == 0 || error_is(&failure, "snapshot-missing"))
        return 0;
    error_move(error, &failure);
    return r;
}

struct hooks_options auto_work_hooks(const struct auto_work *work)
{
    return (struct hooks_options){.engine = work->request->engine,
                                  .arguments = work->request->command,
                                  .environment = work->request->environment,
                                  .is_fresh = true};
}
