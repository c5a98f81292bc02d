/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/s3/signature.h"

#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

struct dialect {
    const char *version, *header_prefix, *terminator;
};

static const struct dialect amazon = {"AWS4", "x-amz", "aws4_request"};
static const struct dialect google = {"GOOG4", "x-goog", "goog4_request"};

static struct sha256_hex sign_text(const struct dialect *dialect, const char *secret,
                                   const char *day, const struct signature_input *input,
                                   const char *text)
{
    CLEANUP(free_ptr) char *first_key = text_format("%s%s", dialect->version, secret);
    const char *steps[] = {input->region, input->service, dialect->terminator, text};
    struct sha256 key = credentials_hmac(first_key, strlen(first_key), day);

    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++)
        key = credentials_hmac(key.bytes, sizeof key.bytes, steps[i]);
    return sha256_to_hex(&key);
}

/* Returns the digest of the canonical request, and the names of the headers in it. */
static struct sha256 digest_request(struct headers *headers, const struct signature_input *input,
                                    char **ret_names)
{
    CLEANUP(free_ptr)
    char *text = text_format("%s\n%s\n%s\n", input->method, input->path, input->query);
    CLEANUP(free_sha256) struct sha256_state *state = sha256_begin();
    char *names = NULL;

    sha256_update(state, text, strlen(text));
    headers_sort(headers);
    for (size_t i = 0; i < headers->count; i++) {
        const char *line = headers->lines[i];
        int length = (int)strcspn(line, ":");
        CLEANUP(free_ptr) char *canonical = NULL;
        CLEANUP(free_ptr) char *before = NULL;

        if (!text_starts_with(line, "host:") && !text_starts_with(line, "content-") &&
            !text_starts_with(line, "x-"))
            continue;
        canonical = text_format("%.*s:%s\n", length, line, line + length + strlen(": "));
        sha256_update(state, canonical, strlen(canonical));
        before = names;
        names = text_format("%s%s%.*s", before ? before : "", before ? ";" : "", length, line);
    }
    free(text);
    text = text_format("\n%s\n%s", names, sha256_to_hex(&input->payload).text);
    sha256_update(state, text, strlen(text));
    *ret_names = names;
    return sha256_finish(state);
}

struct sha256_hex signature_add(struct headers *headers, const struct signature_input *input,
                                const struct credentials *credentials)
{
    const struct dialect *dialect = input->google ? &google : &amazon;
    CLEANUP(free_ptr) char *names = NULL;
    CLEANUP(free_ptr) char *scope = NULL;
    CLEANUP(free_ptr) char *text = NULL;
    char day[16] = "", moment[32] = "";
    time_t date = (time_t)input->date;
    struct sha256_hex signature;
    struct sha256 request;
    struct tm utc = {0};

    (void)gmtime_r(&date, &utc);
    (void)strftime(day, sizeof day, "%Y%m%d", &utc);
    (void)strftime(moment, sizeof moment, "%Y%m%dT%H%M%SZ", &utc);
    headers_add(headers, "%s-date: %s", dialect->header_prefix, moment);
    headers_add(headers, "%s-content-sha256: %s", dialect->header_prefix,
                sha256_to_hex(&input->payload).text);
    if (credentials->session_token)
        headers_add(headers, "%s-security-token: %s", dialect->header_prefix,
                    credentials->session_token);
    request = digest_request(headers, input, &names);
    scope = text_format("%s/%s/%s/%s", day, input->region, input->service, dialect->terminator);
    text = text_format("%s-HMAC-SHA256\n%s\n%s\n%s", dialect->version, moment, scope,
                       sha256_to_hex(&request).text);
    signature = sign_text(dialect, credentials->secret, day, input, text);
    headers_add(headers,
                "authorization: %s-HMAC-SHA256 Credential=%s/%s, SignedHeaders=%s, Signature=%s",
                dialect->version, credentials->key_id, scope, names, signature.text);
    return signature;
}
