/* SPDX-License-Identifier: Apache-2.0 */
/* Texts and messages from servers. The first byte chooses a type of CRI messages, for which the
 * rest is decoded with a limit on memory. The rest is also a text that is cleaned for messages, and
 * one in base64. */
#include <jansson.h>
#include <string.h>

#include "base/basic/text.h"
#include "base/http/base64.h"
#include "base/http/grpc-memory.h"
#include "base/http/printable.h"
#include "cri.pb-c.h"
#include "fuzz.h"
#include "kube/client/object.h"

enum { MEMORY_MAXIMUM = 1 << 20, TEXT_MAXIMUM = 40 };

/* Whether a text can be printed on a terminal and written as JSON. */
static void check_text(char *text)
{
    json_t *json = json_string(text);

    must(json != NULL && strlen(text) <= TEXT_MAXIMUM + strlen("..."));
    for (const char *c = text; *c; c++)
        must((unsigned char)*c >= ' ' && *c != 0x7f);
    json_decref(json);
    free(text);
}

static void read_message(const uint8_t *data, size_t size)
{
    static const ProtobufCMessageDescriptor *const types[] = {
        &runtime__v1__version_response__descriptor,
        &runtime__v1__list_containers_response__descriptor,
        &runtime__v1__container_status_response__descriptor,
        &runtime__v1__list_pod_sandbox_response__descriptor,
        &runtime__v1__pod_sandbox_status_response__descriptor,
    };
    ProtobufCMessage *message = grpc_unpack(types[data[0] % (sizeof types / sizeof types[0])],
                                            data + 1, size - 1, MEMORY_MAXIMUM);
    uint8_t *packed;
    size_t length;

    if (!message)
        return;
    length = protobuf_c_message_get_packed_size(message);
    packed = malloc(length + 1);
    must(packed && protobuf_c_message_pack(message, packed) == length);
    free(packed);
    protobuf_c_message_free_unpacked(message, NULL);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    int64_t date;
    char *text, *binary, *encoded;

    if (size == 0)
        return 0;
    read_message(data, size);
    text = fuzz_text(data + 1, size - 1);
    check_text(printable_copy((const char *)data + 1, size - 1, TEXT_MAXIMUM));
    check_text(printable_percent_decode(text, TEXT_MAXIMUM));
    binary = base64_decode_text(text);
    encoded = binary ? base64_encode(binary, strlen(binary)) : NULL;
    if (encoded) {
        char *again = base64_decode_text(encoded);

        must(text_equal(again, binary));
        free(again);
    }
    (void)kube_time_parse(text, &date);
    free(encoded);
    free(binary);
    free(text);
    return 0;
}
