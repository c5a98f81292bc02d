/* SPDX-License-Identifier: Apache-2.0 */
/* many-layers URL TAG COUNT: writes the tag of a version with so many tiny layers, and checks that
 * it is read as it was written. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "data/store/object.h"

static int write_and_read(const char *url, const char *name, size_t count, struct error *error)
{
    CLEANUP(free_store) struct store *store = NULL;
    CLEANUP(tag_list_done) struct tag_list read = TAG_LIST_INIT;
    CLEANUP(artifact_done)
    struct artifact written = {.kind = KIND_SNAPSHOT,
                               .token = artifact_token_new(),
                               .layers = allocate(count * sizeof *written.layers),
                               .layer_count = count};
    int r = store_open(url, NULL, &store, error);

    if (r == 0)
        r = object_connect(as_object_store(store), error);
    for (size_t i = 0; r == 0 && i < count; i++)
        r = transfer_put_object(as_object_store(store)->transfer, &i, sizeof i, &written.layers[i],
                                error);
    if (r == 0)
        r = tag_write(as_object_store(store), name, &written, error);
    if (r == 0)
        r = tag_load(as_object_store(store), name, &read, error);
    if (r != 0)
        return r;
    if (read.tags->artifact.kind != KIND_SNAPSHOT || read.tags->artifact.layer_count != count ||
        memcmp(read.tags->artifact.layers, written.layers, count * sizeof *written.layers) != 0)
        return error_set(error, "snapshot-damaged", 0, "The tag has other layers");
    return 0;
}

int main(int argc, char **argv)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (argc != 4)
        return 2;
    if (write_and_read(argv[1], argv[2], strtoul(argv[3], NULL, 10), &error) == 0)
        return 0;
    (void)fprintf(stderr, "%s: %s\n", error.code, error.message);
    return 1;
}
