/* SPDX-License-Identifier: Apache-2.0 */
/* Which differences between two folders make another model. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/model/record.h"
#include "fixture.h"
#include "host/compare/models.h"

#define HUB "models--o--n"
#define INDEX "model.safetensors.index.json"
#define BASE "config.json=c model.safetensors=w "

enum { TENSORS = 1500, TENSOR = 64 << 10 };

static char *top;
static struct file_opener opener = {.root = -1, .user_namespace = -1};

static int tear_down_top(void **state)
{
    (void)state;
    close_fd(&opener.root);
    if (top)
        fixture_root_remove(STEAL_PTR(top));
    return 0;
}

/* Makes a new root directory. `files`: PATH=TEXT, between blanks. */
static void lay_out(const char *files)
{
    CLEANUP(free_ptr) char *items = text_copy(files);

    (void)tear_down_top(NULL);
    top = fixture_root();
    opener.root = open(top, O_PATH | O_DIRECTORY | O_CLOEXEC);
    for (char *rest = items, *item; (item = strtok_r(NULL, " ", &rest));) {
        char *text = strchr(item, '=');
        CLEANUP(free_ptr) char *parent = NULL;

        *text++ = 0;
        parent = text_format("%s/%s", top, item);
        *strrchr(parent, '/') = 0;
        assert_int_equal(directory_create_all(parent, 0755), 0);
        fixture_text(opener.root, item, text);
    }
}

static json_t *record_path(const char *path)
{
    static const enum model_file_origin origins[LISTED_FILES_MAXIMUM];
    CLEANUP(model_listing_done) struct model_listing listing = {0};
    json_t *record = NULL, *records = json_array();

    assert_int_equal(model_listing_read(&listing, &opener, path, NULL, NULL), 0);
    assert_int_equal(model_record_new(&listing, origins, NULL, &record, NULL), 0);
    assert_int_equal(json_array_append_new(records, record), 0);
    return records;
}

/* `expected`: the differences, or "" if the model is the same. */
static void expect_changes(const json_t *records, const char *expected, const char *title)
{
    CLEANUP(error_done) struct error error = ERROR_INIT;
    int r = model_records_compare(records, &(struct model_comparison){.opener = &opener}, &error);
    const char *seen = r < 0 ? strstr(error.message, ": ") + 2 : "";

    if (!text_equal(seen, expected) || (r < 0 && !error_is(&error, "model-changed")))
        fail_msg("%s: expected '%s', seen '%s'", title, expected, seen);
}

