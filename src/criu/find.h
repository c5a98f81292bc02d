/* SPDX-License-Identifier: Apache-2.0 */
/* Finds a CRIU that works on this machine. Its version number does not say whether it works on a
 * kernel, so each candidate has to pass a trial: it saves a small process that listens on a TCP
 * socket. The result is remembered until the machine is restarted or the program changes. One that
 * has failed is tried again if there is no other. */
#pragma once

#include <stdbool.h>

#include "basic/error.h"

struct criu_installation {
    char *path;
    unsigned version; /* major * 10000 + minor * 100 + patch */
    bool private_copy;
    /* Descriptor of CRIU's cache of kernel features (criu/inside/core/kernel-cache.h), for a CRIU
     * that works where the file is out of sight; 0: none. */
    int kernel_cache;
};

/* Earlier versions have a known vulnerability ("criu-advisory"). */
enum { CRIU_ADVISED_VERSION = 40201 };

/*
 * Returns the first candidate that passes: $STASIS_CRIU (then no other is tried), `criu` in PATH,
 * the private copy that `snapshotctl setup` installs. If the one in PATH is older than
 * CRIU_ADVISED_VERSION, the private copy comes first. The caller releases it with
 * criu_installation_done(). Errors: "not-root", "criu-missing", "criu-unusable" (the message says
 * why each candidate has failed).
 */
int criu_find(struct criu_installation *ret_installation, struct error *error);

void criu_installation_done(struct criu_installation *installation);
