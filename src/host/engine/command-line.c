/* SPDX-License-Identifier: Apache-2.0 */
#include "host/engine/command-line.h"

#include <ctype.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text-list.h"
#include "base/basic/text.h"

#define SHELL_DEPTH_MAXIMUM 4
#define SCRIPT_MAXIMUM (1 << 20)

static const char *const shells[] = {"sh", "bash", "dash", "ash", "zsh", NULL};

/* Programs and keywords of a shell that run the rest of their arguments. */
static const char *const launchers[] = {
    "exec",
    "then",
    "else",
    "do",
    "env",
    "nice",
    "nohup",
    "setsid",
    "stdbuf",
    "numactl",
    "taskset",
    "tini",
    "dumb-init",
    "catatonit",
    "docker-init",
    "root", /* stasis-root, as a workload sees it */
    "uv",
    "uvx",
    "run",
    "mpirun",
    "nvidia_entrypoint.sh",
    "trtllm-llmapi-launch",
    NULL,
};

/* "" beyond the end. */
static const char *word_at(const json_t *command, size_t index)
{
    const char *word = json_string_value(json_array_get(command, index));

    return word ? word : "";
}

static const char *program_at(const json_t *command, size_t index)
{
    const char *word = word_at(command, index), *slash = strrchr(word, '/');

    return slash ? slash + 1 : text_starts_with(word, "-m") ? word + 2 : word;
}

/* The index of the program that a command runs in the end. With Python, that is its script or
 * module. The options of launchers are not known, so their values must be numbers or follow "=". */
static size_t program_index(const json_t *command)
{
    size_t i = 0;

    for (; i < json_array_size(command); i++) {
        const char *word = word_at(command, i), *program = program_at(command, i);

        if (text_equal(word, "-X") || text_equal(word, "-W")) /* of Python, with a value */
            i++;
        else if (text_starts_with(word, "-m") && word[2] && i > 0 &&
                 text_starts_with(program_at(command, i - 1), "python"))
            break;
        else if (word[0] != '-' && !isdigit((unsigned char)word[0]) && !strchr(word, '=') &&
                 !text_starts_with(program, "python") && !text_is_one_of(program, launchers))
            break;
    }
    return i;
}

static json_t *pattern_match(const json_t *command, size_t first, const char *pattern)
{
    size_t i = first;
    json_t *rest;

    for (; *pattern; i++) {
        const char *word = i == first ? program_at(command, i) : word_at(command, i);
        size_t length = strcspn(pattern, " ");

        if (strncmp(word, pattern, length) != 0 || word[length])
            return NULL;
        pattern += length + strspn(pattern + length, " ");
    }
    rest = json_array();
    for (; i < json_array_size(command); i++)
        json_array_append(rest, json_array_get(command, i));
    return rest;
}

/* Reads a word of a script into `word`, without its quotes. Returns what follows it. */
static const char *script_read_word(const char *script, char *word)
{
    char quote = 0;

    for (; *script && (quote || !strchr(" \t\n;&|()", *script)); script++) {
        if (*script == '\\' && quote != '\'' && script[1]) {
            if (*++script != '\n')
                *word++ = *script;
        } else if (*script == quote) {
            quote = 0;
        } else if (!quote && (*script == '"' || *script == '\'')) {
            quote = *script;
        } else {
            *word++ = *script;
        }
    }
    *word = 0;
    return script;
}

/* Splits a script into its simple commands. Nothing is expanded, and redirections are left out. */
static json_t *script_commands(const char *script)
{
    CLEANUP(free_ptr) char *word = allocate(strlen(script) + 1);
    json_t *commands = json_array(), *command = NULL;

    while (*script) {
        const char *after_number = script + strspn(script, "0123456789");

        if (*after_number == '<' || *after_number == '>') {
            script = script_read_word(after_number + strspn(after_number, "<>&| \t"), word);
        } else if (*script == '#') {
            script += strcspn(script, "\n");
        } else if (text_starts_with(script, "\\\n")) {
            script += 2;
        } else if (*script == ' ' || *script == '\t') {
            script++;
        } else if (strchr("\n;&|()", *script)) {
            script++;
            command = NULL;
        } else {
            script = script_read_word(script, word);
            if (!command)
                json_array_append_new(commands, command = json_array());
            json_array_append_new(command, json_string_nocheck(word));
        }
    }
    return commands;
}

