/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/reporter.h"

#include <stdlib.h>

#include "base/basic/text.h"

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
