/* SPDX-License-Identifier: Apache-2.0 */
/* Builds trees from the events of libyaml: collections, aliases and merge keys. */
#include <errno.h>
#include <string.h>
#include <yaml.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/yaml/yaml-reader.h"
#include "base/yaml/yaml-scalar.h"

/* kubectl accepts two things that libyaml refuses: \' in double quotes, and a scalar that ends with
 * a colon in a flow collection, as in "[c:]". Only the parser knows the context. So a noncharacter
 * is inserted wherever they might be: its digits after the backslash, and itself after the colon.
 * Both forms are removed from the parsed scalars. */
#define MARKER_DIGITS "uFDD0"
#define MARKER_CHARACTER "\xef\xb7\x90"

enum { BYTES_PER_VALUE = 32, TAG_DIRECTIVES_MAXIMUM = 100 };

struct document {
    struct yaml_reader *reader;
    yaml_parser_t parser;
    const char *text;
    bool marked; /* the text has markers */
    size_t depth;
    json_t *anchors; /* by name: an array with the value, which is empty while that is being read */
};

static int refuse_event(const struct document *document, const yaml_event_t *event,
                        const char *what)
{
    return yaml_reader_refuse(document->reader, event->start_mark.line, what);
}

static int next_event(struct document *document, yaml_event_t *event)
{
    const yaml_parser_t *parser = &document->parser;
    const char *problem;

    if (yaml_parser_parse(&document->parser, event))
        return 0;
    problem = parser->problem ? parser->problem : "invalid YAML";
    if (text_equal(problem, "found character that cannot start any token"))
        problem = "a tab as indentation, or a value that begins with @, ` or % and has no quotes";
    return yaml_reader_refuse(document->reader,
                              parser->error == YAML_READER_ERROR
                                  ? yaml_count_lines(document->text, parser->problem_offset)
                                  : parser->problem_mark.line,
                              problem);
}

/* The marker to insert after this byte, or NULL. */
static const char *marker_after(const char *at)
{
    if (at[0] == '\\' && at[1] == '\'')
        return MARKER_DIGITS;
    return at[0] == ':' && at[1] && strchr(",]}", at[1]) ? MARKER_CHARACTER : NULL;
}

/* Returns NULL if the text needs no markers, or can't have them. */
static char *add_markers(const char *text)
{
    size_t added = 0;
    char *marked, *to;

    for (const char *at = text; *(at += strcspn(at, "\\:")); at++)
        added += marker_after(at) ? strlen(marker_after(at)) : 0;
    if (added == 0 || strcasestr(text, MARKER_DIGITS) || strcasestr(text, "U0000FDD0") ||
        strstr(text, MARKER_CHARACTER))
        return NULL;
    to = marked = allocate(strlen(text) + added + 1);
    for (; *text; text++) {
        *to++ = *text;
        if (marker_after(text))
            to = stpcpy(to, marker_after(text));
    }
    return marked;
}

static void remove_markers(yaml_event_t *scalar)
{
    char *text = (char *)scalar->data.scalar.value;
    size_t length = 0;

    for (size_t i = 0; i < scalar->data.scalar.length;) {
        if (text_starts_with(text + i, MARKER_DIGITS))
            i += strlen(MARKER_DIGITS);
        else if (text_starts_with(text + i, MARKER_CHARACTER))
            i += strlen(MARKER_CHARACTER);
        else
            text[length++] = text[i++];
    }
    text[length] = 0;
    scalar->data.scalar.length = length;
}

static int read_scalar(const struct document *document, yaml_event_t *event, json_t **ret)
{
    const char *text = (const char *)event->data.scalar.value;
    const char *tag = (const char *)event->data.scalar.tag;
    json_auto_t *value = NULL;
    int r = 0;

    if (document->marked)
        remove_markers(event);
    if (!tag && event->data.scalar.style == YAML_PLAIN_SCALAR_STYLE)
        value = yaml_plain_scalar(text, document->reader->dialect);
    else
        value = yaml_tagged_scalar(text, event->data.scalar.length, tag, document->reader->dialect);
    if (!value) {
        CLEANUP(free_ptr) char *what = text_format("the value does not fit its tag %s", tag);

        return refuse_event(document, event, what);
    }
    if (json_is_string(value))
        r = yaml_reader_check_string(document->reader, event->start_mark.line,
                                     json_string_value(value), json_string_length(value));
    if (r == 0)
        *ret = STEAL_PTR(value);
    return r;
}

static int read_value(struct document *document, yaml_event_t *event, json_t **ret);

/* Reads the next value of a collection. Returns 1 at its end. */
static int read_next(struct document *document, yaml_event_type_t end, json_t **ret)
{
    CLEANUP(yaml_event_delete) yaml_event_t event = {0};
    int r = next_event(document, &event);

    return r < 0 ? r : event.type == end ? 1 : read_value(document, &event, ret);
}

static int read_sequence(struct document *document, json_t *array)
{
    json_t *value = NULL;
    int r;

    while ((r = read_next(document, YAML_SEQUENCE_END_EVENT, &value)) == 0)
        (void)json_array_append_new(array, value);
    return r < 0 ? r : 0;
}

