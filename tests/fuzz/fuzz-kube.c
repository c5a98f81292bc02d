/* SPDX-License-Identifier: Apache-2.0 */
/* Any bytes as a kubeconfig; as manifests, which are the same after they were written and read; and
 * as a watch, cut into pieces by what the first byte says: the pieces make no difference, and every
 * line is an event or refused. */
#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"
#include "base/http/lines.h"
#include "base/yaml/yaml-tree.h"
#include "base/yaml/yaml-write.h"
#include "fuzz.h"
#include "kube/client/config.h"
#include "kube/controller/watch-event.h"

enum { LINE_MAXIMUM = 4096 };

struct lines {
    size_t count, bytes;
    bool parse;
};

static int take_line(char *line, size_t length, void *context)
{
    struct lines *lines = context;
    struct watch_event event = {0};
    struct error error = ERROR_INIT;

    must(length > 0 && line[length] == '\0');
    must(!memchr(line, '\n', length));
    lines->count++;
    lines->bytes += length;
    if (!lines->parse)
        return 0;
    if (watch_event_parse(line, length, &event, &error) < 0)
        must(error_is(&error, "kube-protocol"));
    else
        must(json_is_object(event.object));
    watch_event_done(&event);
    error_done(&error);
    return 0;
}

static int feed(const char *data, size_t size, size_t piece, struct lines *lines)
{
    struct line_splitter splitter = LINE_SPLITTER_INIT(LINE_MAXIMUM);
    int r = 0;

    for (size_t at = 0; at < size && r == 0; at += piece) {
        r = line_splitter_feed(&splitter, data + at, size - at < piece ? size - at : piece,
                               take_line, lines);
    }
    line_splitter_done(&splitter);
    return r;
}

static void read_config(const char *data, size_t size)
{
    struct kube_config *config = NULL;
    struct error error = ERROR_INIT;

    if (kube_config_parse(data, size, "/nowhere", NULL, &config, &error) < 0) {
        must(!config && error.code && error.message && *error.message);
        error_done(&error);
        return;
    }
    must(text_starts_with(config->server, "http") && !strpbrk(config->server, " \r\n@"));
    must(!config->token || !strpbrk(config->token, " \r\n"));
    must(config->namespace != NULL);
    kube_config_free(config);
}

static void read_manifests(const char *data, size_t size)
{
    json_t *objects = NULL, *again = NULL;
    char *written;

    if (yaml_parse_manifest(data, size, YAML_PROFILE, &objects, NULL) < 0)
        return;
    for (size_t i = 0; i < json_array_size(objects); i++) {
        size_t length = 0;
        FILE *stream = open_memstream(&written, &length);

        must(stream != NULL);
        yaml_write(json_array_get(objects, i), stream);
        must(fclose(stream) == 0);
        must(yaml_parse_manifest(written, length, YAML_PROFILE, &again, NULL) == 0);
        must(json_array_size(again) == 1);
        must(json_equal(json_array_get(again, 0), json_array_get(objects, i)));
        json_decref(again);
        free(written);
    }
    json_decref(objects);
}

static void read_in_dialect(const char *data, size_t size, enum yaml_dialect dialect)
{
    json_auto_t *documents = NULL;
    struct error error = ERROR_INIT;

    if (yaml_parse_manifest(data, size, dialect, &documents, &error) < 0)
        must(!documents && error_is(&error, "yaml-syntax") && *error.message);
    else
        must(json_is_array(documents) && !error.code);
    error_done(&error);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct lines whole = {.parse = true}, pieces = {0};

    read_config((const char *)data, size);
    read_manifests((const char *)data, size);
    read_in_dialect((const char *)data, size, YAML_LIKE_KUBECTL);
    read_in_dialect((const char *)data, size, YAML_LIKE_KUSTOMIZE);
    if (size == 0)
        return 0;
    must(feed((const char *)data, size, size, &whole) ==
         feed((const char *)data, size, 1 + data[0] % 64, &pieces));
    must(whole.count == pieces.count && whole.bytes == pieces.bytes);
    return 0;
}
