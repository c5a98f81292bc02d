/* SPDX-License-Identifier: Apache-2.0 */
#include "base/yaml/yaml-reader.h"

#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text-decode.h"
#include "base/basic/text.h"
#include "base/http/printable.h"

int yaml_reader_refuse(const struct yaml_reader *reader, size_t line, const char *what)
{
    CLEANUP(free_ptr) char *clean = printable_copy(what, strlen(what), 200);

    (void)error_set(reader->error, "yaml-syntax", 0, "Line %zu: %s", reader->line + line + 1,
                    clean);
    return -EINVAL;
}

int yaml_reader_refuse_key(const struct yaml_reader *reader, size_t line, const char *key,
                           size_t length)
{
    CLEANUP(free_ptr) char *name = printable_copy(key, length, 100);
    CLEANUP(free_ptr)
    char *what = text_format("the key '%s' stands twice; join the two, or remove one", name);

    return yaml_reader_refuse(reader, line, what);
}

bool yaml_reader_has_manifest(const struct yaml_reader *reader)
{
    return reader->dialect == YAML_LIKE_KUBECTL || reader->dialect == YAML_LIKE_KUSTOMIZE;
}

int yaml_reader_count(struct yaml_reader *reader, size_t line, size_t values, size_t depth)
{
    const size_t maximum =
        yaml_reader_has_manifest(reader) ? YAML_MANIFEST_VALUES_MAXIMUM : YAML_VALUES_MAXIMUM;
    CLEANUP(free_ptr) char *what = NULL;

    reader->values += values;
    if (depth > YAML_DEPTH_MAXIMUM)
        what = text_format("it is nested too deeply; the limit is %d levels", YAML_DEPTH_MAXIMUM);
    else if (reader->values > maximum)
        what = text_format("there are too many values; the limit is %zu, including the copies that "
                           "aliases and merge keys make",
                           maximum);
    else
        return 0;
    (void)yaml_reader_refuse(reader, line, what);
    return -E2BIG;
}

int yaml_reader_check_string(const struct yaml_reader *reader, size_t line, const char *text,
                             size_t length)
{
    if (yaml_reader_has_manifest(reader))
        return 0;
    if (memchr(text, 0, length))
        return yaml_reader_refuse(reader, line, "a string contains a zero byte");
    if (reader->replaced && memmem(text, length, UTF8_REPLACEMENT, strlen(UTF8_REPLACEMENT)))
        return yaml_reader_refuse(reader, line, "a string is not valid UTF-8");
    return 0;
}

size_t yaml_count_lines(const char *text, size_t length)
{
    size_t lines = 0;

    for (size_t i = 0; i < length; i++)
        lines += text[i] == '\n';
    return lines;
}
