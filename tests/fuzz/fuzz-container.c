/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as the configuration of a container, which its runtime and its image have written:
 * refused with a reason, or read without texts that are missing. */
#include "base/basic/text.h"
#include "fuzz.h"
#include "host/container/record.h"

/* The texts appear in messages and in the manifest. */
static void check_names(json_t *document)
{
    struct container container = CONTAINER_INIT;
    json_t *facts;

    container.id = text_copy("id");
    container.spec = json_incref(document);
    container.labels = json_incref(json_object_get(document, "labels"));
    record_fill_names(&container);
    facts = container_facts(&container);
    must(json_is_object(facts));
    json_decref(facts);
    container_done(&container);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct error error = ERROR_INIT;
    json_t *document = NULL;

    if (record_parse((const char *)data, size, "The file", &document, &error) < 0) {
        must(error_is(&error, "container-record"));
        error_done(&error);
        return 0;
    }
    check_names(document);
    json_decref(document);
    return 0;
}