static void only_what_an_engine_reads_counts(void **state)
{
    /* The path, the files of the source, those of the target, and the differences. */
    static const char *const cases[][4] = {
        {"/", BASE, "config.json=C model.safetensors=w", "/config.json has other contents"},
        {"/", BASE, BASE "chat_template.jinja=t", "/chat_template.jinja is new"},
        {"/", BASE "generation_config.json=g", BASE, "/generation_config.json is missing"},
        {"/", BASE "1_Pooling/config.json=a", BASE "1_Pooling/config.json=b",
         "/1_Pooling/config.json has other contents"},
        {"/", BASE, BASE "additional_chat_templates/a.jinja=t",
         "/additional_chat_templates/a.jinja is new"},
        {"/", BASE "vocab.json=a", BASE "vocab.json=b", "/vocab.json has other contents"},
        {"/", BASE "vocab.json=a", BASE "merges.txt=b", ""},
        {"/", BASE "README.md=a ._config.json=a config.json~=a original/params.json=a log.json=a",
         BASE "README.md=b ._config.json=b config.json~=b original/params.json=b log.json=b", ""},
        /* Two forms. */
        {"/", BASE "pytorch_model.bin=a q.gguf=a", BASE "pytorch_model.bin=b q.gguf=b", ""},
        {"/", BASE "consolidated.safetensors=a", BASE, ""},
        {"/", BASE, BASE "consolidated.safetensors=a", ""},
        {"/", "a.bin=a optimizer.bin=a", "a.bin=a optimizer.bin=b", ""},
        {"/", "a.bin=a", "a.bin=a a.safetensors=b", "/a.safetensors is new"},
        {"/", "q4/a.gguf=a", "q4/a.gguf=a q8/a.gguf=b q8/config.json=c", ""},
        {"/", "q4/a.gguf=a", "q4/a.gguf=b", "/q4/a.gguf has other contents"},
        /* Parts. */
        {"/", "1.safetensors=a 2.safetensors=b", "1.safetensors=a 3.safetensors=b",
         "/3.safetensors is new; /2.safetensors is missing"},
        {"/", INDEX "={\"x\":\"1.safetensors\"} 1.safetensors=a old.safetensors=a",
         INDEX "={\"x\":\"1.safetensors\"} 1.safetensors=a old.safetensors=b", ""},
        {"/a-00001-of-00002.gguf", "a-00001-of-00002.gguf=a a-00002-of-00002.gguf=a b.gguf=a",
         "a-00001-of-00002.gguf=a a-00002-of-00002.gguf=b b.gguf=b",
         "/a-00002-of-00002.gguf has other contents"},
        {"/m/../m//blob", "m/blob=a", "m/blob=b", "/m/blob has other contents"},
        /* A target without the model, or without its weights. */
        {"/m", "m/config.json=c m/a.bin=w", "", ""},
        {"/m", "m/config.json=c m/a.bin=w", "m/README.md=a", ""},
        {"/", BASE "tokenizer.json=t", "config.json=c", ""},
        {"/", BASE, "config.json=C", "/config.json has other contents"},
        /* A cache has only the files of a commit that were asked for. */
        {"/" HUB, HUB "/snapshots/1/a.bin=w",
         HUB "/snapshots/1/a.bin=w " HUB "/snapshots/1/a.jinja=t", ""},
        {"/" HUB, HUB "/snapshots/1/a.bin=w",
         HUB "/snapshots/2/a.bin=w " HUB "/snapshots/2/a.jinja=t",
         "/" HUB "/snapshots/2/a.jinja is new"},
        {"/" HUB, HUB "/snapshots/1/a.bin=w",
         HUB "/snapshots/1/a.bin=w " HUB "/snapshots/2/a.bin=W " HUB "/refs/main=2",
         "/" HUB "/snapshots/2/a.bin has other contents"},
        {"/" HUB, HUB "/snapshots/1/a.bin=w", HUB "/refs/main=2", ""},
    };

    (void)state;
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        json_auto_t *records = NULL;

        lay_out(cases[i][1]);
        records = record_path(cases[i][0]);
        expect_changes(records, "", cases[i][1]);
        lay_out(cases[i][2]);
        expect_changes(records, cases[i][3], cases[i][2]);
    }
}

