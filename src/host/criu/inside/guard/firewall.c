/* SPDX-License-Identifier: Apache-2.0 */
/* Notes in the undo log by which table of nftables CRIU blocks the connections that it saves. */
#include <dlfcn.h>
#include <string.h>

#include "host/criu/inside/core/inside.h"
#include "host/criu/inside/guard/undo-log.h"

struct nft_ctx;

/* A function of libnftables, which CRIU is linked with. */
EXPORTED int nft_run_cmd_from_buffer(struct nft_ctx *context, const char *command);

EXPORTED int nft_run_cmd_from_buffer(struct nft_ctx *context, const char *command)
{
    static const char create[] = "create table inet ", delete[] = "delete table inet ";
    int (*next)(struct nft_ctx *, const char *) =
        (int (*)(struct nft_ctx *, const char *))dlsym(RTLD_NEXT, "nft_run_cmd_from_buffer");
    int r = next ? next(context, command) : -1;

    if (r == 0 && strncmp(command, create, strlen(create)) == 0)
        undo_log_set_table(command + strlen(create));
    else if (r == 0 && strncmp(command, delete, strlen(delete)) == 0)
        undo_log_set_table("");
    return r;
}
