/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <fcntl.h>
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/snapshot/snapshot.h"
#include "data/store/store.h"
#include "programs/snapshotctl/inspect.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"

/* Replaces a file at once, so that no reader sees half a page. Devices, pipes and links such
 * as /dev/stdout are written to instead. */
static int write_output(const char *path, const char *data, size_t length)
{
    CLEANUP(close_fd) int fd = -1;
    struct stat st;

    if (lstat(path, &st) < 0 || S_ISREG(st.st_mode))
        return file_write_atomic(AT_FDCWD, path, data, length);
    fd = open(path, O_WRONLY | O_TRUNC | O_CLOEXEC | O_NOCTTY);
    return fd < 0 ? -errno : file_write_all(fd, data, length);
}

static int write_page(const struct inspection *inspection, const char *path, struct error *error)
{
    CLEANUP(free_ptr) char *page = NULL;
    size_t length = 0;
    FILE *stream;
    int r;

    if (text_equal(path, "-")) {
        inspect_page(stdout, inspection);
        return 0;
    }
    /* The page is first created in memory, so that an error leaves the existing file unchanged. */
    stream = open_memstream(&page, &length);
    if (!stream)
        return error_set(error, "out-of-memory", errno, "Could not create the page");
    inspect_page(stream, inspection);
    if (fclose(stream) == EOF)
        return error_set(error, "out-of-memory", errno, "Could not create the page");
    r = write_output(path, page, length);
    if (r < 0)
        return error_set(error, "system", r, "Could not write %s", path);
    return 0;
}

static json_t *object_json(const struct object *object)
{
    return json_build("{ss+ sI}", "digest", "sha256:", sha256_to_hex(&object->digest).text, "bytes",
                      (json_int_t)object->bytes);
}

static json_t *objects_json(const struct snapshot_objects *objects)
{
    json_t *packs = json_array();

    for (size_t i = 0; i < objects->pack_count; i++)
        (void)json_array_append_new(packs, object_json(&objects->packs[i]));
    return json_build("{si so so so}", "format", 3, "manifest", object_json(&objects->manifest),
                      "chunks", object_json(&objects->chunks), "packs", packs);
}

static json_t *footprint_json(const struct inspection *inspection)
{
    const struct footprint *footprint = &inspection->footprint;

    if (inspection->problem.code)
        return json_build("{s{ss so}}", "error", "code", inspection->problem.code, "message",
                          json_text(inspection->problem.message));
    return json_build("{sI sI sI sI}", "stored", (json_int_t)footprint->stored, "shared",
                      (json_int_t)footprint->shared, "referred", (json_int_t)footprint->referred,
                      "zero", (json_int_t)footprint->zero);
}

static json_t *protection_json(const struct snapshot *snapshot)
{
    const struct snapshot_protection protection = snapshot_protection_of(snapshot);

    return json_build("{sb ss? sb ss?}", "signed", protection.is_signed, "signer",
                      protection.signer, "encrypted", protection.wrapper != NULL, "encryption_key",
                      protection.wrapper);
}

static void print_manifest(const struct inspection *inspection)
{
    const struct snapshot *snapshot = inspection->snapshot;
    const struct snapshot_objects *objects = snapshot_stored_objects(snapshot);
    json_t *manifest = json_copy((json_t *)snapshot_manifest(snapshot));

    (void)json_object_set_new(manifest, "path", json_text(snapshot_path(snapshot)));
    if (objects)
        (void)json_object_set_new(manifest, "stored", objects_json(objects));
    (void)json_object_set_new(manifest, "footprint", footprint_json(inspection));
    (void)json_object_set_new(manifest, "protection", protection_json(snapshot));
    print_json_object(stdout, manifest);
}

static int print_reads(const struct invocation *invocation, struct error *error)
{
    CLEANUP(free_store) struct store *store = NULL;
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    json_auto_t *record = NULL;
    int r;

    if (option_text(invocation, "html"))
        return error_set(error, "usage", 0, "Give either --reads or --html");
    r = invocation_open_snapshot(invocation, SNAPSHOT_VERIFY, &store, &snapshot, error);
    if (r == 0)
        r = inspect_reads_describe(snapshot, &record, error);
    if (r == 0 && invocation->json)
        print_json_object(stdout, STEAL_PTR(record));
    else if (r == 0)
        inspect_reads_print(stdout, record);
    return r;
}

int command_inspect(const struct invocation *invocation, struct error *error)
{
    CLEANUP(free_store) struct store *store = NULL;
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;
    const char *page = option_text(invocation, "html");
    struct inspection inspection = {.problem = ERROR_INIT};
    int r;

    if (option_flag(invocation, "reads"))
        return print_reads(invocation, error);
    r = invocation_open_snapshot(invocation, SNAPSHOT_DESCRIBE, &store, &snapshot, error);
    if (r < 0)
        return r;
    inspection.snapshot = snapshot;
    /* The manifest is worth showing also if the table of chunks is damaged. */
    (void)snapshot_footprint(store, snapshot, &inspection.footprint, &inspection.problem);
    if (page)
        r = write_page(&inspection, page, error);
    else if (invocation->json)
        print_manifest(&inspection);
    else
        inspect_text(stdout, &inspection, invocation->verbose);
    error_done(&inspection.problem);
    return r;
}
