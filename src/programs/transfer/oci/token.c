/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/oci/token.h"

#include <jansson.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/http/base64.h"
#include "programs/transfer/oci/answer.h"
#include "programs/transfer/oci/reference.h"

enum { DEFAULT_SECONDS = 60 /* by Docker's specification */, SECONDS_MAXIMUM = 86400 };

static char *basic_value(const struct login *login)
{
    CLEANUP(free_ptr) char *pair = text_format("%s:%s", login->user, login->password);
    CLEANUP(free_ptr) char *encoded = base64_encode(pair, strlen(pair));

    return text_format("Basic %s", encoded);
}

/* Returns NULL for a token that would break the header. */
static char *bearer_value(const char *token)
{
    for (const char *next = token; *next; next++) {
        if (*next <= ' ' || *next > '~')
            return NULL;
    }
    return *token ? text_format("Bearer %s", token) : NULL;
}

static void add_parameter(char **url, const char *name, const char *value)
{
    CLEANUP(free_ptr) char *before = *url;

    *url = reference_with_parameter(before, name, value);
}

/* Docker's protocol: GET, with a password or without. */
static int ask_with_password(struct attempt *attempt, struct wire_request request,
                             const char *service, const struct login *login, const char *scope,
                             struct wire_answer *ret_answer, struct error *error)
{
    CLEANUP(free_ptr) char *url = text_copy(request.url), *scopes = text_copy(scope);
    CLEANUP(free_ptr) char *basic = login->user ? basic_value(login) : NULL;
    CLEANUP(free_ptr) char *header = basic ? text_format("Authorization: %s", basic) : NULL;
    const char *headers[] = {header, NULL};
    char *rest = scopes;

    if (service)
        add_parameter(&url, "service", service);
    for (const char *one; (one = strtok_r(rest, " ", &rest));)
        add_parameter(&url, "scope", one);
    request.method = "GET";
    request.url = url;
    request.headers = headers;
    return wire_perform(attempt->wire, &request, ret_answer, error);
}

/* OAuth 2 (RFC 6749, section 6). */
static int ask_with_refresh_token(struct attempt *attempt, struct wire_request request,
                                  const char *service, const struct login *login, const char *scope,
                                  struct wire_answer *ret_answer, struct error *error)
{
    static const char *const headers[] = {"Content-Type: application/x-www-form-urlencoded", NULL};
    CLEANUP(free_ptr) char *query = text_copy("?grant_type=refresh_token&client_id=stasis");

    if (service)
        add_parameter(&query, "service", service);
    add_parameter(&query, "scope", scope);
    add_parameter(&query, "refresh_token", login->refresh_token);
    request.method = "POST";
    request.headers = headers;
    request.body = query + 1;
    request.length = strlen(query + 1);
    return wire_perform(attempt->wire, &request, ret_answer, error);
}

static int read_token_answer(const struct wire_answer *answer, const char *server,
                             struct token *ret_token, struct error *error)
{
    json_auto_t *root = json_loadb(answer->body, answer->length, 0, NULL);
    const char *token = json_member_text(root, "token");
    double seconds = json_number_value(json_object_get(root, "expires_in"));
    char *value = bearer_value(*token ? token : json_member_text(root, "access_token"));

    if (!value)
        return error_set(error, "store-answer", EPROTO, "%s answers without a token", server);
    if (seconds > SECONDS_MAXIMUM)
        seconds = SECONDS_MAXIMUM;
    *ret_token = (struct token){value, seconds >= 1 ? (unsigned)seconds : DEFAULT_SECONDS};
    return 0;
}

static int ask_token_service(struct attempt *attempt, const struct registry_endpoint *endpoint,
                             const struct challenge *challenge, const struct login *login,
                             const char *scope, struct token *ret_token, struct error *error)
{
    CLEANUP(wire_answer_done) struct wire_answer answer = WIRE_ANSWER_INIT;
    CLEANUP(free_ptr) char *url = reference_resolve(challenge->realm, challenge->realm);
    CLEANUP(free_ptr) char *host = url ? reference_host(url) : NULL, *server = NULL;
    struct wire_request request = {.url = url, ENDPOINT_CERTIFICATES(endpoint)};
    int r;

    if (!url)
        return error_set(error, "store-answer", EPROTO, "%s names no valid service for tokens",
                         endpoint->host);
    r = (login->refresh_token ? ask_with_refresh_token : ask_with_password)(
        attempt, request, challenge->service, login, scope, &answer, error);
    if (r < 0)
        return r;
    server = text_format("The token service at %s", host);
    if (answer_is_success(&answer))
        return read_token_answer(&answer, server, ret_token, error);
    /* Its reason might repeat the password. */
    answer.length = 0;
    if (answer_is_temporary(&answer))
        return answer_fail(&answer, server, error);
    return error_set(error, "store-denied", EACCES, "%s answers %d", server, answer.status);
}

int token_obtain(struct attempt *attempt, const struct registry_endpoint *endpoint,
                 const struct challenge *challenge, const struct login *login, const char *scope,
                 struct token *ret_token, struct error *error)
{
    char *value;

    if (challenge->scheme == CHALLENGE_BEARER && !login->token)
        return ask_token_service(attempt, endpoint, challenge, login, scope, ret_token, error);
    value = login->token ? bearer_value(login->token) : login->user ? basic_value(login) : NULL;
    if (login->token && !value)
        return error_set(error, "store-credentials", EINVAL,
                         "The \"registrytoken\" in %s has invalid characters", login->source);
    *ret_token = (struct token){.value = value};
    return 0;
}
