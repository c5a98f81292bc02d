/* SPDX-License-Identifier: Apache-2.0 */
/* Runs one of Docker's credential helpers: `docker-credential-NAME get`. */
#pragma once

#include "programs/transfer/oci/login.h"

enum { LOGIN_HELPER_MISSING = 1 };

/* Fills the empty `login`, unless the helper has none for the host. Kills a helper that takes too
 * long. Returns 0, LOGIN_HELPER_MISSING, "store-credentials" or -ECANCELED. */
int login_helper_run(const char *name, const char *host, struct login *login, struct error *error);
