/* SPDX-License-Identifier: Apache-2.0 */
#include "operations/capture/outputs.h"

#include <errno.h>
#include <stdlib.h>

#include "base/basic/array.h"
#include "base/basic/cleanup.h"
#include "host/criu/images/open-descriptors.h"
#include "host/criu/images/outputs.h"

struct output_search {
    const struct capture_source *source;
    struct open_descriptors saved;
    struct criu_output *found;
    size_t count;
};

static void output_search_done(struct output_search *search)
{
    open_descriptors_done(&search->saved);
    free(search->found);
}

static int find_outputs_of_process(struct output_search *search, const struct process *process,
                                   struct error *error)
{
    CLEANUP(descriptor_table_done) struct descriptor_table table = DESCRIPTOR_TABLE_INIT;
    const uint32_t pid = (uint32_t)capture_source_inner_pid(search->source, process);
    int r = process->state == 'Z' ? 0 : descriptor_table_read(process->pid, &table, error);

    for (size_t i = 0; r == 0 && i < table.count; i++) {
        const struct descriptor *descriptor = &table.descriptors[i];
        const int stream = outputs_find(&search->source->connections.outputs, descriptor);
        const struct open_descriptor *saved =
            stream < 0 ? NULL
                       : open_descriptors_find(&search->saved, pid, (uint32_t)descriptor->fd);

        if (!saved || open_descriptors_first(&search->saved, saved->file)->process != pid)
            continue;
        if (ARRAY_GROW(search->found, search->count) < 0)
            return error_set(error, "out-of-memory", ENOMEM, "Too many open files in the tree");
        search->found[search->count++] = (struct criu_output){saved->file, stream};
    }
    return r;
}

int capture_replace_outputs(const struct capture_source *source, int images, struct error *error)
{
    CLEANUP(output_search_done) struct output_search search = {.source = source};
    int r;

    if (source->connections.outputs.output.inode == 0)
        return 0;
    r = open_descriptors_read(images, &search.saved, error);
    for (size_t i = 0; r == 0 && i < source->tree.count; i++)
        r = find_outputs_of_process(&search, &source->tree.processes[i], error);
    return r < 0 ? r : criu_images_replace_outputs(images, search.found, search.count, error);
}
