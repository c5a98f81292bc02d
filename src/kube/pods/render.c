/* SPDX-License-Identifier: Apache-2.0 */
#include "kube/pods/render.h"

#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text-decode.h"
#include "base/basic/text.h"
#include "base/yaml/yaml-tree.h"
#include "base/yaml/yaml-write.h"
#include "kube/client/object.h"
#include "kube/pods/pod-manifest.h"

/* The parser's limits count for one piece, so these are for all together. A piece that can't be
 * read may have cost as much time as the largest one that can. */
enum { UNREADABLE_MAXIMUM = 10, BYTES_PER_VALUE = 32 };

struct render_cost {
    size_t values, unreadable;
};

static const char *next_line(const char *line, const char *end)
{
    const char *newline = memchr(line, '\n', (size_t)(end - line));

    return newline ? newline + 1 : end;
}

/* Kustomize takes a plain `yes` or `on` for a string, and kubectl for a Boolean. */
static int parse_piece(const char *text, size_t length, json_t **ret_trees, struct error *error)
{
    json_auto_t *trees = NULL;
    int r = yaml_parse_manifest(text, length, YAML_LIKE_KUBECTL, &trees, error);

    if (r == 0 && text_equal(kube_text(json_array_get(trees, 0), "kind"), "ResourceList"))
        return yaml_parse_manifest(text, length, YAML_LIKE_KUSTOMIZE, ret_trees, error);
    if (r == 0)
        *ret_trees = STEAL_PTR(trees);
    return r;
}

static size_t count_values(json_t *tree)
{
    size_t count = 1 + json_string_length(tree) / BYTES_PER_VALUE, i;
    const char *key;
    json_t *member;

    json_array_foreach(tree, i, member) count += count_values(member);
    json_object_foreach(tree, key, member)
    {
        count += 1 + strlen(key) / BYTES_PER_VALUE + count_values(member);
    }
    return count;
}

/* A piece has the position of its text, and its trees as they are and as they were read. */
static int add_piece(struct render *render, const char *start, size_t length,
                     struct render_cost *cost, struct reporter *reporter, struct error *error)
{
    CLEANUP(error_done) struct error problem = ERROR_INIT;
    json_auto_t *trees = NULL, *objects = NULL;

    if (parse_piece(start, length, &trees, &problem) < 0) {
        if (++cost->unreadable > UNREADABLE_MAXIMUM)
            return error_set(error, "yaml-syntax", 0, "More than %d documents can't be read",
                             UNREADABLE_MAXIMUM);
        reporter_notef(reporter, "Document %zu stays as it is, because it can't be read: %s",
                       json_array_size(render->pieces) + 1, problem.message);
        trees = json_array();
    }
    cost->values += count_values(trees);
    if (cost->values > YAML_MANIFEST_VALUES_MAXIMUM)
        return error_set(error, "yaml-syntax", 0, "The documents have more than %d values",
                         YAML_MANIFEST_VALUES_MAXIMUM);
    objects = pod_manifest_expand(trees);
    (void)json_array_extend(render->objects, objects);
    (void)json_array_append_new(render->pieces, json_build("{sI sI sO so}", "start",
                                                           (json_int_t)(start - render->text),
                                                           "length", (json_int_t)length, "trees",
                                                           trees, "read", json_deep_copy(trees)));
    return 0;
}

int render_read(const char *path, struct reporter *reporter, struct render *ret_render,
                struct error *error)
{
    CLEANUP(free_ptr) char *data = NULL;
    struct render render = {0};
    struct render_cost cost = {0};
    size_t size = 0, length = 0;
    int r = pod_manifest_read_text(path, &data, &size, error);

    if (r < 0)
        return r;
    render.text = text_decode(data, size, &length, NULL);
    render.objects = json_array();
    render.pieces = json_array();
    for (const char *start = render.text, *end = start + length, *next; r == 0 && start < end;
         start = next) {
        next = yaml_document_end(start, end);
        r = add_piece(&render, start, (size_t)(next - start), &cost, reporter, error);
    }
    if (r < 0)
        render_done(&render);
    else
        *ret_render = render;
    return r;
}

void render_done(struct render *render)
{
    json_decref(render->objects);
    json_decref(render->pieces);
    free(render->text);
    *render = (struct render){0};
}

static void write_changed_piece(const char *line, const char *end, const json_t *trees,
                                FILE *stream)
{
    json_t *tree;
    size_t i;

    if (text_starts_with(line, "---") || text_starts_with(line, UTF8_BYTE_ORDER_MARK "---")) {
        (void)fputs("---\n", stream);
        line = next_line(line, end);
    }
    /* Helm names the template of a document in a comment. */
    for (; line < end && *line == '#'; line = next_line(line, end))
        (void)fprintf(stream, "%.*s\n", (int)strcspn(line, "\r\n"), line);
    json_array_foreach(trees, i, tree)
    {
        (void)fputs(i ? "---\n" : "", stream);
        yaml_write(tree, stream);
    }
}

void render_write(const struct render *render, FILE *stream)
{
    json_t *piece;
    size_t i;

    json_array_foreach(render->pieces, i, piece)
    {
        const char *start = render->text + kube_number(piece, "start");
        size_t length = (size_t)kube_number(piece, "length");

        if (json_equal(kube_get(piece, "trees"), kube_get(piece, "read")))
            (void)fwrite(start, 1, length, stream);
        else
            write_changed_piece(start, start + length, kube_get(piece, "trees"), stream);
    }
}
