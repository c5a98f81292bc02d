/* SPDX-License-Identifier: Apache-2.0 */
/* Opens a store by its URL. */
#include "data/store/store.h"

#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/basic/text.h"
#include "data/store/directory.h"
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

int store_open(const char *url, const struct store_options *options, struct store **ret_store,
               struct error *error)
{
    size_t scheme = scheme_length(url);
    struct store *store = NULL;
    int r;

    if (!*url)
        return error_set(error, "store-url", EINVAL, "The URL of the store is empty");
    if (scheme == 0)
        r = directory_store_open(url, &store, error);
    else if (scheme == strlen(FILE_SCHEME) && strncasecmp(url, FILE_SCHEME, scheme) == 0)
        r = open_file_url(url, &store, error);
    else
        r = error_set(error, "store-scheme", EPROTONOSUPPORT,
                      "Stores with the scheme '%.*s://' are not supported (in '%s')", (int)scheme,
                      url, url);
    if (r < 0)
        return r;
    if (options && options->scratch)
        store->scratch = text_copy(options->scratch);
    *ret_store = store;
    return 0;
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
