/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/mount-lines.h"

#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "host/criu/inside/core/descriptors.h"

enum {
    LINE_MAXIMUM = 4000, /* CRIU's buffer, less some room for replacements */
    WORD_MAXIMUM = 64,   /* the longest option or source that is kept in a long line */
    /* CRIU appends paths of files to the mount points of overlays, and fails when the result is too
     * long for a path. */
    OVERLAY_POINT_MAXIMUM = 2000,
};

struct field {
    const char *text;
    size_t length;
};

/* "36 35 98:0 /root /point rw,noatime master:1 - ext3 /dev/root rw,errors=continue" */
struct mount_line {
    struct field head; /* id, parent, device */
    struct field root, point;
    struct field middle; /* from the mount options to the type */
    struct field type;
    struct field source; /* may be empty */
    struct field options;
};

/* Reads the next field of a line. Returns false at the end. */
static bool next_field(const char **cursor, const char *end, struct field *ret)
{
    const char *start = *cursor, *space;

    if (start >= end)
        return false;
    space = memchr(start, ' ', (size_t)(end - start));
    *ret = (struct field){start, (size_t)((space ? space : end) - start)};
    *cursor = space ? space + 1 : end;
    return true;
}

static bool parse_line(const char *line, size_t length, struct mount_line *ret)
{
    const char *cursor = line, *end = line + length;
    struct field field;

    for (int i = 0; i < 3; i++) {
        if (!next_field(&cursor, end, &field))
            return false;
    }
    ret->head = (struct field){line, (size_t)(field.text + field.length - line)};
    if (!next_field(&cursor, end, &ret->root) || !next_field(&cursor, end, &ret->point))
        return false;
    ret->middle.text = cursor;
    do {
        if (!next_field(&cursor, end, &field))
            return false;
    } while (field.length != 1 || *field.text != '-');
    if (!next_field(&cursor, end, &ret->type))
        return false;
    ret->middle.length = (size_t)(ret->type.text + ret->type.length - ret->middle.text);
    if (!next_field(&cursor, end, &ret->source))
        return false;
    /* The kernel writes nothing for an empty source, so the line has one field less. */
    if (!next_field(&cursor, end, &ret->options)) {
        ret->options = ret->source;
        ret->source.length = 0;
    }
    return true;
}

static size_t line_length(const struct mount_line *line)
{
    return line->head.length + line->root.length + line->point.length + line->middle.length +
           line->source.length + line->options.length + strlen("     \n");
}

/* Keeps the options that are short. The first is always "rw" or "ro". */
static struct field short_options(struct field options, char *to, size_t capacity)
{
    const char *cursor = options.text, *end = options.text + options.length;
    size_t length = 0;

    while (cursor < end) {
        const char *comma = memchr(cursor, ',', (size_t)(end - cursor));
        size_t word = (size_t)((comma ? comma : end) - cursor);

        if (word <= WORD_MAXIMUM && length + word + 1 < capacity) {
            if (length)
                to[length++] = ',';
            memcpy(to + length, cursor, word);
            length += word;
        }
        cursor += word + 1;
    }
    return length ? (struct field){to, length} : (struct field){"rw", 2};
}

/* Makes up a mount point: a path that no file has, and no other mount. */
static struct field stand_in_point(const struct mount_line *line, char *to, size_t capacity)
{
    long id = strtol(line->head.text, NULL, 10);

    return (struct field){to, (size_t)snprintf(to, capacity, "/.stasis-long-path-%ld", id)};
}

static bool is_overlay(const struct mount_line *line)
{
    return line->type.length == strlen("overlay") &&
           memcmp(line->type.text, "overlay", line->type.length) == 0;
}

/* Writes the line to `to`. The line may be there already, and never gets longer. */
static char *write_line(char *to, const struct mount_line *line)
{
    const struct field fields[] = {line->head,   line->root,   line->point,
                                   line->middle, line->source, line->options};
    char text[LINE_MAXIMUM + 1], *end = text;

    for (size_t i = 0; i < sizeof fields / sizeof fields[0]; i++) {
        if (i > 0)
            *end++ = ' ';
        memcpy(end, fields[i].text, fields[i].length);
        end += fields[i].length;
    }
    *end++ = '\n';
    memcpy(to, text, (size_t)(end - text));
    return to + (end - text);
}

/* Returns the end of the line that it has written to `to`, which is at or before `from`. */
static char *shorten_line(char *to, const char *from, size_t length)
{
    char options[1024], point[64];
    struct mount_line line;
    bool parsed = parse_line(from, length - 1, &line);
    bool far = parsed && is_overlay(&line) && line.point.length > OVERLAY_POINT_MAXIMUM;

    if (length <= LINE_MAXIMUM && !far) {
        memmove(to, from, length);
        return to + length;
    }
    if (!parsed)
        return to; /* the kernel writes no such line: leave it out */
    if (far)
        line.point = stand_in_point(&line, point, sizeof point);
    if (line_length(&line) > LINE_MAXIMUM)
        line.options = short_options(line.options, options, sizeof options);
    if (line_length(&line) > LINE_MAXIMUM && line.source.length > WORD_MAXIMUM)
        line.source = (struct field){"none", strlen("none")};
    if (line_length(&line) > LINE_MAXIMUM)
        line.root = (struct field){"/", 1};
    if (line_length(&line) > LINE_MAXIMUM)
        line.point = stand_in_point(&line, point, sizeof point);
    return line_length(&line) > LINE_MAXIMUM ? to : write_line(to, &line);
}

size_t mount_lines_shorten(char *text, size_t length)
{
    char *from = text, *end = text + length, *to = text;

    while (from < end) {
        char *newline = memchr(from, '\n', (size_t)(end - from));
        size_t line = (size_t)((newline ? newline + 1 : end) - from);

        if (newline) {
            to = shorten_line(to, from, line);
        } else {
            memmove(to, from, line);
            to += line;
        }
        from += line;
    }
    return (size_t)(to - text);
}

int mount_lines_reopen(int fd)
{
    size_t length = 0;
    char *text = fd_read_all(fd, &length);
    int copy = text ? fd_of_text("mountinfo", text, mount_lines_shorten(text, length)) : -1;

    free(text);
    (void)close(fd);
    return copy;
}
