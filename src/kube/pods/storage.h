/* SPDX-License-Identifier: Apache-2.0 */
/* Where a cluster keeps its snapshots. The agent, the operator and the command line must agree. */
#pragma once

/* The values of storage.type and of DYN_CHECKPOINT_STORAGE_TYPE. */
enum storage_type { STORAGE_PVC, STORAGE_S3, STORAGE_OCI, STORAGE_AZURE };

/* By `enum storage_type`; ends with NULL. */
extern const char *const storage_type_names[];

/* Goes by the scheme. Whatever has none of an object store is in a volume. */
enum storage_type storage_type_of(const char *store);

/*
 * Returns the store of a namespace. `base`: the path or URL that is configured. `home`: the
 * namespace of the agent; may be NULL. The caller frees the text.
 *
 * Pods choose the ids, so two namespaces may choose the same one. In a common store, a pod could
 * restore, replace or expire the snapshots of another namespace. So each has URL/NAMESPACE, or a
 * directory with a name that no id can have. Only `home` uses the base directory, where ChReK and
 * Dynamo Snapshot document their snapshots.
 */
char *storage_of_namespace(const char *base, const char *namespace, const char *home);
