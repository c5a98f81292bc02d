/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/log.h"

#include <ctype.h>
#include <stdbool.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"

enum { LOG_MAXIMUM = 64 << 20, LINES_SHOWN = 3 };

struct known_line {
    const char *fragment; /* a part of the line in the log */
    const char *code;     /* row of the catalogue */
};

static const struct known_line known_lines[] = {
#define CRIU(fragment, code) {fragment, code},
#define OTHER(fragment, code) {fragment, code},
#include "host/criu/log-lines.def"
#undef OTHER
#undef CRIU
};

/* Errors in CRIU's log that have no consequences, or only repeat an earlier one. */
static const char *const harmless[] = {
    "Can't setup RLIMIT_NOFILE", "Unable to detach",      "Dumping FAILED",
    "Restoring FAILED",          "Can't keep kdat cache",
};

static bool is_harmless(const char *text)
{
    for (size_t i = 0; i < sizeof harmless / sizeof harmless[0]; i++) {
        if (strstr(text, harmless[i]))
            return true;
    }
    return false;
}

/* The text after "Error (file:line): "; NULL: the line is not an error. */
static const char *error_text(const char *line)
{
    const char *start = strstr(line, "Error (");
    const char *text = start ? strstr(start, "): ") : NULL;

    return text ? text + 3 : NULL;
}

static const char *find_code(const char *text)
{
    for (size_t i = 0; i < sizeof known_lines / sizeof known_lines[0]; i++) {
        if (strstr(text, known_lines[i].fragment))
            return known_lines[i].code;
    }
    return NULL;
}

struct findings {
    const char *code;
    struct buffer text;
    unsigned lines;
};

static void add_error_text(struct findings *findings, const char *text)
{
    static const char *const before_path[] = {"Can't open file ", "File "};
    size_t length = 0;

    if (findings->text.length > 0)
        (void)buffer_append(&findings->text, "; ", 2);
    for (size_t i = 0; length == 0 && i < sizeof before_path / sizeof before_path[0]; i++) {
        if (text_starts_with(text, before_path[i]))
            length = strlen(before_path[i]);
    }
    /* CRIU writes paths relative to the root directory, without the first "/". */
    (void)buffer_printf(&findings->text, "%.*s%s%s", (int)length, text,
                        length > 0 && text[length] != '/' ? "/" : "", text + length);
}

static void inspect_line(char *line, struct findings *findings)
{
    const char *text;

    for (char *tab = line; (tab = strchr(tab, '\t'));)
        *tab = ' ';
    text = error_text(line);

    if (!text || is_harmless(text))
        return;
    if (!findings->code)
        findings->code = find_code(text);
    if (findings->lines++ < LINES_SHOWN)
        add_error_text(findings, text);
}

void criu_log_explain(int directory, const char *name, struct error *error)
{
    CLEANUP(free_ptr) char *log = NULL;
    struct findings findings = {.text = BUFFER_INIT(4096)};
    char *rest = NULL;

    if (!error || !error->code || !text_starts_with(error->code, "criu-"))
        return;
    if (file_read_regular(directory, name, LOG_MAXIMUM, &log, NULL) < 0)
        return;
    for (char *line = strtok_r(log, "\n", &rest); line; line = strtok_r(NULL, "\n", &rest))
        inspect_line(line, &findings);
    if (findings.code)
        error->code = findings.code;
    if (findings.text.length) {
        char *whole = text_format("%s (CRIU: %s)", error->message, findings.text.data);

        free(error->message);
        error->message = whole;
    }
    buffer_done(&findings.text);
}
