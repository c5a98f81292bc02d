/* SPDX-License-Identifier: Apache-2.0 */
/* Opens a store by its URL. */
#include "data/store/store.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/basic/text.h"
#include "data/store/directory.h"
#include "data/store/object-keys.h"
#include "data/store/ops.h"

#define FILE_SCHEME "file"

/* Returns the length of the scheme before "://" (RFC 3986, section 3.1), or 0 for a path. */
static size_t scheme_length(const char *url)
{
    static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ";
    static const char others[] =
        "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+.-";
    size_t length = strspn(url, others);

    return length > 0 && strchr(letters, url[0]) && text_starts_with(url + length, "://") ? length
                                                                                          : 0;
}

/* Decodes a percent-encoded path. Returns NULL if it is malformed or has a zero byte. The caller
 * frees it. */
static char *decode_path(const char *text)
{
    char *path = text_copy(text), *out = path;

    for (const char *in = text; *in; in++) {
        int high = *in == '%' ? text_hex_digit(in[1]) : 0;
        int low = *in == '%' && high >= 0 ? text_hex_digit(in[2]) : 0;

        if (high < 0 || low < 0 || (*in == '%' && high + low == 0)) {
            free(path);
            return NULL;
        }
        *out++ = *in == '%' ? (char)(high * 16 + low) : *in;
        in += *in == '%' ? 2 : 0;
    }
    *out = 0;
    return path;
}

/* Opens "file:///PATH" or "file://localhost/PATH" (RFC 8089). */
static int open_file_url(const char *url, struct store **ret_store, struct error *error)
{
    const char *rest = url + strlen(FILE_SCHEME "://");
    CLEANUP(free_ptr) char *path = NULL;

    if (text_starts_with(rest, "localhost/"))
        rest += strlen("localhost");
    path = rest[0] == '/' ? decode_path(rest) : NULL;
    if (!path)
        return error_set(error, "store-url", EINVAL, "'%s' is not a valid URL: use file:///PATH",
                         url);
    return directory_store_open(path, ret_store, error);
}

static bool has_scheme(const char *url, const char *scheme)
{
    return scheme_length(url) == strlen(scheme) && strncasecmp(url, scheme, strlen(scheme)) == 0;
}

/* Whether the first part of a path is a scheme, HOST:PORT, or an account of Azure. A time such as
 * "10:30" is not. */
static bool looks_like_url(const char *first)
{
    const char *colon = strrchr(first, ':');
    size_t digits = colon ? strspn(colon + 1, "0123456789") : 0;

    return text_ends_with(first, "s3:") || text_ends_with(first, "oci:") ||
           text_equal(first, "az:") || text_equal(first, "packs:") ||
           strstr(first, ".blob.core.") || (digits >= 3 && digits <= 5 && colon[1 + digits] == 0);
}

/* Opens a directory. A relative path such as "minio:9000/bucket" or "s3:/bucket" is rather a
 * mistyped URL, unless its first directory exists. Snapshots would stay on this machine unnoticed.
 */
static int open_store_path(const char *path, struct store **ret_store, struct error *error)
{
    CLEANUP(free_ptr) char *first = text_copy(path);

    first[strcspn(first, "/")] = 0;
    if (strchr(path, '/') && looks_like_url(first) && access(first, F_OK) < 0)
        return error_set(
            error, "store-url", EINVAL,
            "The location of the store looks like a URL, but does not begin with s3://, "
            "az://, oci:// or packs://. If it is a new directory, begin it with ./");
    return directory_store_open(path, ret_store, error);
}

int store_open(const char *url, const struct store_options *options, struct store **ret_store,
               struct error *error)
{
    size_t scheme = scheme_length(url);
    CLEANUP(free_store) struct store *store = NULL;
    int r;