/* Returns a file of zeros, and where its first tensor begins. */
static int make_sparse_model(const char *name, uint64_t *ret_start)
{
    CLEANUP(buffer_done) struct buffer header = BUFFER_INIT(1 << 20);
    int fd = openat(opener.root, name, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    uint64_t length;

    for (size_t i = 0; i < TENSORS; i++)
        (void)buffer_printf(&header, "%c\"t%03zu\":{\"data_offsets\":[%zu,%zu]}%s", i ? ',' : '{',
                            i, i * TENSOR, (i + 1) * TENSOR, i + 1 == TENSORS ? "}" : "");
    length = header.length;
    *ret_start = sizeof length + length;
    assert_int_equal(file_write_at(fd, &length, sizeof length, 0), 0);
    assert_int_equal(file_write_at(fd, header.data, length, sizeof length), 0);
    assert_int_equal(ftruncate(fd, (off_t)(*ret_start + (uint64_t)TENSORS * TENSOR)), 0);
    return fd;
}

static void each_tensor_of_a_large_file_is_sampled(void **state)
{
    CLEANUP(free_ptr) char *trained = allocate(TENSOR);
    CLEANUP(close_fd) int fd = -1;
    json_auto_t *records = NULL;
    uint64_t start;

    (void)state;
    lay_out("");
    fd = make_sparse_model("a.safetensors", &start);
    records = record_path("/");
    for (size_t i = TENSORS - 1; i < TENSORS; i -= 97) {
        memset(trained, 1, TENSOR);
        assert_int_equal(file_write_at(fd, trained, TENSOR, start + i * TENSOR), 0);
        expect_changes(records, "/a.safetensors has other contents", "a tensor");
        memset(trained, 0, TENSOR);
        assert_int_equal(file_write_at(fd, trained, TENSOR, start + i * TENSOR), 0);
        expect_changes(records, "", "the former tensor");
    }
    assert_int_equal(file_write_at(fd, "u", 1, start / 2), 0);
    expect_changes(records, "/a.safetensors has other contents", "the header");
}

/* The end of a ZIP archive with a directory of 100,000 bytes, whose first entry has a checksum. */
static void the_directory_of_an_archive_is_sampled(void **state)
{
    enum { BYTES = TENSORS * TENSOR, END = BYTES - 22, DIRECTORY = END - 100000 };
    CLEANUP(close_fd) int fd = -1;
    json_auto_t *records = NULL;
    const json_t *entry;

    (void)state;
    lay_out("a.bin=PK");
    fd = openat(opener.root, "a.bin", O_RDWR | O_CLOEXEC);
    assert_int_equal(ftruncate(fd, BYTES), 0);
    assert_int_equal(file_write_at(fd, "PK\1\2............sum!", 20, DIRECTORY), 0);
    assert_int_equal(file_write_at(fd, "PK\5\6........\xa0\x86\1", 15, END), 0);
    records = record_path("/");
    entry = json_array_get(json_object_get(json_array_get(records, 0), "files"), 0);
    assert_null(json_object_get(entry, "whole"));
    assert_int_equal(file_write_at(fd, "c", 1, DIRECTORY + 17), 0);
    expect_changes(records, "/a.bin has other contents", "a checksum");
}

static void weights_of_another_form_are_hashed_whole(void **state)
{
    CLEANUP(close_fd) int fd = -1;
    json_auto_t *records = NULL;

    (void)state;
    lay_out("a.bin=pickle");
    fd = openat(opener.root, "a.bin", O_RDWR | O_CLOEXEC);
    assert_int_equal(ftruncate(fd, (off_t)TENSORS * TENSOR), 0);
    records = record_path("/");
    assert_int_equal(futimens(fd, (struct timespec[]){{.tv_sec = 9}, {.tv_sec = 9}}), 0);
    expect_changes(records, "", "another time");
    assert_int_equal(file_write_at(fd, "c", 1, 9999), 0);
    expect_changes(records, "/a.bin has other contents", "a byte");
}

static void a_forged_record_is_refused(void **state)
{
    static const char *const cases[][2] = {
        {"[{\"path\": \"relative\"}]", "snapshot-manifest"},
        {"[7]", "snapshot-manifest"},
        {"[{\"path\": \"/\", \"files\": [7, {\"name\": \"a.bin\", \"bytes\": 1, \"digest\": 7, "
         "\"head\": -1, \"samples\": [-1, 9223372036854775807, \"\"]}]}]",
         "model-changed"},
        {"[{\"path\": \"/\", \"files\": [{\"name\": \"a.bin\", \"bytes\": 1, \"digest\": \"\", "
         "\"head\": 9223372036854775807}]}]",
         "model-unreadable"},
    };

    (void)state;
    lay_out("a.bin=w");
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        json_auto_t *records = json_loads(cases[i][0], 0, NULL);
        CLEANUP(error_done) struct error error = ERROR_INIT;

        assert_true(model_records_compare(records, &(struct model_comparison){.opener = &opener},
                                          &error) < 0);
        assert_string_equal(error.code, cases[i][1]);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_what_an_engine_reads_counts),
        cmocka_unit_test(each_tensor_of_a_large_file_is_sampled),
        cmocka_unit_test(the_directory_of_an_archive_is_sampled),
        cmocka_unit_test(weights_of_another_form_are_hashed_whole),
        cmocka_unit_test(a_forged_record_is_refused),
    };

    return cmocka_run_group_tests(tests, NULL, tear_down_top);
}
