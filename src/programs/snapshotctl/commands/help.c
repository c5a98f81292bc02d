/* SPDX-License-Identifier: Apache-2.0 */
#include <string.h>

#include "programs/snapshotctl/help.h"
#include "programs/snapshotctl/invocation.h"

int command_help(const struct invocation *invocation, struct error *error)
{
    const char *name = operand_at(invocation, 0);
    const struct command *command = name ? command_find(name) : NULL;

    if (!name) {
        help_overview(stdout);
        return 0;
    }
    if (command) {
        help_command(stdout, command);
        return 0;
    }
    return command_unknown(name, error);
}
