/* SPDX-License-Identifier: Apache-2.0 */
/* Searches all runtimes for one container. */
#include <errno.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/container/record.h"
#include "host/container/runtime.h"
#include "host/container/search.h"

DEFINE_CLEANUP(free_runtime, struct runtime *, runtime_free)

static int find_at_endpoint(const char *endpoint, const char *text, struct container *ret,
                            struct error *error)
{
    CLEANUP(free_runtime) struct runtime *runtime = NULL;
    int r = runtime_open(endpoint, RUNTIME_TIMEOUT_MSEC, &runtime, error);

    return r < 0 ? r : runtime_find(runtime, text, ret, error);
}

/* Asks all runtimes of this machine. The search continues after one that doesn't answer; the final
 * error names it. */
static int find_at_sockets(const char *text, struct container *ret, struct buffer *searched,
                           struct error *error)
{
    CLEANUP(free_sockets) char **sockets = runtime_sockets();

    for (size_t i = 0; sockets[i]; i++) {
        CLEANUP(error_done) struct error own = ERROR_INIT;
        int r = find_at_endpoint(sockets[i], text, ret, &own);
        bool missing;

        if (r == 0)
            return 0;
        missing = error_is(&own, "container-missing");
        /* A "container-" error means that this runtime has answered, for example that the container
         * has ended. "Not found" would hide that. */
        if (!missing && (r == -EINTR || text_starts_with(own.code, "container-"))) {
            error_move(error, &own);
            return r;
        }
        searched_add(searched, "%s%s%s", sockets[i], missing ? "" : ": ",
                     missing ? "" : own.message);
    }
    return container_missing_error(searched, text, error);
}

int container_find(const char *endpoint, const char *state_directory, const char *text,
                   struct container *ret, struct error *error)
{
    CLEANUP(buffer_done) struct buffer searched = SEARCHED_INIT;
    CLEANUP(error_done) struct error own = ERROR_INIT;
    int r;

    if (endpoint)
        return find_at_endpoint(endpoint, text, ret, error);
    r = state_find(text, state_directory, ret, &searched, &own);
    if (error_is(&own, "container-missing"))
        return find_at_sockets(text, ret, &searched, error);
    if (r < 0)
        error_move(error, &own);
    return r;
}
