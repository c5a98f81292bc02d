/* SPDX-License-Identifier: Apache-2.0 */
/* Services of systemd. */
#pragma once

#include <sys/types.h>

/* Returns the name of the service whose main process is `pid`, if systemd starts that again after
 * it was killed, or else NULL. The caller frees it. */
char *service_restarting(pid_t pid);

/* Returns the name of the system's service that this process belongs to, or NULL. The caller frees
 * it. */
char *service_of_self(void);

/* Returns the properties of a service, each as a line NAME=VALUE, or NULL if systemd does not
 * answer. The caller frees them. */
char *service_show(const char *name);
