/* SPDX-License-Identifier: Apache-2.0 */
/* Services of systemd. */
#pragma once

#include <sys/types.h>

/* Returns the name of the service whose main process is `pid`, if systemd starts that again after
 * it was killed, or else NULL. The caller frees it. */
char *service_restarting(pid_t pid);
