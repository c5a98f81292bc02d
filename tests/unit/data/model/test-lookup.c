/* SPDX-License-Identifier: Apache-2.0 */
/* The model files that a path stands for, in the root directory of a workload. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "data/format/manifest.h"
#include "data/model/hub.h"
#include "data/model/lookup.h"
#include "fixture.h"

#define HUB "models--org--name"

static char *root;
static struct file_opener opener = {.user_namespace = -1};

static int set_up_root(void **state)
{
    (void)state;
    root = fixture_root();
    opener.root = open(root, O_PATH | O_DIRECTORY | O_CLOEXEC);
    return opener.root < 0;
}

static int tear_down_root(void **state)
{
    (void)state;
    close_fd(&opener.root);
    fixture_root_remove(root);
    return 0;
}

static void make_parents(const char *path)
{
    CLEANUP(free_ptr) char *parent = text_format("%s/%s", root, path);

    *strrchr(parent, '/') = 0;
    assert_int_equal(directory_create_all(parent, 0755), 0);
}

static void make_model(const char *path)
{
    static const char contents[] = "\x1c\0\0\0\0\0\0\0{\"a\":{\"data_offsets\":[0,4]}}data";
    CLEANUP(close_fd) int fd = -1;

    make_parents(path);
    fd = openat(opener.root, path, O_WRONLY | O_CREAT | O_CLOEXEC, 0644);
    assert_int_equal(file_write_all(fd, contents, sizeof contents - 1), 0);
}

static void make_link(const char *path, const char *target)
{
    make_parents(path);
    assert_int_equal(symlinkat(target, opener.root, path), 0);
}

/* `expected`: the paths between blanks, or the code of the error. */
static int expect_files(const char *path, const char *revision, const char *expected)
{
    CLEANUP(model_set_done) struct model_set set = {0};
    CLEANUP(buffer_done) struct buffer seen = BUFFER_INIT(1 << 20);
    CLEANUP(error_done) struct error error = ERROR_INIT;
    int r = model_set_add_path(&set, &opener, path, revision, &error);

    if (r == 0) /* a second time adds nothing */
        assert_int_equal(model_set_add_path(&set, &opener, path, revision, NULL), 0);
    for (size_t i = 0; i < set.count; i++)
        (void)buffer_printf(&seen, "%s%s", i ? " " : "", set.files[i].path);
    assert_string_equal(r < 0 ? error.code : seen.data, expected);
    return r;
}

static void a_folder_stands_for_its_model_files(void **state)
{
    (void)state;
    make_model("m/b.safetensors");
    make_model("m/a/1/2/deep.gguf");
    make_model("m/a/1/2/3/too-deep.gguf");
    make_model("m/blob");
    fixture_text(opener.root, "m/._b.safetensors", "of macOS");
    fixture_text(opener.root, "m/model.safetensors.index.json", "{}");
    make_link("m/loop", ".");
    make_link("m/c.safetensors", "/m/b.safetensors");
    make_link("m/dangling", "nothing");
    make_link("current", "m/a");
    expect_files("//m/./", NULL, "/m/a/1/2/deep.gguf /m/b.safetensors");
    expect_files("/m/model.safetensors.index.json", NULL, "/m/a/1/2/deep.gguf /m/b.safetensors");
    expect_files("/m/blob", NULL, "/m/blob");
    expect_files("/current/../blob", NULL, "/m/blob");
}

static void a_part_stands_for_all_parts(void **state)
{
    (void)state;
    make_model("a-00002-of-00002.gguf");
    assert_int_equal(expect_files("/a-00002-of-00002.gguf", NULL, "model-path"), -ENODATA);
    make_model("a-00001-of-00002.gguf");
    make_model("b-00001-of-00001.gguf");
    expect_files("/a-00001-of-00002.gguf", NULL, "/a-00001-of-00002.gguf /a-00002-of-00002.gguf");
}

