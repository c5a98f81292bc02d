/* SPDX-License-Identifier: Apache-2.0 */
/* Takes away the access of a process to this machine. For processes that talk to the network. */
#pragma once

#include "base/basic/error.h"
#include "kube/client/config.h"

/*
 * For a child process of root with a single thread. It becomes user nobody, without capabilities
 * and without a way to gain any. Its root directory has only the credentials that `config` names
 * (NULL: none) and the files for name resolution. A filter allows the system calls that a network
 * client and server needs. Open every other file before the call. "agent-rights", "agent-token"
 */
int confine(const struct kube_config *config, struct error *error);
