/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/reporter.h"

#include <stdlib.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"

enum { SIMILAR_NOTES_SHOWN = 3 };

void reporter_notef(struct reporter *reporter, const char *format, ...)
{
    va_list arguments;
    char *message;

    va_start(arguments, format);
    message = text_vformat(format, arguments);
    va_end(arguments);
    reporter_note(reporter, message);
    free(message);
}

void similar_notes_add(struct similar_notes *notes, const char *format, ...)
{
    CLEANUP(free_ptr) char *before = NULL, *text = NULL;
    va_list arguments;

    if (notes->count++ >= SIMILAR_NOTES_SHOWN)
        return;
    va_start(arguments, format);
    text = text_vformat(format, arguments);
    va_end(arguments);
    before = notes->text;
    notes->text = before ? text_format("%s; %s", before, text) : STEAL_PTR(text);
}

char *similar_notes_take(struct similar_notes *notes)
{
    CLEANUP(free_ptr) char *text = notes->text;
    const size_t count = notes->count;

    *notes = (struct similar_notes){0};
    return count > SIMILAR_NOTES_SHOWN
               ? text_format("%s; and %zu more", text, count - SIMILAR_NOTES_SHOWN)
               : STEAL_PTR(text);
}

void similar_notes_report(struct similar_notes *notes, struct reporter *reporter, const char *code)
{
    CLEANUP(free_ptr) char *text = similar_notes_take(notes);

    if (text)
        reporter_notef(reporter, "%s [%s]", text, code);
}
