/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/oci/answer.h"

#include <jansson.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/http/printable.h"

enum { REASON_MAXIMUM = 400 };

bool answer_is_temporary(const struct wire_answer *answer)
{
    return answer->status == 408 || answer->status == 429 ||
           (answer->status >= 500 && answer->status != 501);
}

static json_t *parse_errors(const struct wire_answer *answer)
{
    json_auto_t *root = answer->length ? json_loadb(answer->body, answer->length, 0, NULL) : NULL;

    return json_incref(json_object_get(root, "errors"));
}

bool answer_has_code(const struct wire_answer *answer, const char *code)
{
    json_auto_t *errors = parse_errors(answer);

    for (size_t i = 0; i < json_array_size(errors); i++) {
        if (text_equal(json_member_text(json_array_get(errors, i), "code"), code))
            return true;
    }
    return false;
}

/* Other bodies are not shown: that of a storage service repeats the signature of its URL. */
static char *describe_errors(const struct wire_answer *answer)
{
    json_auto_t *errors = parse_errors(answer);
    const json_t *first = json_array_get(errors, 0);
    CLEANUP(free_ptr)
    char *text = text_format(" (%s: %s)", json_member_text(first, "code"),
                             json_member_text(first, "message"));

    return first ? printable_copy(text, strlen(text), REASON_MAXIMUM) : text_copy("");
}

/* Some registries report these rules with the status of a missing right. */
static bool names_a_rule(const char *reason)
{
    return strcasestr(reason, "immutab") || strcasestr(reason, "quota") ||
           strcasestr(reason, "exceed");
}

int answer_fail(const struct wire_answer *answer, const char *server, struct error *error)
{
    CLEANUP(free_ptr) char *reason = describe_errors(answer);
    CLEANUP(free_ptr) char *text = text_format("%s answers %d%s", server, answer->status, reason);
    int status = answer->status;

    if (status == 429 || status == 503)
        return error_set(error, "store-throttled", EBUSY, "%s", text);
    if (status == 408)
        return error_set(error, "store-timeout", ETIMEDOUT, "%s", text);
    if (answer_is_temporary(answer))
        return error_set(error, "store-server", EIO, "%s", text);
    if (status == 404)
        return error_set(error, "store-not-found", ENOENT, "%s", text);
    if (status == 401 || (status == 403 && !names_a_rule(reason)))
        return error_set(error, "store-denied", EACCES, "%s", text);
    if (status >= 400)
        return error_set(error, "store-refused", EPERM, "%s", text);
    return error_set(error, "store-answer", EPROTO, "%s", text);
}
