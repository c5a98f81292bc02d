/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface that each kind of store implements. It deals in names: which versions exist, who
 * uses them, and the boards. The bytes of a version are read through data/blob/blob.h. Choosing the
 * newest version, listing, deleting, retention and staging are written once for all stores.
 *
 * Callers check ids and versions first (data/format/layout.h), and use only paths that a manifest
 * permits (manifest_path_is_sound()). Functions return 0 or a negative errno, with an error code of
 * data/store/store.h.
 *
 * There are two kinds: directories (data/store/directory.h) and object stores. A version from
 * `list` may be gone when it is opened ("snapshot-missing"), and callers then ignore it.
 *
 * A capture always has a local directory, because CRIU requires one. The packer of an object store
 * takes the files from there, and the shards from a stream (data/pack/write/stream.h).
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/basic/error.h"
#include "data/format/artifact.h"
#include "data/store/board.h"

struct blobs;
struct data_key;
struct gc_options;
struct gc_result;
struct manifest;
struct packer;
struct progress;
struct store;
struct transfer;

struct snapshot_name {
    char *id;
    char *version;
};

/* The result of `list`. */
struct store_page {
    struct snapshot_name *names;
    size_t count;
};

#define STORE_PAGE_INIT ((struct store_page){0})

/* The lease of a published version. A directory can't be removed meanwhile. An object store takes
 * no notice of readers, but keeps what was deleted for some hours. */
struct store_version {
    struct store *store;

    /* The directory with all files, if the store is a local directory; else -1. A caller may take
     * ownership of the descriptor. The version then remains in use until the descriptor is
     * closed. */
    int directory;

    const struct snapshot_objects *objects; /* NULL, unless it is in an object store */
    const struct artifact *artifact;        /* the same; see artifact_copy_protection() */
    const struct data_key *key;             /* of these objects; NULL: they are not encrypted */
    const char *signer, *wrapper; /* ids of the trusted and the encryption key; NULL: none */
};

/* What a version shows without its key. */
struct version_outline {
    json_t *json; /* see outline_read() */
    struct artifact artifact;
    struct snapshot_objects objects;
};

/* A version that is being written. */
struct store_upload {
    struct store *store;
    char *version; /* reserved for this upload */
    int directory; /* for the files, if the store is a local directory; else -1 */

    /* Of an object store, else NULL. It belongs to the upload, and may send files ahead. */
    struct packer *packer;
    const struct data_key *key; /* with which the packer encrypts; NULL: it does not */
};

/* What `publish` makes a version of. */
struct store_contents {
    int directory;                   /* has the sealed files: that of the upload, if it has one */
    const struct manifest *manifest; /* lists them */
    const char *text, *sum;          /* of manifest.json and manifest.sum */
    const struct progress *progress; /* of sending; may be NULL */

    /* Optional, for an object store: replaces packer_finish() and all of the above. Sends the
     * objects that the store lacks, and names all. It is called again if a collection may have
     * removed some meanwhile. The store releases the objects. */
    int (*send)(void *context, struct snapshot_objects *ret_objects, struct error *error);
    void *context;
    const struct data_key *key; /* of the objects of `send`; NULL: they are not encrypted */
};

struct store_stat {
    uint64_t bytes;    /* length of a file, or total length of all files */
    uint64_t occupied; /* disk space that removing it frees */
};

struct store_ops {
    /* Adds the names of published versions to `page`, in any order. Includes damaged versions, but
     * not those that are being written or removed. `id` NULL: all ids. */
    int (*list)(struct store *store, const char *id, struct store_page *page, struct error *error);

    /* Takes a lease of a version; any number may exist. "snapshot-missing". "snapshot-damaged": the
     * name exists, but is not a version. An object store checks the signature here, and may refuse
     * the version as untrusted or locked (data/keys/protection.h). */
    int (*lease)(struct store *store, const char *id, const char *version,
                 struct store_version **ret_version, struct error *error);

    /* Returns the size of a file, or of all files if `path` is NULL. "snapshot-damaged": the file
     * does not exist. */
    int (*stat)(struct store_version *version, const char *path, struct store_stat *ret_stat,
                struct error *error);

    /* Returns the bytes of the files. The caller frees them before it releases the version. */
    struct blobs *(*blobs)(struct store_version *version);

    void (*release)(struct store_version *version);