static void a_hub_repository_stands_for_a_snapshot(void **state)
{
    (void)state;
    make_model(HUB "/blobs/1");
    make_model(HUB "/blobs/2");
    make_link(HUB "/snapshots/c1/m.safetensors", "../../blobs/1");
    expect_files("/" HUB, NULL, "/" HUB "/snapshots/c1/m.safetensors");
    make_link(HUB "/snapshots/c2/m.safetensors", "../../blobs/2");
    expect_files("/" HUB, NULL, "model-path");
    make_parents(HUB "/refs/main");
    fixture_text(opener.root, HUB "/refs/main", "c2\r\n");
    fixture_text(opener.root, HUB "/refs/v1", "c1");
    expect_files("/" HUB "/", NULL, "/" HUB "/snapshots/c2/m.safetensors");
    expect_files("/" HUB, "v1", "/" HUB "/snapshots/c1/m.safetensors");
    expect_files("/" HUB, "c1", "/" HUB "/snapshots/c1/m.safetensors");
    expect_files("/" HUB, "v2", "model-path");
}

static void a_file_is_found_below_another_commit(void **state)
{
    static const char gone[] = "/" HUB "/snapshots/c0/sub/m";
    CLEANUP(close_fd) int fd = -1;
    char byte = 0;

    (void)state;
    make_parents(HUB "/snapshots/c1/sub/m");
    make_parents(HUB "/snapshots/c2/sub/m");
    make_parents(HUB "/refs/main");
    fixture_text(opener.root, HUB "/snapshots/c1/sub/m", "1");
    fixture_text(opener.root, HUB "/snapshots/c2/sub/m", "2");
    fixture_text(opener.root, HUB "/refs/main", "c2");
    assert_int_equal(hub_open_in_other_commit(&opener, gone, 2), -ENOENT);
    for (const char *expected = "21"; *expected; expected++) {
        close_fd(&fd);
        fd = hub_open_in_other_commit(&opener, gone, 1);
        assert_int_equal(file_read_at(fd, &byte, 1, 0), 0);
        assert_int_equal(byte, *expected);
        (void)unlinkat(opener.root, HUB "/snapshots/c2/sub/m", 0);
    }
}

static void wrong_paths_are_refused(void **state)
{
    CLEANUP(free_ptr) char *outside = text_format("%s/a.gguf", root);

    (void)state;
    assert_int_equal(expect_files("/missing", NULL, "model-path"), -ENOENT);
    expect_files("/", NULL, "model-path");
    assert_int_equal(mkfifoat(opener.root, "fifo.gguf", 0644), 0);
    expect_files("/fifo.gguf", NULL, "model-path");
    make_model("a.gguf");
    make_link("out/a.gguf", outside);
    expect_files("/out", NULL, "model-path");
    make_model("latin/\xe9.gguf");
    expect_files("/latin", NULL, "model-path");
    make_model("mixed/a.gguf");
    fixture_text(opener.root, "mixed/b.gguf", "<html>");
    expect_files("/mixed", NULL, "model-format");
}

static void too_many_files_are_refused(void **state)
{
    (void)state;
    for (size_t i = 0; i <= MANIFEST_MODELS_MAXIMUM; i++) {
        CLEANUP(free_ptr) char *path = text_format("%zu.gguf", i);

        make_model(path);
    }
    assert_int_equal(expect_files("/", NULL, "model-path"), -EFBIG);
}

#define IN_ROOT(test) cmocka_unit_test_setup_teardown(test, set_up_root, tear_down_root)

int main(void)
{
    const struct CMUnitTest tests[] = {
        IN_ROOT(a_folder_stands_for_its_model_files),
        IN_ROOT(a_part_stands_for_all_parts),
        IN_ROOT(a_hub_repository_stands_for_a_snapshot),
        IN_ROOT(a_file_is_found_below_another_commit),
        IN_ROOT(wrong_paths_are_refused),
        IN_ROOT(too_many_files_are_refused),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
