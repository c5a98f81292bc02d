/* SPDX-License-Identifier: Apache-2.0 */
#include "base/yaml/yaml-write.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <yaml.h>

#include "base/basic/cleanup.h"
#include "base/yaml/yaml-scalar.h"

/* Deeper collections are written on one line. Their indentation would multiply the size. */
enum { INDENT = 2, BLOCK_DEPTH_MAXIMUM = 32 };

/* An error stays in the stream. */
static int write_to_stream(void *stream, unsigned char *data, size_t size)
{
    (void)fwrite(data, 1, size, stream);
    return 1;
}

/* Fails only without memory; then the program ends, like everywhere (base/basic/text.h). */
static void emit_event(yaml_emitter_t *emitter, yaml_event_t *event)
{
    if (!yaml_emitter_emit(emitter, event))
        abort();
}

static void emit_scalar(yaml_emitter_t *emitter, const char *text, size_t length,
                        yaml_scalar_style_t style)
{
    yaml_event_t event;

    if (!yaml_scalar_event_initialize(&event, NULL, NULL, (const yaml_char_t *)text, (int)length, 1,
                                      1, style))
        abort(); /* likewise */
    emit_event(emitter, &event);
}

static void emit_plain(yaml_emitter_t *emitter, const char *text)
{
    emit_scalar(emitter, text, strlen(text), YAML_PLAIN_SCALAR_STYLE);
}

/* YAML 1.1 takes U+0085, U+2028 and U+2029 for line breaks, which only an escape preserves. */
static bool needs_escapes(const char *text, size_t length)
{
    return strlen(text) != length || strstr(text, "\xc2\x85") || strstr(text, "\xe2\x80\xa8") ||
           strstr(text, "\xe2\x80\xa9");
}

/* libyaml adds quotes where the syntax needs them, but does not know the types of plain scalars. */
static void emit_text(yaml_emitter_t *emitter, const char *text, size_t length)
{
    bool has_lines = strchr(text, '\n') != NULL;
    yaml_scalar_style_t style = has_lines ? YAML_LITERAL_SCALAR_STYLE : YAML_PLAIN_SCALAR_STYLE;

    if (needs_escapes(text, length) || (!has_lines && !yaml_scalar_is_text(text)))
        style = YAML_DOUBLE_QUOTED_SCALAR_STYLE;
    emit_scalar(emitter, text, length, style);
}

static void emit_value(yaml_emitter_t *emitter, const json_t *value, unsigned depth);

static void emit_array(yaml_emitter_t *emitter, const json_t *array, unsigned depth)
{
    yaml_event_t event;
    size_t i;
    json_t *entry;

    (void)yaml_sequence_start_event_initialize(
        &event, NULL, NULL, 1,
        depth < BLOCK_DEPTH_MAXIMUM ? YAML_BLOCK_SEQUENCE_STYLE : YAML_FLOW_SEQUENCE_STYLE);
    emit_event(emitter, &event);
    json_array_foreach(array, i, entry) emit_value(emitter, entry, depth + 1);
    (void)yaml_sequence_end_event_initialize(&event);
    emit_event(emitter, &event);
}

static void emit_object(yaml_emitter_t *emitter, const json_t *object, unsigned depth)
{
    yaml_event_t event;
    const char *key;
    json_t *value;

    (void)yaml_mapping_start_event_initialize(
        &event, NULL, NULL, 1,
        depth < BLOCK_DEPTH_MAXIMUM ? YAML_BLOCK_MAPPING_STYLE : YAML_FLOW_MAPPING_STYLE);
    emit_event(emitter, &event);
    json_object_foreach((json_t *)(uintptr_t)object, key, value)
    {
        emit_text(emitter, key, strlen(key));
        emit_value(emitter, value, depth + 1);
    }
    (void)yaml_mapping_end_event_initialize(&event);
    emit_event(emitter, &event);
}

static void emit_value(yaml_emitter_t *emitter, const json_t *value, unsigned depth)
{
    CLEANUP(free_ptr) char *real = NULL;
    char number[32];

    switch (json_typeof(value)) {
    case JSON_OBJECT:
        emit_object(emitter, value, depth);
        break;
    case JSON_ARRAY:
        emit_array(emitter, value, depth);
        break;
    case JSON_STRING:
        emit_text(emitter, json_string_value(value), json_string_length(value));
        break;
    case JSON_INTEGER:
        (void)snprintf(number, sizeof number, "%lld", (long long)json_integer_value(value));
        emit_plain(emitter, number);
        break;
    case JSON_REAL:
        real = yaml_real(json_real_value(value));
        emit_plain(emitter, real);
        break;
    case JSON_TRUE:
    case JSON_FALSE:
        emit_plain(emitter, json_is_true(value) ? "true" : "false");
        break;
    case JSON_NULL:
        emit_plain(emitter, "null");
        break;
    }
}

void yaml_write(const json_t *tree, FILE *stream)
{
    yaml_emitter_t emitter;
    yaml_event_t event;

    if (!yaml_emitter_initialize(&emitter))
        abort(); /* like allocate() */
    yaml_emitter_set_output(&emitter, write_to_stream, stream);
    yaml_emitter_set_unicode(&emitter, 1);
    yaml_emitter_set_indent(&emitter, INDENT);
    yaml_emitter_set_width(&emitter, -1);
    (void)yaml_stream_start_event_initialize(&event, YAML_UTF8_ENCODING);
    emit_event(&emitter, &event);
    (void)yaml_document_start_event_initialize(&event, NULL, NULL, NULL, 1);
    emit_event(&emitter, &event);
    emit_value(&emitter, tree, 0);
    (void)yaml_document_end_event_initialize(&event, 1);
    emit_event(&emitter, &event);
    (void)yaml_stream_end_event_initialize(&event);
    emit_event(&emitter, &event);
    yaml_emitter_delete(&emitter);
}
