/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/compiled-kernels.h"

#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/process.h"
#include "data/copy/sha256.h"
#include "data/model/lookup.h"
#include "host/files/path.h"
#include "host/state/exemptions.h"
#include "host/state/file-uses.h"
#include "host/state/kept-files.h"

/* Adds the real paths of the caches that the variables of a process name to a set. */
static void add_named_caches(json_t *folders, pid_t pid, int root)
{
    CLEANUP(free_ptr) char *path = text_format("/proc/%d/environ", (int)pid), *variables = NULL;
    size_t length = 0;

    if (file_read(AT_FDCWD, path, ENVIRONMENT_MAXIMUM, &variables, &length) < 0)
        return;
    for (const struct exemption *row = exemptions; row->pattern; row++) {
        const char *value = row->kind == EXEMPT_COMPILED && *row->pattern == '$'
                                ? process_find_variable(variables, length, row->pattern + 1)
                                : NULL;
        CLEANUP(close_fd)
        int fd = value && *value == '/' ? file_open_in_root(root, value, O_PATH, 0) : -1;
        CLEANUP(free_ptr) char *real = fd < 0 ? NULL : model_real_path(root, fd);

        if (real && real[1])
            (void)json_object_set_new_nocheck(folders, real, json_true());
    }
}

static bool is_in_kernel_cache(const char *path, json_t *folders)
{
    bool found = exemption_find(EXEMPT_COMPILED, path) != NULL;

    for (void *at = json_object_iter(folders); at; at = json_object_iter_next(folders, at))
        found |= path_is_within(path, json_object_iter_key(at));
    return found && !exemption_find(EXEMPT_INSTALLED, path);
}

void compiled_kernels_mark(json_t *uses, const struct process_tree *tree, int root)
{
    json_auto_t *folders = json_object();
    const char *path;
    json_t *value;

    /* Workers write a title over their variables, so those of any process count for all. */
    for (size_t i = 0; i < tree->count; i++)
        add_named_caches(folders, tree->processes[i].pid, root);
    json_object_foreach(uses, path, value)
    {
        const json_int_t use = json_integer_value(value);

        if (use & FILE_USE_CODE && !(use & (FILE_USE_WRITTEN | FILE_USE_MAPPED_FOR_WRITING)) &&
            is_in_kernel_cache(path, folders))
            (void)json_integer_set(value, use | FILE_USE_KERNEL);
    }
}

char *compiled_kernel_alias(int root, const char *path, const json_t *identity)
{
    CLEANUP(close_fd) int directory = kept_file_open_parent(root, path + 1);
    CLEANUP(free_ptr) char *parent = path_parent(path);
    CLEANUP(free_ptr)
    char *build =
        text_format("%s %s %s", json_member_text(identity, "checksum"),
                    json_member_text(identity, "digest"), json_member_text(identity, "modified"));
    const struct sha256 digest = sha256_of(build, strlen(build));
    const struct sha256_hex hex = sha256_to_hex(&digest);

    if (directory < 0 || faccessat(directory, ".", W_OK, 0) < 0)
        return NULL;
    return text_format("%s/.stasis-%.16s-%.200s", parent, hex.text, path_name(path));
}
