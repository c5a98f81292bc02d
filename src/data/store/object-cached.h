/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The object store: documents of versions in the cache of this machine. A document says nothing on
 * whether its version still exists. So it is used only by a caller that knows the digest of the
 * version (store_options), and only while the store is away.
 */
#pragma once

#include "data/store/object.h"

/* Returns the digest of a version, which also names its document in the cache. It covers the name
 * of the tag and all bytes of the snapshot, and stays when the document gets new keys. */
struct sha256 version_digest(const char *tag, const struct artifact *artifact);

/* Adds the document of an open version to the cache. Returns the digest of the version. */
struct sha256 version_cache_document(const struct store_version *version, const char *id,
                                     const char *number);

/* tag_load() for a version, with the cached document if the store is away. */
int version_tag_load(struct object_store *store, const char *name, struct tag_list *list,
                     struct error *error);
