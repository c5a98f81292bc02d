/* SPDX-License-Identifier: Apache-2.0 */
/* The rules of docs/reference/read-files.md, from the calls of a start to the comparison. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "host/reads/compare-paths.h"
#include "host/reads/compare.h"
#include "host/reads/start-record.h"
#include "host/state/compile-caches.h"

#define PACKAGE "/venv/site-packages/big"

/* A folder that stands for "/", and a start in it. */
struct scene {
    char path[64];
    int root;
    struct mount_table mounts;
    struct start_record *record;
    struct read_names names;
    json_t *list;
};

/* A path that ends with a slash is a folder. A file is old, so that no read is in doubt. */
static void put(const struct scene *scene, const char *path)
{
    static const struct timespec old[] = {{.tv_sec = 1000}, {.tv_sec = 1000}};
    CLEANUP(free_ptr) char *above = text_copy(path + 1);
    CLEANUP(close_fd) int fd = -1;

    for (char *slash = above; (slash = strchr(slash, '/')); *slash++ = '/') {
        *slash = 0;
        (void)mkdirat(scene->root, above, 0700);
    }
    if (text_ends_with(path, "/"))
        return;
    fd = openat(scene->root, above, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    assert_int_equal(write(fd, "x", 1), 1);
    assert_int_equal(futimens(fd, old), 0);
}

static void drop(const struct scene *scene, const char *path)
{
    if (unlinkat(scene->root, path + 1, 0) < 0)
        assert_int_equal(directory_remove_all(scene->root, path + 1), 0);
}

static int make_scene(void **state)
{
    struct scene *scene = *state = allocate(sizeof *scene);

    *scene = (struct scene){.path = "/tmp/stasis-start.XXXXXX"};
    assert_non_null(mkdtemp(scene->path));
    scene->root = open(scene->path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    scene->names = read_names_new(scene->root);
    scene->record = allocate(sizeof *scene->record);
    scene->record->lookups =
        lookups_new(scene->root, &(struct mount_choice){.mounts = &scene->mounts});
    scene->record->directory = text_copy("/app");
    scene->record->has_executed = true;
    put(scene, "/tmp/");
    return 0;
}

static int remove_scene(void **state)
{
    struct scene *scene = *state;

    json_decref(scene->list);
    start_record_free(scene->record);
    read_names_done(&scene->names);
    close_fd(&scene->root);
    assert_int_equal(directory_remove_all(AT_FDCWD, scene->path), 0);
    free(scene);
    return 0;
}

/* The call is much later than the changes of the test. */
static struct lookup *call_with(const struct scene *scene, const char *path)
{
    scene->record->lookups.now = INT64_MAX / 2;
    return lookups_resolve(&scene->record->lookups, "/", path, true);
}

static void start_looks_at(const struct scene *scene, const char *path)
{
    struct lookup *lookup = call_with(scene, path);

    lookups_note_look(&scene->record->lookups, lookup, lookup->mode ? 0 : -ENOENT);
}

static void start_reads(const struct scene *scene, const char *path)
{
    lookups_note_open(&scene->record->lookups, call_with(scene, path), O_RDONLY);
}

static void start_lists(const struct scene *scene, const char *path)
{
    start_looks_at(scene, path);
    lookups_note_listing(&scene->record->lookups, call_with(scene, path));
}

/* Returns the first difference from what the start has found, or NULL. */
static char *find_difference(struct scene *scene)
{
    const json_t *files, *paths;
    char *difference = NULL;

    files = json_object_get(scene->list, "files");
    paths = json_object_get(scene->list, "paths");
    for (size_t i = 0; i < json_array_size(files); i++) {
        const json_t *entry = json_array_get(files, i);
        CLEANUP(free_ptr) char *path = read_file_real_path(entry);
        CLEANUP(close_fd) int fd = openat(scene->root, path + 1, O_RDONLY | O_CLOEXEC);

        if (!json_object_get(entry, "exempt") && (fd < 0 || fingerprint_matches(entry, fd) != 1))
            return text_format("%s has changed", path);
    }
    for (size_t i = 0; !difference && i < json_array_size(paths); i++)
        if (!json_object_get(json_array_get(paths, i), "exempt"))
            difference = read_path_find_difference(json_array_get(paths, i), NULL, scene->root);
    return difference;
}

/* The first call ends the start. */
static void expect_difference(struct scene *scene, const char *expected)
{
    CLEANUP(free_ptr) char *difference = NULL;

    if (!scene->list)
        scene->list = start_record_describe(scene->record, &scene->names);
    assert_non_null(json_object_get(scene->list, "files"));
    difference = find_difference(scene);
    assert_string_equal(difference ? difference : "", expected);
}

static void names_in_a_temporary_folder_come_and_go(void **state)
{
    struct scene *scene = *state;

    put(scene, "/tmp/old.txt");
    put(scene, "/tmp/settings.ini");
    start_reads(scene, "/tmp/settings.ini");
    start_lists(scene, "/tmp");
    start_looks_at(scene, "/tmp/tmpxft_1");
    lookups_note_open(&scene->record->lookups, call_with(scene, "/tmp/tmpxft_1"),
                      O_WRONLY | O_CREAT);
    start_looks_at(scene, "/tmp/marker");
    expect_difference(scene, "");
    drop(scene, "/tmp/old.txt");
    put(scene, "/tmp/new.txt");
    put(scene, "/tmp/new.py");
    put(scene, "/tmp/tmpxft_1");
    expect_difference(scene, "");
    put(scene, "/tmp/marker");
    expect_difference(scene, "/tmp/marker is new");
    put(scene, "/tmp/settings.ini");
    expect_difference(scene, "/tmp/settings.ini has changed");
}

static void a_listed_folder_below_a_temporary_one_counts(void **state)
{
    struct scene *scene = *state;

    put(scene, "/tmp/models/a/config");
    (void)json_object_set_new(scene->names.named, "/tmp/models/a", json_true());
    start_lists(scene, "/tmp");
    start_lists(scene, "/tmp/models/a");
    start_reads(scene, "/tmp/models/a/config");
    expect_difference(scene, "");
    put(scene, "/tmp/other/");
    expect_difference(scene, "");
    put(scene, "/tmp/models/a/adapter");
    expect_difference(scene, "/tmp/models/a/adapter is new");
}

static void names_count_that_are_like_one_found_by_the_listing(void **state)
{
    struct scene *scene = *state;

    put(scene, "/tmp/a.plugin");
    start_lists(scene, "/tmp");
    start_reads(scene, "/tmp/a.plugin");
    expect_difference(scene, "");
    put(scene, "/tmp/notes.txt");
    expect_difference(scene, "");
    put(scene, "/tmp/b.plugin");
    expect_difference(scene, "/tmp/b.plugin is new");
}

static void names_count_that_are_like_one_that_was_used_in_any_way(void **state)
{
    struct scene *scene = *state;

    put(scene, "/tmp/a.gguf");
    put(scene, "/srv/a.conf");
    assert_int_equal(symlinkat("/srv/a.conf", scene->root, "tmp/a.conf"), 0);
    start_looks_at(scene, "/tmp/a.gguf");
    start_lists(scene, "/tmp");
    start_reads(scene, "/tmp/a.conf");
    put(scene, "/tmp/notes.txt");
    expect_difference(scene, "");
    put(scene, "/tmp/b.gguf");
    expect_difference(scene, "/tmp/b.gguf is new");
    put(scene, "/tmp/b.conf");
    expect_difference(scene, "/tmp/b.conf is new");
}

static void a_version_is_no_kind_of_name(void **state)
{
    struct scene *scene = *state;

    put(scene, "/tmp/model-1.0");
    start_lists(scene, "/tmp");
    start_reads(scene, "/tmp/model-1.0");
    expect_difference(scene, "");
    put(scene, "/tmp/model-1.1");
    expect_difference(scene, "/tmp/model-1.1 is new");
}

static void modules_count_beside_a_temporary_script(void **state)
{
    struct scene *scene = *state;

    put(scene, "/tmp/app.py");
    start_reads(scene, "/tmp/app.py");
    start_lists(scene, "/tmp");
    expect_difference(scene, "");
    put(scene, "/tmp/notes.txt");
    expect_difference(scene, "");
    put(scene, "/tmp/json.py");
    expect_difference(scene, "/tmp/json.py is new");
}

static void start_ensures(const struct scene *scene, const char *path)
{
    CLEANUP(free_ptr) char *folder = text_format("%s/", path);

    put(scene, folder);
    lookups_note_wanted_folder(&scene->record->lookups, call_with(scene, path));
    start_looks_at(scene, path);
}

static void a_temporary_folder_that_the_start_would_create_may_be_missing(void **state)
{
    struct scene *scene = *state;

    (void)json_object_set_new(scene->names.temporaries, "/tmp/user/work", json_true());
    start_ensures(scene, "/tmp/user/work");
    start_looks_at(scene, "/tmp/user");
    start_ensures(scene, "/tmp/plugins");
    put(scene, "/tmp/plugins/a");
    start_lists(scene, "/tmp/plugins");
    start_ensures(scene, "/srv/work");
    put(scene, "/tmp/lock/");
    lookups_note_wanted_folder(&scene->record->lookups, call_with(scene, "/tmp/lock"));
    expect_difference(scene, "");
    assert_int_equal(json_array_size(json_object_get(scene->list, "folders")), 3);
    drop(scene, "/tmp/user");
    expect_difference(scene, "");
    drop(scene, "/tmp/lock");
    expect_difference(scene, "/tmp/lock is gone");
    drop(scene, "/srv/work");
    expect_difference(scene, "/srv/work is gone");
    drop(scene, "/tmp/plugins");
    expect_difference(scene, "/tmp/plugins is gone");
}

static void the_names_of_a_restore_dont_count(void **state)
{
    struct scene *scene = *state;

    put(scene, "/srv/");
    start_lists(scene, "/srv");
    expect_difference(scene, "");
    put(scene, "/srv/library.so.cr.1a.ghost");
    put(scene, "/srv/link_remap.7");
    put(scene, "/srv/.stasis-remap-1");
    expect_difference(scene, "");
}

static void an_installed_file_that_was_only_looked_at_has_only_to_exist(void **state)
{
    static const char *const files[] = {PACKAGE "/a.h", PACKAGE "/unused.py",
                                        PACKAGE "/imported.py"};
    struct scene *scene = *state;

    for (size_t i = 0; i < sizeof files / sizeof *files; i++) {
        put(scene, files[i]);
        start_looks_at(scene, files[i]);
    }
    lookups_note_bytecode(&scene->record->lookups, "/",
                          PACKAGE "/__pycache__/imported.cpython-312.pyc");
    expect_difference(scene, "");
    put(scene, PACKAGE "/a.h");
    put(scene, PACKAGE "/unused.py");
    expect_difference(scene, "");
    drop(scene, PACKAGE "/a.h");
    expect_difference(scene, PACKAGE "/a.h is gone");
    put(scene, PACKAGE "/imported.py");
    expect_difference(scene, PACKAGE "/imported.py has changed");
}

static void with_a_prefix_for_bytecode_each_module_counts(void **state)
{
    struct scene *scene = *state;

    put(scene, PACKAGE "/imported.py");
    start_looks_at(scene, PACKAGE "/imported.py");
    lookups_note_bytecode(&scene->record->lookups, "/",
                          "/prefix" PACKAGE "/imported.cpython-312.pyc");
    expect_difference(scene, "");
    put(scene, PACKAGE "/imported.py");
    expect_difference(scene, PACKAGE "/imported.py has changed");
}

static void a_compile_cache_is_one_for_all_rules(void **state)
{
    static const char *const cached[] = {"/root/.humming",
                                         "/root/.humming/tmp/module/a.py",
                                         "/root/.tilelang/cache/a/executable.so",
                                         "/tmp/root/cutlass_python_cache",
                                         "/tmp/root/quack_cache/a.o",
                                         "/root/.nv",
                                         "/root/.nv/ComputeCache/index",
                                         "/data/triton_cache/a/b.so"};

    (void)state;
    for (size_t i = 0; i < sizeof cached / sizeof *cached; i++) {
        assert_true(compile_cache_contains(cached[i]));
        assert_int_equal(read_names_classify(NULL, cached[i], false), READ_EXEMPT);
    }
    assert_int_equal(read_names_classify(NULL, "/root/.nv/nvidia-application-profiles-rc", false),
                     READ_COUNTS);
    assert_false(compile_cache_contains("/root/.cache/torch_extensions/a/a.so"));
}

static int load_list_with_values(size_t count)
{
    CLEANUP(close_fd) int fd = memfd_create("list", MFD_CLOEXEC);
    CLEANUP(free_ptr) char *values = allocate(2 * count + 1), *text = NULL;
    json_auto_t *document = NULL;

    for (size_t i = 0; i < 2 * count; i++)
        values[i] = i % 2 ? ',' : '0';
    text = text_format("{\"files\": [], \"other\": [%s0]}", values);
    assert_int_equal(file_write_all(fd, text, strlen(text)), 0);
    return read_files_load(fd, &document, NULL);
}

static void a_list_with_too_many_values_is_not_parsed(void **state)
{
    (void)state;
    assert_int_equal(load_list_with_values(1000), 0);
    assert_int_equal(load_list_with_values(9 << 20), -EBADMSG);
}

#define SCENE_TEST(name) cmocka_unit_test_setup_teardown(name, make_scene, remove_scene)

int main(void)
{
    const struct CMUnitTest tests[] = {
        SCENE_TEST(names_in_a_temporary_folder_come_and_go),
        SCENE_TEST(a_listed_folder_below_a_temporary_one_counts),
        SCENE_TEST(names_count_that_are_like_one_found_by_the_listing),
        SCENE_TEST(names_count_that_are_like_one_that_was_used_in_any_way),
        SCENE_TEST(a_version_is_no_kind_of_name),
        SCENE_TEST(modules_count_beside_a_temporary_script),
        SCENE_TEST(a_temporary_folder_that_the_start_would_create_may_be_missing),
        SCENE_TEST(the_names_of_a_restore_dont_count),
        SCENE_TEST(an_installed_file_that_was_only_looked_at_has_only_to_exist),
        SCENE_TEST(with_a_prefix_for_bytecode_each_module_counts),
        cmocka_unit_test(a_compile_cache_is_one_for_all_rules),
        cmocka_unit_test(a_list_with_too_many_values_is_not_parsed),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