    /* Reserves a version for writing. `version` NULL: the number after all published and reserved
     * versions. Removes the leftovers of writers of this id that have died. "snapshot-exists": the
     * version is already published. */
    int (*begin)(struct store *store, const char *id, const char *version,
                 struct store_upload **ret_upload, struct error *error);

    /* The same, only in an object store, for a version whose objects are sent as they are. It gets
     * the signature and the wrapped key of `original`, and so needs no keys. */
    int (*begin_relay)(struct store *store, const struct artifact *original, const char *id,
                       const char *version, struct store_upload **ret_upload, struct error *error);

    /* Publishes the version atomically and durably. The caller has synced the files in the
     * directory of an upload. After a failure nothing is published, and the function may be called
     * again. "snapshot-exists": another writer has published this version. */
    int (*publish)(struct store_upload *upload, const struct store_contents *contents,
                   struct error *error);

    /* Frees the upload, and removes its files unless it was published. */
    void (*free_upload)(struct store_upload *upload);

    /* Removes a version, which may be damaged. It disappears in one step, before its files are
     * removed, or else is damaged until then. Returns 0 or STORE_FREED_LATER. "snapshot-busy", only
     * from a directory: a process has a lease, or its upload is not freed yet. */
    int (*remove)(struct store *store, const char *id, const char *version, struct error *error);

    /* Removes the leftovers of processes that died while they wrote or removed a version, and adds
     * them to the result (gc_result_add()). */
    int (*collect)(struct store *store, const struct gc_options *options, struct gc_result *result,
                   struct error *error);

    /* See data/store/board.h. */
    int (*board_put)(const struct board *board, const char *name, const char *text);
    void (*board_list)(const struct board *board, const char *const *names, size_t count,
                       char **ret_texts);

    /* The rest is optional. It saves requests in a store that answers late. */

    /* Returns 1 if a name from `list` is that of a version, and 0 if it is gone or belongs to
     * another program. A `lease` of it that follows needs no request. */
    int (*exists)(struct store *store, const char *id, const char *version, struct error *error);

    /* Reads what `lease` and `manifest` need for these versions, and with `with_files` what `check`
     * needs. The store keeps it until `unload`. The calls may nest, and then the outer one counts.
     */
    int (*preload)(struct store *store, const struct snapshot_name *names, size_t count,
                   bool with_files, struct error *error);
    void (*unload)(struct store *store);

    /* See version_manifest() and version_location(). */
    int (*manifest)(struct store_version *version, struct manifest **ret_manifest,
                    struct error *error);
    char *(*location)(const struct store *store, const char *id, const char *version);

    /* For a version that `lease` has refused as untrusted or locked. Reads no object. The caller
     * releases the outline. */
    int (*outline)(struct store *store, const char *id, const char *version,
                   struct version_outline *ret_outline, struct error *error);

    /* Replaces `stat` of each file, in a list. "snapshot-damaged". */
    int (*check)(struct store *store, const struct snapshot_objects *objects, struct error *error);

    /* Removes from the cache of this machine what no version needs. */
    void (*trim_cache)(struct store *store);

    /* See store_transfer(). */
    int (*transfer)(struct store *store, struct transfer **ret_transfer, struct error *error);

    void (*free)(struct store *store);
};

/* The base of each kind of store. store_free() frees both strings. */
struct store {
    const struct store_ops *ops;
    char *name;    /* see store_name() */
    char *scratch; /* see store_options */
    bool is_directory;
    bool shares_nothing;                      /* see store_options */
    uint64_t used_versions;                   /* see store_skip_versions() */
    unsigned wait_seconds;                    /* see store_limit_wait() */
    const struct transfer_counters *counters; /* NULL until an object store has sent a request */
    struct cache *cache;                      /* see store_cache() */
    struct error outage;                      /* see store_outage() */
};

/* Adds a name to a page. Ignores invalid names, because a store may contain other files. Returns 0
 * or -ENOMEM. */
int store_page_add(struct store_page *page, const char *id, const char *version);
void store_page_done(struct store_page *page);

/* Returns the names from `list`, sorted by id and then by version. */
int store_names(struct store *store, const char *id, struct store_page *ret_names,
                struct error *error);

/* Reports "snapshot-missing" with the same message for all kinds of stores. `version` may be
 * NULL. */
int store_missing(const struct store *store, const char *id, const char *version,
                  struct error *error);
