/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/core/plugins.h"

#include <dirent.h>
#include <dlfcn.h>
#include <stdbool.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "host/criu/inside/core/inside.h"

#define MEMORY_NAME "stasis_memory"

enum { PLUGINS_MAXIMUM = 8 };

static struct {
    char name[64];
    void *handle;
} plugins[PLUGINS_MAXIMUM];
static size_t plugin_count;
static bool loading_ended; /* plugins_end_loading() was called */

typedef void *loader(const char *path, int flags);

/* Calls dlopen(3) of the C library, which the function below replaces. */
static void *load_plugin(const char *path, int flags)
{
    loader *next = (loader *)dlsym(RTLD_NEXT, "dlopen");

    return next ? next(path, flags) : NULL;
}

void plugins_load(const char *directory)
{
    DIR *stream = opendir(directory);
    const struct dirent *entry;

    while (stream && (entry = readdir(stream))) {
        const char *suffix = strrchr(entry->d_name, '.');
        char path[4096];

        if (!suffix || strcmp(suffix, ".so") != 0)
            continue;
        (void)snprintf(path, sizeof path, "%s/%s", directory, entry->d_name);
        if (plugin_count == PLUGINS_MAXIMUM || strlen(entry->d_name) >= sizeof plugins[0].name)
            _exit(INSIDE_FAILED);
        memcpy(plugins[plugin_count].name, entry->d_name, strlen(entry->d_name) + 1);
        plugins[plugin_count].handle = load_plugin(path, RTLD_LAZY | RTLD_NODELETE);
        if (!plugins[plugin_count++].handle)
            _exit(INSIDE_FAILED);
    }
    if (stream)
        (void)closedir(stream);
}

void plugins_end_loading(void)
{
    loading_ended = true;
}

__attribute__((visibility("default"))) void *dlopen(const char *path, int flags)
{
    const char *slash = path ? strrchr(path, '/') : NULL;

    if (!loading_ended)
        return load_plugin(path, flags);
    for (size_t i = 0; slash && i < plugin_count; i++) {
        if (strcmp(plugins[i].name, slash + 1) == 0)
            return plugins[i].handle;
    }
    return NULL;
}

/* CRIU exports the two functions for plugins since version 4.1. */
void plugins_require_memory(void)
{
    int (*add)(const char *name) =
        (int (*)(const char *))dlsym(RTLD_DEFAULT, "add_inventory_plugin");

    if (add && add(MEMORY_NAME) < 0)
        _exit(INSIDE_FAILED);
}

/* CRIU exports this function to its plugins. It removes a name from the list of plugins that the
 * restore still needs. */
void plugins_provide_memory(void)
{
    bool (*claim)(const char *name, size_t length) =
        (bool (*)(const char *, size_t))dlsym(RTLD_DEFAULT, "check_and_remove_inventory_plugin");

    if (claim)
        (void)claim(MEMORY_NAME, strlen(MEMORY_NAME));
}
