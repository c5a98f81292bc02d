/* SPDX-License-Identifier: Apache-2.0 */
/* What a user has to log in to a registry, and its form in the config.json of Docker. */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"

/* Members that are not known are NULL. */
struct login {
    char *user, *password; /* both or none */
    char *refresh_token;   /* for the service that gives tokens; Docker's "identitytoken" */
    char *token;           /* for the registry itself; Docker's "registrytoken" */
    char *source;          /* for messages: where it is from, or why it is missing */
    bool awaited;          /* it is empty, but a service that gives one may be starting */
};

#define LOGIN_INIT ((struct login){0})

/* Takes the login for a repository from the text of a config.json. If that leaves it to a
 * credential helper, also returns the name of that, else NULL. "store-credentials". */
int login_parse(const char *text, const char *host, const char *repository, struct login *ret_login,
                char **ret_helper, struct error *error);

/* Sets user and password from the base64 of USER:PASSWORD. Returns false if it is malformed. */
bool login_decode(struct login *login, const char *encoded);

bool login_is_empty(const struct login *login);
void login_done(struct login *login);
