/* SPDX-License-Identifier: Apache-2.0 */
/* How checkpoint, preflight and restore name a container. Each example needs its own command. */
#pragma once

#include "programs/snapshotctl/command.h"

#define OPTION_RUNTIME(command)                                                                   \
    {                                                                                             \
        .name = "runtime", .value = "SOCKET", .type = VALUE_TEXT, .completion = COMPLETE_FILE,    \
        .help = "CRI socket of the container runtime that runs the --container",                  \
        .more = "Needed only if the socket is at an unusual path. By default, snapshotctl finds " \
                "the containers of all runtimes on this machine.",                                \
        .example = "snapshotctl " command " --runtime /run/crio/crio.sock"                        \
    }
#define OPTION_RUNTIME_STATE(command)                                                        \
    {                                                                                        \
        .name = "runtime-state", .value = "DIR", .type = VALUE_TEXT,                         \
        .completion = COMPLETE_DIRECTORY,                                                    \
        .help = "State directory of the container runtime that runs the --container",        \
        .more = "Needed only if runc, crun or containerd keeps its state outside the usual " \
                "directories below /run.",                                                   \
        .example = "snapshotctl " command " --runtime-state /run/user/0/runc"                \
    }

#define CONTAINER_MORE                                                                        \
    "NAME is the name of the container, its id or the beginning of its id; for a Kubernetes " \
    "container also NAMESPACE/POD/CONTAINER. Works with containers of containerd, Docker, "   \
    "podman, runc and crun; CRI-O has not been tested. Containers of runc, crun and ctr "     \
    "have only ids."
