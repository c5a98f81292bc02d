/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/file-uses.h"

#include <fcntl.h>

#include "base/basic/cleanup.h"
#include "base/proc/descriptors.h"
#include "base/proc/maps.h"

unsigned file_uses_find(const json_t *uses, const char *path)
{
    return (unsigned)json_integer_value(json_object_get(uses, path));
}

static void add_file_use(json_t *uses, const char *path, unsigned use)
{
    const unsigned known = file_uses_find(uses, path);

    if (use & ~known)
        (void)json_object_set_new_nocheck(uses, path, json_integer(known | use));
}

static void add_mapped_files(json_t *uses, pid_t pid)
{
    CLEANUP(mapping_table_done) struct mapping_table table = MAPPING_TABLE_INIT;

    (void)mapping_table_read(pid, &table, NULL);
    for (size_t i = 0; i < table.count; i++) {
        const struct mapping *mapping = &table.mappings[i];

        if (mapping->kind == MAPPING_FILE)
            add_file_use(
                uses, mapping->name,
                FILE_USE_MAPPED | (mapping->executable ? FILE_USE_CODE : 0) |
                    (mapping->shared && mapping->writable ? FILE_USE_MAPPED_FOR_WRITING : 0));
    }
}

static void add_open_files(json_t *uses, pid_t pid, const struct outputs *outputs)
{
    CLEANUP(descriptor_table_done) struct descriptor_table table = DESCRIPTOR_TABLE_INIT;

    (void)descriptor_table_read(pid, &table, NULL);
    outputs_mark(outputs, &table);
    for (size_t i = 0; i < table.count; i++) {
        const struct descriptor *file = &table.descriptors[i];

        if (file->kind == DESCRIPTOR_FILE && !file->deleted)
            add_file_use(uses, file->target,
                         FILE_USE_OPEN | (file->flags & (O_PATH | O_WRONLY) ? 0 : FILE_USE_READ) |
                             ((file->flags & O_ACCMODE) == O_RDONLY ? 0 : FILE_USE_WRITTEN) |
                             (file->write_lease ? FILE_USE_LEASED : 0));
    }
}

json_t *file_uses_read(const struct process_tree *tree, const struct outputs *outputs)
{
    json_t *uses = json_object();

    for (size_t i = 0; i < tree->count; i++) {
        add_mapped_files(uses, tree->processes[i].pid);
        add_open_files(uses, tree->processes[i].pid, outputs);
    }
    return uses;
}
