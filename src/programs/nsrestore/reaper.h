/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The parent of CRIU in the pid namespace of the target.
 *
 * If CRIU fails or is killed, its children become orphans. Without the reaper, the first process of
 * the target would inherit them, and many programs never reap foreign children. So the reaper kills
 * and reaps them, also if nsrestore itself is killed. After a successful restore it just ends, and
 * the first process of the target inherits the restored processes.
 */
#pragma once

#include <sys/types.h>

#include "base/basic/error.h"
#include "host/criu/launch.h"

struct reaper {
    pid_t pid; /* in the pid namespace of nsrestore */
    int line; /* a pipe to the reaper. If it is closed before reaper_release(), the reaper kills the
               * restored processes. It hangs up when the reaper ends. */
};

#define REAPER_INIT ((struct reaper){.pid = -1, .line = -1})

/* Starts the reaper, which starts CRIU. `carrier`: see base/protocol/nsrestore.h. */
int reaper_start(const struct criu_launch *launch, int carrier, struct reaper *ret_reaper,
                 struct error *error);

/* After a successful restore: the reaper ends, and the restored processes continue. */
void reaper_release(struct reaper *reaper);

/* After a failure: the reaper kills and reaps all processes that CRIU has created. Waits for that.
 */
void reaper_finish(struct reaper *reaper);
