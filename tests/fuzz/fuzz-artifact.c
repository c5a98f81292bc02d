/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as the document of a tag: refused with a reason, or something that means the same after
 * it was written and read again. */
#include <string.h>

#include "base/basic/text.h"
#include "data/format/artifact.h"
#include "fuzz.h"

static void write_and_read(const struct artifact *artifact)
{
    CLEANUP(free_ptr) char *document = artifact_format(artifact);
    CLEANUP(artifact_done) struct artifact again = ARTIFACT_INIT;

    must(document && artifact_parse(document, strlen(document), &again, NULL) == 0);
    must(again.kind == artifact->kind && again.date == artifact->date);
    must(text_equal(again.token.text, artifact->token.text));
    must(text_equal(again.id, artifact->id) && text_equal(again.version, artifact->version));
    must(text_equal(again.text, artifact->text) && again.layer_count == artifact->layer_count);
    must(memcmp(again.layers, artifact->layers, again.layer_count * sizeof *again.layers) == 0);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    CLEANUP(artifact_done) struct artifact artifact = ARTIFACT_INIT;
    CLEANUP(error_done) struct error error = ERROR_INIT;

    if (artifact_parse((const char *)data, size, &artifact, &error) < 0) {
        must(error_is(&error, "snapshot-damaged") && *error.message);
        return 0;
    }
    if (artifact.kind == KIND_SNAPSHOT) {
        CLEANUP(snapshot_objects_done)
        struct snapshot_objects objects = artifact_objects(&artifact);

        must(snapshot_objects_count(&objects) == artifact.layer_count);
    }
    if (artifact.kind == KIND_INDEX)
        must(artifact.layer_count == 1 && artifact.layers->bytes <= ARTIFACT_BYTES_MAXIMUM);
    else if (artifact.kind < KIND_LATER && size < ARTIFACT_BYTES_MAXIMUM / 8)
        write_and_read(&artifact);
    return 0;
}
