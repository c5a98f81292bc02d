/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/environment.h"

#include <fcntl.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/process.h"

#define NAME_CHARACTERS "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_.-"

json_t *environment_parse_names(const char *environment, size_t length)
{
    json_t *names = json_array();

    for (size_t at = 0; at < length && json_array_size(names) < ENVIRONMENT_NAMES_MAXIMUM;
         at += strlen(environment + at) + 1) {
        const char *entry = environment + at;
        size_t name = strspn(entry, NAME_CHARACTERS), signs = strspn(entry + name, "=");

        /* Servers overwrite this memory with their title for ps(1). What follows such text may be
         * the rest of a value. */
        if (!strchr(entry, '='))
            break;
        /* A program that splits a value with strtok(3) turns its parts into entries. A key in
         * base64 ends with '=', and would then pass for the name of an empty variable. */
        if (name > 0 && name <= ENVIRONMENT_NAME_BYTES && signs > 0 && entry[name + signs])
            (void)json_array_append_new(names, json_stringn(entry, name));
    }
    return names;
}

json_t *environment_read_names(pid_t pid)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/environ", (int)pid);
    CLEANUP(free_ptr) char *environment = NULL;
    size_t length = 0;

    if (file_read(AT_FDCWD, path, ENVIRONMENT_MAXIMUM, &environment, &length) < 0)
        return NULL;
    return environment_parse_names(environment, length);
}
