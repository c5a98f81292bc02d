/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/waiting.h"

#include <string.h>

#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"

bool command_is_entrypoint(const json_t *command)
{
    const char *program = json_string_value(json_array_get(command, 0));

    return program &&
           (text_equal(program, ENTRYPOINT) || text_equal(program, ENTRYPOINT_INJECTED) ||
            text_starts_with(program, SMART_ENTRYPOINT));
}

/* Whether a shell script has no other words than those with which containers sleep. */
static bool script_only_sleeps(const char *script)
{
    static const char *const known[] = {"exec", "sleep", "infinity", "inf",  "while", "true",
                                        "do",   "done",  "trap",     "exit", "wait",  "TERM",
                                        "INT",  "tail",  "f",        "dev",  "null"};
    static const char letters[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ_";

    while (*(script += strcspn(script, letters))) {
        size_t length = strspn(script, letters), i = 0;

        while (i < sizeof known / sizeof known[0] &&
               (strlen(known[i]) != length || strncmp(script, known[i], length) != 0))
            i++;
        if (i == sizeof known / sizeof known[0])
            return false;
        script += length;
    }
    return true;
}

/* Returns an element of the command line, which `args` continues. "": there are fewer. */
static const char *command_argument(const json_t *container, size_t index)
{
    const json_t *command = json_object_get(container, "command");
    size_t count = json_array_size(command);
    const char *text = json_string_value(
        index < count ? json_array_get(command, index)
                      : json_array_get(json_object_get(container, "args"), index - count));

    return text ? text : "";
}

bool container_only_sleeps(const json_t *container)
{
    const char *path = command_argument(container, 0), *slash = strrchr(path, '/');
    const char *program = slash ? slash + 1 : path, *script = command_argument(container, 2);

    if (json_array_size(json_object_get(container, "command")) == 0)
        return false;
    if (text_equal(program, "sleep") || text_equal(program, "tail"))
        return true;
    return text_ends_with(program, "sh") && *command_argument(container, 1) == '-' && *script &&
           (strstr(script, "restore-complete") || script_only_sleeps(script));
}

bool container_has_hook(const json_t *container)
{
    const json_t *hook = kube_find(json_object_get(container, "env"), "name", VARIABLE_HOOK);

    return text_equal(kube_text(hook, "value"), ENTRYPOINT_HOOK);
}

bool container_only_waits(const json_t *container)
{
    const json_t *command = json_object_get(container, "command"),
                 *variables = json_object_get(container, "env");

    if (kube_find(variables, "name", VARIABLE_STANDBY) ||
        kube_find(variables, "name", VARIABLE_STANDBY_OLD))
        return true; /* the program itself waits */
    if (kube_find(variables, "name", VARIABLE_SOURCE))
        return false;
    if (json_array_size(command) == 0) /* the entry point of an image for restores reads this */
        return kube_find(variables, "name", VARIABLE_WAIT) != NULL;
    return command_is_entrypoint(command) || container_only_sleeps(container);
}
