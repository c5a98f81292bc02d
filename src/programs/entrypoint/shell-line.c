/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/entrypoint/shell-line.h"

#include <stdbool.h>
#include <string.h>

#include "base/basic/text.h"

#define NAME "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_"
#define BLANKS " \t"
#define SEPARATORS ";&\n"

/* Only the shell knows whether a word is a program or one of its own commands, such as `wait`. */
#define START_FUNCTION \
    "stasis_start() { case $(command -v \"$1\") in */*) exec \"$@\";; *) \"$@\";; esac; }"

/* Whether only a shell can tell what this character outside single quotes begins: a substitution, a
 * group, a pipe, a comment or a text that follows on the next lines. */
static bool is_complex(const char *at, bool quoted)
{
    if (*at == '`')
        return true;
    if (*at == '$' && at[1] == '{')
        return at[2 + strspn(at + 2, NAME)] != '}';
    if (*at == '$')
        return at[1] == '(' || at[1] == '\'';
    return !quoted && (strchr("()|#", *at) || (*at == '<' && at[1] == '<'));
}

/* Finds what follows the last separator outside quotes. NULL: the text is too complex. */
static const char *find_last_command(const char *text)
{
    const char *last = text;
    char quote = 0;

    for (const char *at = text; *at; at++) {
        if (quote == '\'') {
            quote = *at == '\'' ? 0 : quote;
        } else if (*at == '\\') {
            at += at[1] != 0;
        } else if (is_complex(at, quote)) {
            return NULL;
        } else if (*at == '"' || (*at == '\'' && !quote)) {
            quote = quote ? 0 : *at;
        } else if (!quote && strchr("<>", *at) && at[1] == '&') {
            at++; /* as in `2>&1` */
        } else if (!quote && strchr(SEPARATORS, *at) && at[1 + strspn(at + 1, BLANKS "\n")]) {
            last = at + 1;
        }
    }
    return quote ? NULL : last;
}

/* Skips variables that are set for one command, as in `PORT=80 server`. */
static const char *skip_variables(const char *text)
{
    for (;;) {
        size_t name;

        text += strspn(text, BLANKS);
        name = strspn(text, NAME);
        if (name == 0 || text[name] != '=')
            return text;
        /* A quoted value may have blanks. What follows is then no name of a program. */
        text += name + strcspn(text + name, BLANKS "\\\"'`(");
    }
}

static bool is_program_name(const char *word, size_t length)
{
    /* Words of the shell's grammar with which the last command may begin. */
    static const char *const others[] = {"fi", "done", "esac", "time"};

    for (size_t i = 0; i < sizeof others / sizeof others[0]; i++) {
        if (length == strlen(others[i]) && strncmp(word, others[i], length) == 0)
            return false;
    }
    return length > 0 && strspn(word, NAME "./+-") >= length;
}

char *shell_line(const char *text)
{
    const char *command = find_last_command(text);

    /* Without a separator, there is only one command, whatever its arguments are. */
    if (!command && !strpbrk(text, SEPARATORS "|"))
        command = text;
    if (command)
        command = skip_variables(command);
    /* Only a shell that still exists can run a trap when the program has ended. */
    if (!command || !is_program_name(command, strcspn(command, BLANKS SEPARATORS)) ||
        strstr(text, "trap"))
        return text_copy(text);
    return text_format(START_FUNCTION "\n%.*sstasis_start %s", (int)(command - text), text,
                       command);
}
