/* SPDX-License-Identifier: Apache-2.0 */
#include "host/action/settings.h"

#include <fcntl.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/tree.h"
#include "host/action/action.h"

json_t *process_strings_read(pid_t pid, const char *file)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/%s", (int)pid, file), *data = NULL;
    json_t *strings = json_array();
    size_t length = 0;

    if (file_read(AT_FDCWD, path, ENVIRONMENT_MAXIMUM, &data, &length) < 0)
        return strings;
    /* A program that sets its title fills the rest with zero bytes. */
    while (length > 0 && data[length - 1] == 0)
        length--;
    for (size_t at = 0; at < length; at += strlen(data + at) + 1)
        (void)json_array_append_new(strings, json_string_nocheck(data + at));
    return strings;
}

/* Returns `given`, and then the strings in `file` of each process. A shell or an entry point may
 * have started the server with other arguments and variables than it got itself. */
static json_t *collect_strings(pid_t root, const json_t *given, const char *file)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    json_t *lists = json_array();

    if (given)
        (void)json_array_append_new(lists, json_deep_copy(given));
    if (root <= 0 || process_tree_read(root, &tree, NULL) < 0)
        return lists;
    for (size_t i = 0; i < tree.count; i++) {
        json_auto_t *strings = process_strings_read(tree.processes[i].pid, file);

        if (json_array_size(strings) > 0 && !json_equal(strings, json_array_get(lists, 0)))
            (void)json_array_append(lists, strings);
    }
    return lists;
}

pid_t process_with_argument(pid_t root, const char *argument)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;

    (void)process_tree_read(root, &tree, NULL);
    for (size_t i = tree.count; i > 0; i--) {
        json_auto_t *strings = process_strings_read(tree.processes[i - 1].pid, "cmdline");

        for (size_t k = 0; k < json_array_size(strings); k++)
            if (text_equal(json_string_value(json_array_get(strings, k)), argument))
                return tree.processes[i - 1].pid;
    }
    return root;
}

json_t *hook_target_commands(const struct hook_target *target)
{
    json_t *commands = collect_strings(target->pid, target->arguments, "cmdline"), *command, *item;
    size_t i, j;

    json_array_foreach(commands, i, command)
    {
        json_array_foreach(command, j, item)
        {
            CLEANUP(free_ptr) char *text = text_to_utf8(json_string_value(item));

            (void)json_string_set(item, text);
        }
    }
    return commands;
}

/* Finds "NAME=VALUE" or, in arguments, also NAME followed by VALUE. The last one counts, as it does
 * for most programs. */
static const char *find_named_value(const json_t *strings, const char *name, bool arguments)
{
    const char *found = NULL;

    for (size_t i = 0; i < json_array_size(strings); i++) {
        const char *text = json_string_value(json_array_get(strings, i));
        const char *next = json_string_value(json_array_get(strings, i + 1));

        if (!text || !text_starts_with(text, name))
            continue;
        text += strlen(name);
        if (*text == '=')
            found = text + 1;
        else if (!*text && arguments && next && !text_starts_with(next, "--"))
            found = next;
    }
    return found && *found ? found : NULL;
}

static char *find_setting(const struct hook_target *target, const json_t *names, bool arguments)
{
    json_auto_t *lists = NULL;

    if (json_array_size(names) == 0)
        return NULL;
    lists = arguments ? collect_strings(target->pid, target->arguments, "cmdline")
                      : collect_strings(target->pid, target->environment, "environ");
    if (arguments)
        (void)json_array_append_new(lists, json_deep_copy(target->config));
    for (size_t i = 0; i < json_array_size(lists); i++) {
        for (size_t j = 0; j < json_array_size(names); j++) {
            const char *name = json_string_value(json_array_get(names, j));
            const char *value =
                name ? find_named_value(json_array_get(lists, i), name, arguments) : NULL;

            if (value)
                return text_copy(value);
        }
    }
    return NULL;
}

char *hook_target_setting(const struct hook_target *target, const json_t *flags,
                          const json_t *variables)
{
    char *value = find_setting(target, flags, true);

    return value ? value : find_setting(target, variables, false);
}

char *hook_target_last_variable(const struct hook_target *target, const char *name)
{
    json_auto_t *lists = collect_strings(target->pid, target->environment, "environ");
    const char *value = NULL;

    for (size_t i = json_array_size(lists); !value && i > 0; i--)
        value = find_named_value(json_array_get(lists, i - 1), name, false);
    return text_copy_or_null(value);
}
