/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Resolves the name of a server. libcurl would start a thread for that, which is not possible in a
 * process that forks. So this blocks until the name is resolved, and caches the addresses for a
 * minute. In a pod the API server is given by address, and nothing needs to be resolved.
 */
#pragma once

#include "base/basic/error.h"
#include "base/loop/loop.h"

struct http_resolver;

/* Creates a resolver for the host of a URL. `code` is the error code when the name can't be
 * resolved, and has to stay valid. */
struct http_resolver *http_resolver_new(const char *url, const char *code);
void http_resolver_free(struct http_resolver *resolver);

/* Returns the addresses as "HOST:PORT:ADDRESS,ADDRESS" for CURLOPT_RESOLVE, or NULL in `ret` if the
 * host is itself an address, or if only a proxy can resolve it. The text belongs to the resolver.
 */
int http_resolver_lookup(struct http_resolver *resolver, const struct loop *loop, const char **ret,
                         struct error *error);

/* Returns "HOST:PORT" of the server. */
const char *http_resolver_server(const struct http_resolver *resolver);

/* Drops the cached addresses, so that the next request resolves the name again. */
void http_resolver_forget(struct http_resolver *resolver);
