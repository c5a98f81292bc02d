/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/transfer/bucket/xml.h"

#include <stdint.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

#define CDATA_START "<![CDATA["
#define CDATA_END "]]>"

struct markup {
    enum { MARKUP_START, MARKUP_END, MARKUP_EMPTY, MARKUP_OTHER } kind;
    struct xml whole; /* from '<' to behind '>' */
};

static bool begins_with(struct xml text, const char *prefix)
{
    return (size_t)(text.end - text.start) >= strlen(prefix) &&
           memcmp(text.start, prefix, strlen(prefix)) == 0;
}

/* Returns the position behind `mark`, or NULL. */
static const char *find_behind(struct xml text, const char *mark)
{
    for (; text.start < text.end; text.start++) {
        if (*text.start == *mark && begins_with(text, mark))
            return text.start + strlen(mark);
    }
    return NULL;
}

static bool take_markup(struct xml *rest, struct markup *ret_markup)
{
    const char *behind = find_behind(*rest, "<"), *closing = ">";
    struct xml whole = {behind ? behind - 1 : rest->end, rest->end};

    if (begins_with(whole, "<!--"))
        closing = "-->";
    else if (begins_with(whole, CDATA_START))
        closing = CDATA_END;
    whole.end = find_behind(whole, closing);
    if (!whole.end)
        return false;
    if (whole.start[1] == '!' || whole.start[1] == '?')
        ret_markup->kind = MARKUP_OTHER;
    else if (whole.start[1] == '/')
        ret_markup->kind = MARKUP_END;
    else
        ret_markup->kind = whole.end[-2] == '/' ? MARKUP_EMPTY : MARKUP_START;
    ret_markup->whole = whole;
    rest->start = whole.end;
    return true;
}

static bool markup_has_name(const struct markup *markup, const char *name)
{
    struct xml inside = markup->whole;

    inside.start += markup->kind == MARKUP_END ? strlen("</") : strlen("<");
    return begins_with(inside, name) && strchr(">/ \t\r\n", inside.start[strlen(name)]);
}

bool xml_next(struct xml *rest, const char *name, struct xml *ret_element)
{
    const char *contents = NULL;
    struct markup markup;
    size_t depth = 0;

    while (take_markup(rest, &markup)) {
        if (markup.kind == MARKUP_START) {
            if (depth++ == 0 && markup_has_name(&markup, name))
                contents = markup.whole.end;
        } else if (markup.kind == MARKUP_EMPTY && depth == 0 && markup_has_name(&markup, name)) {
            *ret_element = (struct xml){markup.whole.end, markup.whole.end};
            return true;
        } else if (markup.kind == MARKUP_END) {
            if (depth == 0)
                return false;
            if (--depth > 0 || !contents)
                continue;
            if (!markup_has_name(&markup, name)) {
                rest->start = contents;
                return false;
            }
            *ret_element = (struct xml){contents, markup.whole.start};
            return true;
        }
    }
    rest->start = rest->end;
    return false;
}

bool xml_find(struct xml parent, const char *path, struct xml *ret_element)
{
    CLEANUP(free_ptr) char *names = text_copy(path);

    for (char *rest = names; rest;) {
        struct xml siblings = parent;

        if (!xml_next(&siblings, strsep(&rest, "/"), &parent))
            return false;
    }
    *ret_element = parent;
    return true;
}

/* Returns the character of "&NAME;", "&#DIGITS;" or "&#xDIGITS;", or 0. */
static uint32_t take_reference(struct xml *rest)
{
    static const char *const names[] = {"&amp;", "&lt;", "&gt;", "&quot;", "&apos;"};
    int base = begins_with(*rest, "&#x") ? 16 : 10;
    uint32_t value = 0;

    for (size_t i = 0; i < sizeof names / sizeof *names; i++) {
        if (begins_with(*rest, names[i])) {
            rest->start += strlen(names[i]);
            return (uint32_t) "&<>\"'"[i];
        }
    }
    if (!begins_with(*rest, "&#"))
        return 0;
    for (rest->start += base == 16 ? 3 : 2; rest->start < rest->end && value <= 0x10ffff;) {
        char next = *rest->start++;
        int digit = text_hex_digit(next);

        if (digit < 0 || digit >= base)
            return next == ';' ? value : 0;
        value = value * (uint32_t)base + (uint32_t)digit;
    }
    return 0;
}

static char *append_utf8(char *end, uint32_t character)
{
    static const uint32_t first[] = {0, 0xc0, 0xe0, 0xf0};
    int more = (character >= 0x80) + (character >= 0x800) + (character >= 0x10000);

    *end++ = (char)(first[more] | character >> (6 * more));
    while (more-- > 0)
        *end++ = (char)(0x80 | (character >> (6 * more) & 0x3f));
    return end;
}

char *xml_text(struct xml parent, const char *path)
{
    CLEANUP(free_ptr) char *text = NULL;
    struct xml rest;
    char *end;

    if (!xml_find(parent, path, &rest) || memchr(rest.start, 0, (size_t)(rest.end - rest.start)))
        return NULL;
    /* No reference is shorter than its character. */
    end = text = allocate((size_t)(rest.end - rest.start) + 1);
    while (rest.start < rest.end) {
        if (*rest.start == '&') {
            uint32_t character = take_reference(&rest);

            if (character == 0)
                return NULL;
            end = append_utf8(end, character);
        } else if (*rest.start == '<') {
            const char *behind = find_behind(rest, CDATA_END);

            if (!behind || !begins_with(rest, CDATA_START))
                return NULL;
            rest.start += strlen(CDATA_START);
            end = mempcpy(end, rest.start, (size_t)(behind - rest.start) - strlen(CDATA_END));
            rest.start = behind;
        } else {
            *end++ = *rest.start++;
        }
    }
    return STEAL_PTR(text);
}
