/* SPDX-License-Identifier: Apache-2.0 */
/* The URL of a server, as settings give it. */
#pragma once

#include <stdbool.h>

enum url_scheme { URL_SCHEME_UNKNOWN, URL_SCHEME_HTTP, URL_SCHEME_HTTPS };

struct url {
    enum url_scheme scheme;
    char *host; /* HOST or HOST:PORT, without the default port of the scheme */
    char *path; /* empty, or it begins with a slash */
};

#define URL_INIT ((struct url){0})

/* Parses "[SCHEME://]HOST[:PORT][/PATH]". Returns false if it is malformed or has a user, so a URL
 * that it accepts may appear in messages. */
bool url_parse(const char *text, struct url *ret_url);

/* Returns the host without its port. The caller frees it. */
char *url_host_name(const struct url *url);

bool url_has_port(const struct url *url);

/* Returns "http" or, also if the scheme is unknown, "https". */
const char *url_scheme_name(enum url_scheme scheme);

void url_done(struct url *url);
