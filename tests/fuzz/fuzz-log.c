/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as CRIU's log, in which names of files come from the workload: the failure of CRIU
 * still has a code and a message. Also as an answer of another process that reports an error. */
#include <jansson.h>
#include <string.h>

#include "base/basic/catalogue.h"
#include "base/basic/error-json.h"
#include "base/basic/error-packet.h"
#include "fuzz.h"
#include "host/criu/log.h"

static void check_error(struct error *error)
{
    json_t *json = json_object();

    must(error->code && error->message);
    error_to_json(error, json);
    must(json_string_value(json_object_get(json, "message")) != NULL);
    json_decref(json);
    error_done(error);
}

static void read_packet(const uint8_t *data, size_t size)
{
    struct error_packet *packet = calloc(1, sizeof *packet);
    struct error error = ERROR_INIT;

    must(packet != NULL);
    memcpy(packet, data, size < sizeof *packet ? size : sizeof *packet);
    if (error_unpack(packet, size < sizeof *packet ? size : sizeof *packet, &error) < 0)
        check_error(&error);
    free(packet);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static int directory = -1;
    struct error error = ERROR_INIT;
    json_t *json;

    if (directory < 0)
        directory = fuzz_directory(NULL);
    fuzz_put(directory, "log", data, size);
    (void)error_set(&error, "criu-failed", 0, "CRIU failed");
    criu_log_explain(directory, "log", &error);
    check_error(&error);
    read_packet(data, size);
    json = json_loadb((const char *)data, size, 0, NULL);
    if (json && error_from_json(json, &error) < 0)
        check_error(&error);
    json_decref(json);
    return 0;
}
