/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/error-json.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/catalogue.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"

void error_to_json(const struct error *error, json_t *object)
{
    const char *code = error->code ? error->code : "system";
    const struct catalogue_entry *entry = catalogue_find(code);
    CLEANUP(free_ptr) char *message = text_to_utf8(error->message ? error->message : "");

    (void)json_object_set_new(object, "code", json_string(code));
    (void)json_object_set_new(object, "message", json_string(message));
    if (error->number)
        (void)json_object_set_new(object, "number", json_integer(error->number));
    if (entry)
        (void)json_object_set_new(object, "cure", json_string(entry->cure));
}

int error_from_json(const json_t *object, struct error *error)
{
    const char *code = json_string_value(json_object_get(object, "code"));
    const char *message = json_string_value(json_object_get(object, "message"));
    const struct catalogue_entry *entry = code ? catalogue_find(code) : NULL;
    json_int_t number = json_integer_value(json_object_get(object, "number"));

    (void)error_set(error, entry ? entry->code : "system", 0, "%s",
                    message ? message : "An error without a message");
    if (number <= 0 ||
        number > 4095) /* the kernel's MAX_ERRNO: another program wrote this object */
        return -EIO;
    if (error)
        error->number = (int)number;
    return -(int)number;
}