    if (!*url)
        return error_set(error, "store-url", EINVAL, "The URL of the store is empty");
    if (strstr(url, "AccountKey=") || strstr(url, "SharedAccessSignature="))
        return error_set(error, "store-url", EINVAL,
                         "A connection string belongs into AZURE_STORAGE_CONNECTION_STRING. The "
                         "store is then az://CONTAINER/PREFIX");
    if (scheme == 0)
        r = open_store_path(url, &store, error);
    else if (has_scheme(url, FILE_SCHEME))
        r = open_file_url(url, &store, error);
    else if (has_scheme(url, "s3") || has_scheme(url, "az") || has_scheme(url, "oci") ||
             has_scheme(url, "packs"))
        r = object_store_open(url, options, &store, error);
    else
        r = error_set(error, "store-scheme", EPROTONOSUPPORT,
                      "Stores with the scheme '%.*s://' are not supported (in '%.*s')", (int)scheme,
                      url, (int)strcspn(url, "?"), url);
    if (r != 0)
        return r;
    if (store->is_directory && options && options->keys && *options->keys)
        return error_set(error, "keys-store", EOPNOTSUPP,
                         "Keys can't be used with the directory '%s'. For keys on a disk, use the "
                         "store packs:///PATH",
                         store->name);
    if (options && options->scratch)
        store->scratch = text_copy(options->scratch);
    *ret_store = STEAL_PTR(store);
    return 0;
}

/* NULL: it is another kind of store. */
static const struct object_store *object_store_of(const struct store *store)
{
    return store->ops->transfer ? (const struct object_store *)store : NULL;
}

int store_reopen(const struct store *store, struct store **ret_store, struct error *error)
{
    const struct object_store *objects = object_store_of(store);
    const struct object_keys *keys = objects ? &objects->keys : NULL;

    if (!keys)
        return store_open(store->name, NULL, ret_store, error);
    return store_open(store->name,
                      &(struct store_options){.keys = keys->folder,
                                              .tenant = keys->tenant,
                                              .needs_signature = keys->needs_signature},
                      ret_store, error);
}

int store_check_keys(const struct store *store, struct error *error)
{
    CLEANUP(data_key_wipe) struct data_key key = {0};
    const struct object_store *objects = object_store_of(store);
    int r = objects ? object_prepare_key(objects, &key, error) : 0;

    return r < 0 ? r : 0;
}

const char *store_url(const char *option, const char *state)
{
    const char *variable = getenv("STASIS_STORE");

    if (option && *option)
        return option;
    return variable && *variable ? variable : state;
}

const char *store_name(const struct store *store)
{
    return store->name;
}

const char *store_directory(const struct store *store)
{
    return store->is_directory ? store->name : NULL;
}

const char *store_staging_directory(const struct store *store)
{
    return store->is_directory ? store->name : store->scratch;
}

int store_transfer(struct store *store, struct transfer **ret_transfer, struct error *error)
{
    if (store->ops->transfer)
        return store->ops->transfer(store, ret_transfer, error);
    *ret_transfer = NULL;
    return 0;
}

void store_limit_wait(struct store *store, unsigned seconds)
{
    store->wait_seconds = seconds;
}

void store_skip_versions(struct store *store, uint64_t used)
{
    store->used_versions = used;
}

struct cache *store_cache(const struct store *store)
{
    return store->cache;
}

const struct error *store_outage(const struct store *store)
{
    return store->outage.code ? &store->outage : NULL;
}

struct store_traffic store_traffic(const struct store *store)
{
    const struct transfer_counters *counters = store->counters;

    if (!counters)
        return (struct store_traffic){0};
    return (struct store_traffic){.received = atomic_load(&counters->received),
                                  .sent = atomic_load(&counters->sent),
                                  .cached = atomic_load(&counters->cached),
                                  .requests = atomic_load(&counters->requests),
                                  .retries = atomic_load(&counters->retries),
                                  .hedges = atomic_load(&counters->hedges)};
}

int board_put(const struct board *board, const char *name, const char *text)
{
    if (text && strlen(text) > BOARD_TEXT_MAXIMUM)
        return -EFBIG;
    return board->store->ops->board_put(board, name, text);
}

void board_list(const struct board *board, const char *const *names, size_t count, char **ret_texts)
{
    board->store->ops->board_list(board, names, count, ret_texts);
}

void store_free(struct store *store)
{
    char *name, *scratch;

    if (!store)
        return;
    name = store->name;
    scratch = store->scratch;
    store->ops->free(store);
    free(name);
    free(scratch);
}

bool store_encrypts(const struct store *store)
{
    CLEANUP(data_key_wipe) struct data_key key = {0};
    const struct object_store *objects = object_store_of(store);

    return objects && object_prepare_key(objects, &key, NULL) > 0;
}
