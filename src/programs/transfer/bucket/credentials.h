/* SPDX-License-Identifier: Apache-2.0 */
/* What shows a server who we are: keys, a bearer token, or nothing. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "data/copy/sha256.h"

struct credentials {
    char *key_id, *secret;
    char *session_token; /* of temporary keys, or a SAS of Azure */
    char *bearer;        /* instead of keys, for Google and Azure */
    char *source;        /* for messages: where they come from, or where none were found */
    int64_t lifetime;    /* seconds from when they were issued; 0: no end is known */
    unsigned generation; /* counts the changes within a keyring */
    bool awaited;        /* anonymous so far, but a metadata service may still be starting */
};

#define CREDENTIALS_INIT ((struct credentials){0})

bool credentials_are_anonymous(const struct credentials *credentials);
bool credentials_equal(const struct credentials *a, const struct credentials *b);
struct credentials credentials_copy(const struct credentials *credentials);

/* Replaces the contents of `to`, and leaves `from` empty. */
void credentials_move(struct credentials *to, struct credentials *from);

/* Sets the lifetime from a time of RFC 3339. Returns false if that is malformed. */
bool credentials_set_expiry(struct credentials *credentials, const char *expiry, int64_t now);

/* Returns the text of a server for a message: printable, short, and with "***" instead of these
 * credentials and of `other_secret`, which may be NULL. The caller frees it. */
char *credentials_hide(const struct credentials *credentials, const char *other_secret,
                       const char *text);

/* Returns the HMAC-SHA256 of a text. */
struct sha256 credentials_hmac(const void *key, size_t key_length, const char *text);

void credentials_done(struct credentials *credentials);
