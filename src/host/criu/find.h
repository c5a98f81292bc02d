/* SPDX-License-Identifier: Apache-2.0 */
/* Finds a CRIU that works on this machine and that Stasis knows. Its version number does not say
 * whether it works on a kernel, so each candidate has to pass a trial (host/criu/trial.h). The
 * result is remembered until the machine is restarted, or the program or the preloaded library
 * changes. One that has failed is tried again if there is no other. */
#pragma once

#include <jansson.h>
#include <stdbool.h>

#include "base/basic/error.h"
#include "base/basic/reporter.h"

struct criu_installation {
    char *path;
    unsigned version; /* major * 10000 + minor * 100 + patch */
    bool private_copy;
    /* Descriptor of CRIU's cache of kernel features (host/criu/inside/core/kernel-cache.h), for a
     * CRIU that works where the file is out of sight; 0: none. */
    int kernel_cache;
};

/* Earlier versions have a known vulnerability ("criu-advisory"). */
enum { CRIU_ADVISED_VERSION = 40201 };

/*
 * Returns a candidate that passes: $STASIS_CRIU (then no other is tried), or else the newer of
 * `criu` in PATH and the private copy that `snapshotctl setup` installs. A program of a bundle
 * takes the bundle's CRIU instead of the last two. Only the first may have a version that is not
 * tested. The caller releases it with criu_installation_done(). Errors: "not-root",
 * "installation-broken", "criu-missing", "criu-unusable", "criu-untested" (the last two messages
 * say why each candidate was not taken).
 */
int criu_find(struct criu_installation *ret_installation, struct error *error);

void criu_installation_done(struct criu_installation *installation);

bool criu_version_is_tested(unsigned version);

/* "4.2.1"; the caller frees it. */
char *criu_version_text(unsigned version);

/* Compares the CRIU that has taken a snapshot with this one; patch levels don't count. CRIU reads
 * the images of its earlier versions, so that is a note. But it skips what it does not know in
 * those of later ones, and processes would lack that state: "criu-version". */
int criu_check_snapshot(const struct criu_installation *installation, const json_t *manifest,
                        struct reporter *reporter, struct error *error);