/* The script of `sh -c SCRIPT`, also with other options, as in `bash -o pipefail -ec`; or NULL. */
static const char *shell_script(const json_t *command, size_t first)
{
    bool has_script = false;

    if (!text_is_one_of(program_at(command, first), shells))
        return NULL;
    for (size_t i = first + 1; i < json_array_size(command); i++) {
        const char *word = word_at(command, i);

        if (word[0] != '-')
            return has_script ? word : NULL;
        if (word[1] != '-') {
            has_script = has_script || strchr(word, 'c');
            i += text_ends_with(word, "o");
        }
    }
    return NULL;
}

json_t *command_line_match(const json_t *command, const json_t *patterns)
{
    json_t *rest = NULL;

    for (size_t i = 0; !rest && i < json_array_size(patterns); i++)
        rest = pattern_match(command, program_index(command), word_at(patterns, i));
    return rest;
}

static json_t *commands_match(const json_t *commands, const json_t *patterns)
{
    json_t *rest = NULL;

    for (size_t i = 0; !rest && i < json_array_size(commands); i++)
        rest = command_line_match(json_array_get(commands, i), patterns);
    return rest;
}

/* `eval` joins its arguments, and reads them as a script. */
static char *eval_script(const json_t *command, size_t first)
{
    struct buffer script = BUFFER_INIT(SCRIPT_MAXIMUM);

    for (size_t i = first + 1; i < json_array_size(command); i++)
        (void)buffer_printf(&script, "%s ", word_at(command, i));
    return script.data;
}

/* The commands in the scripts of the shells and of `eval` among `commands`. */
static json_t *commands_of_shells(const json_t *commands)
{
    json_t *all = json_array();
    const json_t *command;
    size_t i;

    json_array_foreach(commands, i, command)
    {
        const size_t first = program_index(command);
        CLEANUP(free_ptr)
        char *script = text_equal(word_at(command, first), "eval")
                           ? eval_script(command, first)
                           : text_copy_or_null(shell_script(command, first));
        json_auto_t *inner = script ? script_commands(script) : NULL;

        json_array_extend(all, inner);
    }
    return all;
}

json_t *command_line_find(const json_t *commands, const json_t *patterns)
{
    json_t *rest = commands_match(commands, patterns);
    json_auto_t *inner = NULL;

    for (int depth = 0; !rest && depth < SHELL_DEPTH_MAXIMUM; depth++) {
        json_auto_t *outer = inner;

        inner = commands_of_shells(outer ? outer : commands);
        rest = commands_match(inner, patterns);
    }
    return rest;
}

const char *command_line_variable(const json_t *command, const json_t *names)
{
    for (size_t i = program_index(command); i > 0; i--) {
        const char *word = word_at(command, i - 1);

        for (size_t k = 0; k < json_array_size(names); k++) {
            const size_t length = strlen(word_at(names, k));

            if (strncmp(word, word_at(names, k), length) == 0 && word[length] == '=')
                return word + length + 1;
        }
    }
    return NULL;
}

/* Returns the end of `argument` after the flag: "" or "=VALUE". NULL: it is another argument. */
static const char *argument_after_flag(const char *argument, const char *flag)
{
    for (; argument && *flag && (*argument == *flag || (*argument == '_' && *flag == '-')); flag++)
        argument++;
    return argument && !*flag && (!*argument || *argument == '=') ? argument : NULL;
}

void arguments_append_values(json_t *values, const json_t *arguments, const json_t *flags)
{
    bool follows_flag = false;

    for (size_t i = 0; i < json_array_size(arguments); i++) {
        const char *word = json_string_value(json_array_get(arguments, i)), *rest = NULL;

        for (size_t k = 0; !rest && k < json_array_size(flags); k++)
            rest = argument_after_flag(word, json_string_value(json_array_get(flags, k)));
        if (word[0] == '-')
            follows_flag = rest != NULL;
        if (rest ? *rest : follows_flag)
            (void)json_array_append_new(values, json_string(rest ? rest + 1 : word));
    }
}

bool arguments_have_flag(const json_t *arguments, const char *flag)
{
    for (size_t i = 0; i < json_array_size(arguments); i++)
        if (argument_after_flag(json_string_value(json_array_get(arguments, i)), flag))
            return true;
    return false;
}

bool arguments_have_any(const json_t *arguments, const json_t *flags)
{
    for (size_t i = 0; i < json_array_size(flags); i++)
        if (arguments_have_flag(arguments, json_string_value(json_array_get(flags, i))))
            return true;
    return false;
}
