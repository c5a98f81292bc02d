/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/help.h"

#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "programs/snapshotctl/output.h"

enum { INDENT = 2, HELP_COLUMN = 8, SUMMARY_COLUMN = 14 };

static void print_block(FILE *stream, size_t indent, const char *text)
{
    (void)fprintf(stream, "%*s", (int)indent, "");
    print_wrapped(stream, text, indent, indent, terminal_width(stream));
}

char *command_synopsis(const struct command *command)
{
    const struct operand_definition *operand = &command->operand;
    const char *options = command->options ? "[OPTION...] " : "";

    if (command->synopsis)
        return text_copy(command->synopsis);
    if (!operand->name)
        return text_copy(command->options ? "[OPTION...]" : "");
    if (operand->ends_options)
        return text_format("%s[--] %s [ARGUMENT...]", options, operand->name);
    if (operand->instead[1])
        return text_format("%s%s | --%s PID | --%s NAME", options, operand->name,
                           operand->instead[0], operand->instead[1]);
    if (operand->instead[0])
        return text_format("%s%s | --%s PID", options, operand->name, operand->instead[0]);
    if (operand->minimum == 0)
        return text_format("%s[%s]", options, operand->name);
    return text_format("%s%s", options, operand->name);
}

/* A long list continues on the next line. */
static void print_choices(FILE *stream, const char *choices)
{
    enum { CHOICES_COLUMNS = 60 };
    int length = 0;

    (void)fprintf(stream, "  (");
    for (const char *c = choices; *c; c++) {
        (void)fputc(*c, stream);
        if (++length > CHOICES_COLUMNS && *c == '|') {
            (void)fprintf(stream, "\n%*s", HELP_COLUMN, "");
            length = 0;
        }
    }
    (void)fputc(')', stream);
}

static void print_option(FILE *stream, const struct option_definition *option)
{
    if (option->letter)
        (void)fprintf(stream, "  -%c, --%s", option->letter, option->name);
    else
        (void)fprintf(stream, "      --%s", option->name);
    if (option->value)
        (void)fprintf(stream, " %s", option->value);
    if (option->choices)
        print_choices(stream, option->choices);
    if (option->initial)
        (void)fprintf(stream, "  [%s]", option->initial);
    (void)fputc('\n', stream);
    print_block(stream, HELP_COLUMN, option->help);
    if (option->more)
        print_block(stream, HELP_COLUMN, option->more);
    if (option->example)
        (void)fprintf(stream, "%*s$ %s\n", HELP_COLUMN, "", option->example);
}

static void print_options(FILE *stream, const char *heading, const struct option_definition *list)
{
    if (!list)
        return;
    (void)fprintf(stream, "\n%s  (with choices in parentheses and the default in brackets)\n",
                  heading);
    for (; list->name; list++)
        print_option(stream, list);
}

static void print_short_options(FILE *stream)
{
    (void)fprintf(stream, "\nOptions of every command\n");
    for (const struct option_definition *o = global_options; o->name; o++) {
        CLEANUP(free_ptr)
        char *head =
            text_format("--%s%s%s", o->name, o->value ? " " : "", o->value ? o->value : "");

        (void)fprintf(stream, "  %-16s ", head);
        print_wrapped(stream, o->help, 19, 19, terminal_width(stream));
    }
}

static void print_exit(FILE *stream, const struct exit_meaning *meaning)
{
    int column = meaning->status >= 0 ? fprintf(stream, "  %-4d ", meaning->status)
                                      : fprintf(stream, "       ");

    print_wrapped(stream, meaning->what, (size_t)column, 7, terminal_width(stream));
}

static void print_exits(FILE *stream, const struct exit_meaning *special)
{
    (void)fprintf(stream, "\nExit status\n");
    for (const struct exit_meaning *e = common_exits; e->what; e++)
        print_exit(stream, e);
    for (const struct exit_meaning *e = special; e && e->what; e++)
        print_exit(stream, e);
}

static void print_examples(FILE *stream, const char *heading, const struct example *examples)
{
    if (!examples)
        return;
    (void)fprintf(stream, "\n%s\n", heading);
    for (; examples->line; examples++) {
        (void)fprintf(stream, "  $ %s\n", examples->line);
        print_block(stream, 6, examples->what);
    }
}

/* Only the first paragraph of the description precedes the examples. */
static void print_command(FILE *stream, const struct command *command)
{
    const char *text = command->description ? command->description : "";
    const char *details = strstr(text, "\n\n");
    CLEANUP(free_ptr)
    char *opening = text_format("%.*s", details ? (int)(details - text) : -1, text);
    CLEANUP(free_ptr) char *synopsis = command_synopsis(command);

    (void)fprintf(stream, "snapshotctl %s: %s\n\nUsage: snapshotctl %s %s\n", command->name,
                  command->summary, command->name, synopsis);
    if (command->in_cluster)
        (void)fprintf(stream,
                      "   or: snapshotctl %s %s\n       for a Kubernetes cluster; see below\n",
                      command->name, command->in_cluster->synopsis);
    (void)fputc('\n', stream);
    print_block(stream, 0, opening);
    print_examples(stream, "Examples", command->examples);
    if (details) {
        (void)fputc('\n', stream);
        print_block(stream, 0, details + 2);
    }
    print_options(stream, "Options", command->options);
}

void help_command(FILE *stream, const struct command *command)
{
    print_command(stream, command);
    if (command->in_cluster) {
        (void)fputs("\n\n", stream);
        print_command(stream, command->in_cluster);
    }
    print_short_options(stream);
    print_exits(stream, command->exits);
    (void)fprintf(stream,
                  "\nSee also: `man snapshotctl`; `snapshotctl help` lists all commands.\n");
}

void help_overview(FILE *stream)
{
    static const struct example first_steps[] = {
        {"snapshotctl doctor", "Check that this machine can save and restore programs."},
        {"snapshotctl run --auto -- vllm serve Qwen/Qwen3-0.6B",
         "Start an LLM server. The first start is saved, and later ones are restored."},
        {"snapshotctl run --name demo --detach -- sleep 1000",
         "Start any program. `snapshotctl checkpoint demo` saves it, and `snapshotctl restore demo "
         "--detach` continues it."},
        END_OF_EXAMPLES,
    };

    (void)fprintf(stream, "Usage: snapshotctl [OPTION...] COMMAND ...\n\n");
    print_block(stream, 0,
                "Saves a running program, with its GPU memory, as a snapshot, and restores it much "
                "faster than it would start. For Kubernetes, see docs/start/one-label.md.");
    print_examples(stream, "First steps, as root", first_steps);
    (void)fprintf(stream, "\nCommands\n");
    for (const struct command *const *c = commands; *c; c++) {
        if ((*c)->hidden)
            continue;
        (void)fprintf(stream, "  %-11s ", (*c)->name);
        print_wrapped(stream, (*c)->summary, SUMMARY_COLUMN, SUMMARY_COLUMN,
                      terminal_width(stream));
    }
    print_short_options(stream);
    (void)fprintf(stream, "\n`snapshotctl COMMAND --help` explains a command, with examples.\n");
}