static bool is_merge_key(const yaml_event_t *key)
{
    const char *tag;

    if (key->type != YAML_SCALAR_EVENT || !text_equal((const char *)key->data.scalar.value, "<<"))
        return false;
    tag = (const char *)key->data.scalar.tag;
    return key->data.scalar.plain_implicit || text_equal(tag, "tag:yaml.org,2002:merge");
}

/* The value of a merge key is a mapping, or a list of them of which the first has priority. For
 * kubectl, it also replaces the keys before it. Returns false for any other value. */
static bool merge_mappings(json_t *object, json_t *value, enum yaml_dialect dialect)
{
    json_auto_t *merged = json_is_object(value) ? json_incref(value) : json_object();
    json_t *entry;
    size_t i;

    if (!json_is_object(value) && !json_is_array(value))
        return false;
    json_array_foreach(value, i, entry)
    {
        if (json_object_update_missing(merged, entry) < 0)
            return false;
    }
    if (dialect == YAML_LIKE_KUSTOMIZE)
        return json_object_update_missing(object, merged) == 0;
    return json_object_update(object, merged) == 0;
}

static size_t merged_keys(const json_t *value)
{
    size_t count = json_object_size(value);

    for (size_t i = 0; i < json_array_size(value); i++)
        count += json_object_size(json_array_get(value, i));
    return count;
}

/* kubectl gives a key a type and formats it again, so "on" becomes "true". For all others, a key is
 * the text that was written. Returns NULL if the value can't be a key. */
static char *key_name(const struct document *document, const yaml_event_t *event, const json_t *key)
{
    const bool typed = document->reader->dialect == YAML_LIKE_KUBECTL;

    if (json_is_string(key) && strlen(json_string_value(key)) < json_string_length(key))
        return NULL;
    if (event->type != YAML_SCALAR_EVENT)
        return yaml_key(key);
    if (json_is_null(key) || (!typed && !json_is_string(key)))
        return text_copy((const char *)event->data.scalar.value);
    /* The value has lost whether it was a real number, which has another format. */
    if (typed && !event->data.scalar.tag && event->data.scalar.plain_implicit)
        return yaml_plain_key((const char *)event->data.scalar.value);
    return yaml_key(key);
}

/* Reads one key and its value. Returns 1 at the end of the mapping. `written` collects its keys
 * without those of merge keys; it is NULL if they may be repeated. */
static int read_pair(struct document *document, json_t *object, json_t *written)
{
    CLEANUP(yaml_event_delete) yaml_event_t event = {0};
    CLEANUP(free_ptr) char *name = NULL;
    json_auto_t *key = NULL, *value = NULL;
    int r = next_event(document, &event);

    if (r < 0 || event.type == YAML_MAPPING_END_EVENT)
        return r < 0 ? r : 1;
    r = read_value(document, &event, &key);
    if (r < 0)
        return r;
    name = key_name(document, &event, key);
    if (!name)
        return refuse_event(document, &event,
                            json_is_string(key) ? "a key contains a zero byte"
                                                : "a key is not a string; is the file a template?");
    if (written && !is_merge_key(&event)) {
        if (json_object_get(written, name))
            return yaml_reader_refuse_key(document->reader, event.start_mark.line, name,
                                          strlen(name));
        (void)json_object_set(written, name, json_true());
    }
    r = read_next(document, YAML_NO_EVENT, &value);
    if (r != 0)
        return r;
    if (!is_merge_key(&event))
        (void)json_object_set(object, name, value);
    else if (!merge_mappings(object, value, document->reader->dialect))
        return refuse_event(document, &event, "'<<' needs a mapping or a list of mappings");
    else /* merges inside merges copy the same keys again */
        r = yaml_reader_count(document->reader, event.start_mark.line, merged_keys(value), 0);
    return r;
}

static int read_collection(struct document *document, const yaml_event_t *event, json_t **ret)
{
    bool mapping = event->type == YAML_MAPPING_START_EVENT;
    json_auto_t *value = mapping ? json_object() : json_array();
    json_auto_t *written = mapping && document->reader->strict ? json_object() : NULL;
    int r = yaml_reader_count(document->reader, event->start_mark.line, 0, ++document->depth);

    if (r == 0 && !mapping)
        r = read_sequence(document, value);
    while (r == 0 && mapping)
        r = read_pair(document, value, written);
    document->depth--;
    if (r < 0)
        return r;
    *ret = STEAL_PTR(value);
    return 0;
}

/* Aliases of aliases would multiply without a limit, so each copy counts, and long strings count
 * several times. */
static int count_copy(struct yaml_reader *reader, size_t line, json_t *value, size_t depth)
{
    const size_t inside = depth + (json_is_array(value) || json_is_object(value));
    int r =
        yaml_reader_count(reader, line, 1 + json_string_length(value) / BYTES_PER_VALUE, inside);
    const char *key;
    json_t *member;

    for (size_t i = 0; r == 0 && i < json_array_size(value); i++)
        r = count_copy(reader, line, json_array_get(value, i), inside);
    json_object_foreach(value, key, member)
    {
        if (r < 0)
            break;
        reader->values += strlen(key) / BYTES_PER_VALUE;
        r = count_copy(reader, line, member, inside);
    }
    return r;
}

