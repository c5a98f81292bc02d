/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/azure/shared-key.h"

#include <inttypes.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/http/base64.h"

enum { TEXT_MAXIMUM = 1 << 20 };

static const char *header_value(const struct headers *headers, const char *start)
{
    for (size_t i = 0; i < headers->count; i++) {
        if (text_starts_with(headers->lines[i], start))
            return headers->lines[i] + strlen(start);
    }
    return "";
}

void shared_key_add(struct headers *headers, const struct shared_key_input *input,
                    const struct credentials *credentials)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(TEXT_MAXIMUM);
    CLEANUP(free_ptr) char *length = text_format("%" PRIu64, input->length), *encoded = NULL;
    size_t key_length = 0;
    CLEANUP(free_ptr) char *key = base64_decode(credentials->secret, &key_length);
    struct sha256 signature;

    /* The empty lines stand for standard headers that Stasis never sends. */
    (void)buffer_printf(&text, "%s\n\n\n%s\n%s\n%s\n\n\n\n%s\n\n%s\n", input->method,
                        input->length ? length : "", header_value(headers, "content-md5: "),
                        header_value(headers, "content-type: "),
                        header_value(headers, "if-none-match: "), header_value(headers, "range: "));
    headers_sort(headers);
    for (size_t i = 0; i < headers->count; i++) {
        const char *line = headers->lines[i];
        const int name = (int)strcspn(line, ":");

        if (text_starts_with(line, "x-ms-"))
            (void)buffer_printf(&text, "%.*s:%s\n", name, line, line + name + strlen(": "));
    }
    (void)buffer_printf(&text, "/%s%s%s", credentials->key_id, input->path, input->parameters);
    signature = credentials_hmac(key, key_length, text.data ? text.data : "");
    encoded = base64_encode(signature.bytes, sizeof signature.bytes);
    headers_add(headers, "authorization: SharedKey %s:%s", credentials->key_id, encoded);
}
