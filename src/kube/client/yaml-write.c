/* SPDX-License-Identifier: Apache-2.0 */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "kube/client/yaml-scalar.h"
#include "kube/client/yaml-tree.h"

enum { TEXT_MAXIMUM = 256 << 20, INDENT = 2 };

static int append_output(void *buffer, unsigned char *data, size_t size)
{
    return buffer_append(buffer, data, size) == 0;
}

/* Fails only without memory; then the program ends, like everywhere (base/basic/text.h). */
static void emit_event(yaml_emitter_t *emitter, yaml_event_t *event)
{
    if (!yaml_emitter_emit(emitter, event))
        abort();
}

static void emit_scalar(yaml_emitter_t *emitter, const char *text, yaml_scalar_style_t style)
{
    yaml_event_t event;

    (void)yaml_scalar_event_initialize(&event, NULL, NULL, (const yaml_char_t *)text,
                                       (int)strlen(text), 1, 1, style);
    emit_event(emitter, &event);
}

static void emit_text(yaml_emitter_t *emitter, const char *text)
{
    yaml_scalar_style_t style = YAML_PLAIN_SCALAR_STYLE;

    if (strchr(text, '\n'))
        style = YAML_LITERAL_SCALAR_STYLE;
    else if (!yaml_scalar_is_text(text))
        style = YAML_DOUBLE_QUOTED_SCALAR_STYLE;
    emit_scalar(emitter, text, style);
}

static void emit_value(yaml_emitter_t *emitter, const json_t *value);

static void emit_array(yaml_emitter_t *emitter, const json_t *array)
{
    yaml_event_t event;
    size_t i;
    json_t *entry;

    (void)yaml_sequence_start_event_initialize(&event, NULL, NULL, 1, YAML_BLOCK_SEQUENCE_STYLE);
    emit_event(emitter, &event);
    json_array_foreach(array, i, entry) emit_value(emitter, entry);
    (void)yaml_sequence_end_event_initialize(&event);
    emit_event(emitter, &event);
}

static void emit_object(yaml_emitter_t *emitter, const json_t *object)
{
    yaml_event_t event;
    const char *key;
    json_t *value;

    (void)yaml_mapping_start_event_initialize(&event, NULL, NULL, 1, YAML_BLOCK_MAPPING_STYLE);
    emit_event(emitter, &event);
    json_object_foreach((json_t *)(uintptr_t)object, key, value)
    {
        emit_text(emitter, key);
        emit_value(emitter, value);
    }
    (void)yaml_mapping_end_event_initialize(&event);
    emit_event(emitter, &event);
}

static void emit_value(yaml_emitter_t *emitter, const json_t *value)
{
    CLEANUP(free_ptr) char *real = NULL;
    char number[32];

    switch (json_typeof(value)) {
    case JSON_OBJECT:
        emit_object(emitter, value);
        break;
    case JSON_ARRAY:
        emit_array(emitter, value);
        break;
    case JSON_STRING:
        emit_text(emitter, json_string_value(value));
        break;
    case JSON_INTEGER:
        (void)snprintf(number, sizeof number, "%lld", (long long)json_integer_value(value));
        emit_scalar(emitter, number, YAML_PLAIN_SCALAR_STYLE);
        break;
    case JSON_REAL:
        real = yaml_real(json_real_value(value));
        emit_scalar(emitter, real, YAML_PLAIN_SCALAR_STYLE);
        break;
    case JSON_TRUE:
    case JSON_FALSE:
        emit_scalar(emitter, json_is_true(value) ? "true" : "false", YAML_PLAIN_SCALAR_STYLE);
        break;
    case JSON_NULL:
        emit_scalar(emitter, "null", YAML_PLAIN_SCALAR_STYLE);
        break;
    }
}

char *yaml_write(const json_t *tree)
{
    struct buffer out = BUFFER_INIT(TEXT_MAXIMUM);
    yaml_emitter_t emitter;
    yaml_event_t event;

    if (!yaml_emitter_initialize(&emitter))
        abort(); /* like allocate() */
    yaml_emitter_set_output(&emitter, append_output, &out);
    yaml_emitter_set_unicode(&emitter, 1);
    yaml_emitter_set_indent(&emitter, INDENT);
    yaml_emitter_set_width(&emitter, -1);
    (void)yaml_stream_start_event_initialize(&event, YAML_UTF8_ENCODING);
    emit_event(&emitter, &event);
    (void)yaml_document_start_event_initialize(&event, NULL, NULL, NULL, 1);
    emit_event(&emitter, &event);
    emit_value(&emitter, tree);
    (void)yaml_document_end_event_initialize(&event, 1);
    emit_event(&emitter, &event);
    (void)yaml_stream_end_event_initialize(&event);
    emit_event(&emitter, &event);
    yaml_emitter_delete(&emitter);
    return out.data ? out.data : text_copy("");
}
