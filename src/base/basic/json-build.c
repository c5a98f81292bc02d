/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/json-build.h"

#include <errno.h>
#include <limits.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

static _Thread_local enum json_error_code build_failure; /* json_error_unknown: none */

json_t *json_build(const char *format, ...)
{
    json_error_t problem;
    va_list arguments;
    json_t *value;

    va_start(arguments, format);
    value = json_vpack_ex(&problem, 0, format, arguments);
    va_end(arguments);
    if (!value)
        build_failure = json_error_code(&problem);
    return value;
}

int json_build_check(struct error *error)
{
    enum json_error_code failure = build_failure;

    build_failure = json_error_unknown;
    if (failure == json_error_unknown)
        return 0;
    if (failure == json_error_out_of_memory)
        return error_set(error, "out-of-memory", ENOMEM, "Can't build a JSON value");
    return error_set(error, "text-not-utf8", EILSEQ, "A name can't be written as JSON");
}

json_t *json_build_name(const char *name)
{
    json_t *text = json_string(name);
    CLEANUP(free_ptr) char *hex = text ? NULL : text_encode_hex(name, strlen(name));

    return text ? text : json_build("{ss}", "hex", hex);
}

char *json_read_name(const json_t *value)
{
    char bytes[PATH_MAX] = {0};

    if (text_decode_hex(json_string_value(json_object_get(value, "hex")), bytes, sizeof bytes - 1) >
        0)
        return text_copy(bytes);
    return text_copy_or_null(json_string_value(value));
}

bool json_array_append_once(json_t *array, json_t *value)
{
    for (size_t i = 0; i < json_array_size(array); i++) {
        if (json_equal(json_array_get(array, i), value)) {
            json_decref(value);
            return false;
        }
    }
    (void)json_array_append_new(array, value);
    return true;
}
