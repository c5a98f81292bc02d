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

void similar_notes_report(struct similar_notes *notes, struct reporter *reporter, const char *code)
{
    if (notes->count > SIMILAR_NOTES_SHOWN)
        reporter_notef(reporter, "%s; and %zu more [%s]", notes->text,
                       notes->count - SIMILAR_NOTES_SHOWN, code);
    else if (notes->count > 0)
        reporter_notef(reporter, "%s [%s]", notes->text, code);
    free(notes->text);
    *notes = (struct similar_notes){0};
}