/* The result shares the value of the anchor. Copies are made when the whole document is known to be
 * within the limits. */
static int read_alias(struct document *document, const yaml_event_t *event, json_t **ret)
{
    json_t *anchor = json_object_get(document->anchors, (const char *)event->data.alias.anchor);
    json_t *value = json_array_get(anchor, 0);
    int r;

    if (!value)
        return refuse_event(document, event,
                            anchor ? "an alias is inside the value of its own anchor"
                                   : "an alias has no anchor before it in the same document");
    r = count_copy(document->reader, event->start_mark.line, value, document->depth);
    if (r == 0)
        *ret = json_incref(value);
    return r;
}

/* The anchor that the event defines, or NULL. */
static const char *anchor_of(const yaml_event_t *event)
{
    if (event->type == YAML_SCALAR_EVENT)
        return (const char *)event->data.scalar.anchor;
    if (event->type == YAML_SEQUENCE_START_EVENT)
        return (const char *)event->data.sequence_start.anchor;
    return (const char *)event->data.mapping_start.anchor;
}

/* A directive can make a short tag stand for a long one. */
static size_t tag_length(const yaml_event_t *event)
{
    const yaml_char_t *tag = event->type == YAML_SCALAR_EVENT ? event->data.scalar.tag
                             : event->type == YAML_SEQUENCE_START_EVENT
                                 ? event->data.sequence_start.tag
                                 : event->data.mapping_start.tag;

    return tag ? strlen((const char *)tag) : 0;
}

static int read_value(struct document *document, yaml_event_t *event, json_t **ret)
{
    json_auto_t *anchor = NULL;
    int r;

    if (event->type == YAML_ALIAS_EVENT)
        return read_alias(document, event, ret);
    if (event->type != YAML_SCALAR_EVENT && event->type != YAML_SEQUENCE_START_EVENT &&
        event->type != YAML_MAPPING_START_EVENT)
        return refuse_event(document, event, "a value is missing");
    r = yaml_reader_count(document->reader, event->start_mark.line,
                          1 + tag_length(event) / BYTES_PER_VALUE, document->depth);
    if (r < 0)
        return r;
    /* Of two anchors with one name, the one that begins later counts. */
    if (anchor_of(event)) {
        anchor = json_array();
        (void)json_object_set(document->anchors, anchor_of(event), anchor);
    }
    r = event->type == YAML_SCALAR_EVENT ? read_scalar(document, event, ret)
                                         : read_collection(document, event, ret);
    if (r == 0 && anchor)
        (void)json_array_append(anchor, *ret);
    return r;
}

/* Returns 1 at the end of the text. kubectl ignores all that follows a line "...". */
static int read_top_event(struct document *document)
{
    CLEANUP(yaml_event_delete) yaml_event_t event = {0};
    json_auto_t *value = NULL;
    int r = next_event(document, &event);

    if (r < 0 || event.type == YAML_STREAM_START_EVENT || event.type == YAML_DOCUMENT_START_EVENT)
        return r;
    if (event.type == YAML_STREAM_END_EVENT)
        return 1;
    if (event.type == YAML_DOCUMENT_END_EVENT)
        return !event.data.document_end.implicit;
    r = read_value(document, &event, &value);
    if (r == 0 && !json_is_null(value))
        (void)json_array_append_new(document->reader->documents, json_object_size(document->anchors)
                                                                     ? json_deep_copy(value)
                                                                     : json_incref(value));
    return r;
}

/* libyaml compares each of these with all others. They follow a line break of any kind. */
static size_t count_tag_directives(const char *text)
{
    size_t count = 0;

    for (const char *at = text; (at = strstr(at, "%TAG")); at++)
        count +=
            (at == text || at[-1] == '\n' || at[-1] == '\r' || (unsigned char)at[-1] >= 0x80) &&
            (at[4] == ' ' || at[4] == '\t');
    return count;
}

int yaml_document_read(struct yaml_reader *reader, const char *text, size_t length)
{
    CLEANUP(free_ptr) char *marked = add_markers(text);
    json_auto_t *anchors = json_object();
    struct document document = {.reader = reader,
                                .text = marked ? marked : text,
                                .marked = marked != NULL,
                                .anchors = anchors};
    int r = 0;

    if (count_tag_directives(text) > TAG_DIRECTIVES_MAXIMUM)
        return yaml_reader_refuse(reader, 0, "a document has more than 100 %TAG directives");
    if (!yaml_parser_initialize(&document.parser))
        return error_set(reader->error, "out-of-memory", ENOMEM, "Could not parse YAML");
    yaml_parser_set_input_string(&document.parser, (const unsigned char *)document.text,
                                 marked ? strlen(marked) : length);
    yaml_parser_set_encoding(&document.parser, YAML_UTF8_ENCODING);
    while (r == 0)
        r = read_top_event(&document);
    yaml_parser_delete(&document.parser);
    return r < 0 ? r : 0;
}
