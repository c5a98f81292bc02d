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
#include "host/compare/compare.h"
#include "host/compare/read-list.h"
#include "host/reads/rules.h"
#include "host/reads/start-record.h"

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
    static char point[] = "/", type[] = "ext4";
    static struct mount disk = {.point = point, .root = point, .type = type};
    struct scene *scene = *state = allocate(sizeof *scene);

    *scene =
        (struct scene){.path = "/tmp/stasis-start.XXXXXX", .mounts = {.mounts = &disk, .count = 1}};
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

static json_t *choose_entries(const struct scene *scene, const char *name)
{
    const json_t *list = json_object_get(scene->list, name);
    json_t *chosen = json_array();

    for (size_t i = 0; i < json_array_size(list); i++) {
        json_t *entry = json_array_get(list, i);
        CLEANUP(free_ptr) char *path = read_file_real_path(entry);
        const unsigned facts = (unsigned)json_integer_value(json_object_get(entry, "facts"));

        (void)json_array_append_new(
            chosen, path_rule_apply(entry, path, facts, path_rule_choose(path, facts)));
    }
    return chosen;
}

static void expect_findings(const struct scene *scene, const json_t *document, const char *expected)
{
    CLEANUP(free_ptr) struct read_findings *findings = allocate(sizeof *findings);

    assert_int_equal(
        read_files_compare(document, &(struct file_opener){.root = scene->root}, findings, NULL),
        0);
    if (*expected ? !strstr(findings->refused, expected) : *findings->refused)
        fail_msg("expected '%s', seen '%s'", expected, findings->refused);
}

/* The first call ends the start. `expected`: one of the differences, or "" if nothing differs. */
static void expect_difference(struct scene *scene, const char *expected)
{
    json_auto_t *document = NULL;

    if (!scene->list)
        scene->list = start_record_describe(scene->record, &scene->names);
    assert_non_null(json_object_get(scene->list, "files"));
    document = json_build("{so so sO}", "files", choose_entries(scene, "files"), "paths",
                          choose_entries(scene, "paths"), "exempt",
                          json_object_get(scene->list, "caches"));
    expect_findings(scene, document, expected);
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

    put(scene, PACKAGE "-1.dist-info/RECORD");
    start_reads(scene, PACKAGE "-1.dist-info/RECORD");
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

static void without_an_inventory_an_installed_file_has_its_size(void **state)
{
    struct scene *scene = *state;

    put(scene, PACKAGE "/table");
    start_looks_at(scene, PACKAGE "/table");
    expect_difference(scene, "");
    put(scene, PACKAGE "/table");
    expect_difference(scene, PACKAGE "/table has changed");
}

static void with_a_prefix_for_bytecode_each_module_counts(void **state)
{
    struct scene *scene = *state;

    put(scene, PACKAGE "-1.dist-info/RECORD");
    start_reads(scene, PACKAGE "-1.dist-info/RECORD");
    put(scene, PACKAGE "/imported.py");
    start_looks_at(scene, PACKAGE "/imported.py");
    lookups_note_bytecode(&scene->record->lookups, "/",
                          "/prefix" PACKAGE "/imported.cpython-312.pyc");
    expect_difference(scene, "");
    put(scene, PACKAGE "/imported.py");
    expect_difference(scene, PACKAGE "/imported.py has changed");
}

static void start_writes(const struct scene *scene, const char *path)
{
    put(scene, path);
    lookups_note_open(&scene->record->lookups, call_with(scene, path),
                      O_WRONLY | O_CREAT | O_TRUNC);
}

static void all_differences_are_named_once(void **state)
{
    struct scene *scene = *state;

    put(scene, "/app/a");
    put(scene, "/app/b");
    start_lists(scene, "/app");
    start_reads(scene, "/app/a");
    start_reads(scene, "/app/b");
    expect_difference(scene, "");
    put(scene, "/app/a");
    drop(scene, "/app/b");
    put(scene, "/app/c");
    expect_difference(scene,
                      "3 files differ: /app/a has changed since the workload read it; /app/b "
                      "is gone; /app/c is new");
}

static void a_cache_may_lack_files_but_have_no_others(void **state)
{
    struct scene *scene = *state;

    put(scene, "/root/.cache/whisper/large.pt");
    start_lists(scene, "/root");
    start_lists(scene, "/root/.cache/whisper");
    start_reads(scene, "/root/.cache/whisper/large.pt");
    start_looks_at(scene, "/root/.cache/fetched");
    start_writes(scene, "/root/.cache/fetched");
    start_looks_at(scene, "/root/.cache/tuned.pt");
    expect_difference(scene, "");
    drop(scene, "/root/.cache/whisper/large.pt");
    expect_difference(scene, "");
    drop(scene, "/root/.cache");
    expect_difference(scene, "");
    for (int i = 0; i < 2; i++) {
        put(scene, "/root/.cache/whisper/large.pt");
        put(scene, "/root/.cache/fetched");
    }
    put(scene, "/root/.cache/whisper/larger.pt");
    put(scene, "/root/.cache/tuned.pt");
    expect_difference(scene, "4 files differ: ");
}

/* The words come from the text of a file that an argument has named. */
static void add_settings(struct scene *scene, const char *text)
{
    CLEANUP(close_fd) int fd = memfd_create("settings", MFD_CLOEXEC);

    assert_int_equal(file_write_all(fd, text, strlen(text)), 0);
    (void)json_object_set_new(scene->names.named, "/settings", json_true());
    read_names_add_text(&scene->names, getpid(), "/settings", fd);
}

static void only_the_name_of_a_setting_makes_a_folder_a_cache(void **state)
{
    static const struct {
        const char *path;
        unsigned facts;
    } cases[] = {{"/a/x", FACT_IN_CACHE},
                 {"/b/x", FACT_IN_CACHE},
                 {"/c/x", FACT_IN_CACHE},
                 {"/d/x", FACT_IN_COMPILE_CACHE},
                 {"/e/x", 0},
                 {"/f/x", 0},
                 {"/g/x", 0},
                 {"/tmp/x", 0},
                 {"/app/x", 0}};
    struct scene *scene = *state;

    add_settings(scene, "--cache-dir /a MODEL_CACHE=/b {\"cacheDir\": \"/c\"} TRITON_CACHE_DIR=/d "
                        "cache_server.py /e --use-cache /f --no-cache-dir /g "
                        "TORCHINDUCTOR_CACHE_DIR=/tmp XDG_CACHE_HOME=/app");
    read_names_resolve_caches(&scene->names, "/app");
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        assert_int_equal(read_names_find_facts(&scene->names, cases[i].path), cases[i].facts);
}

static void the_source_of_a_hard_link_is_read(void **state)
{
    struct scene *scene = *state;

    put(scene, "/data/model");
    lookups_note_hard_link(&scene->record->lookups, call_with(scene, "/data/model"),
                           call_with(scene, "/tmp/link"));
    expect_difference(scene, "");
    put(scene, "/data/model");
    expect_difference(scene, "/data/model has changed");
}

static void a_link_that_is_gone_again_still_leads_to_what_was_read(void **state)
{
    struct scene *scene = *state;

    put(scene, "/data/model");
    lookups_note_symbolic_link(&scene->record->lookups, call_with(scene, "/tmp/link"),
                               "../data/model");
    start_reads(scene, "/tmp/link");
    expect_difference(scene, "");
    put(scene, "/data/model");
    expect_difference(scene, "/data/model has changed");
}

/* Returns when the folder has got its last change. */
static int64_t find_change_time(const struct scene *scene, const char *path)
{
    struct stat st;

    assert_int_equal(fstatat(scene->root, path + 1, &st, 0), 0);
    return st.st_ctim.tv_sec * 1000000000 + st.st_ctim.tv_nsec;
}

/* The recorder comes a second after the call. */
static void start_has_listed_earlier(const struct scene *scene, const char *path)
{
    struct lookup *lookup = call_with(scene, path);

    scene->record->lookups.now = find_change_time(scene, path) - 1000000000;
    lookups_note_listing(&scene->record->lookups, lookup);
}

static void a_name_that_is_newer_than_the_listing_is_new(void **state)
{
    struct scene *scene = *state;

    put(scene, "/plugins/late");
    start_has_listed_earlier(scene, "/plugins");
    expect_difference(scene, "/plugins/late is new");
}

static void a_file_server_has_late_names_too(void **state)
{
    static char type[] = "nfs4";
    struct scene *scene = *state;
    struct mount server = *scene->mounts.mounts;

    server.type = type;
    scene->mounts.mounts = &server;
    put(scene, "/plugins/late");
    start_has_listed_earlier(scene, "/plugins");
    expect_difference(scene, "/plugins/late is new");
}

static void a_mounted_bucket_has_only_late_files(void **state)
{
    static char type[] = "fuse.gcsfuse";
    struct scene *scene = *state;
    struct mount bucket = *scene->mounts.mounts;

    bucket.type = type;
    scene->mounts.mounts = &bucket;
    put(scene, "/models/folder/");
    put(scene, "/plugins/late");
    start_has_listed_earlier(scene, "/models");
    start_has_listed_earlier(scene, "/plugins");
    expect_difference(scene, "/plugins/late is new");
    drop(scene, "/plugins/late");
    expect_difference(scene, "");
}

static void a_folder_that_an_overlay_has_copied_is_not_new(void **state)
{
    struct scene *scene = *state;

    put(scene, "/package/part/__pycache__/");
    start_has_listed_earlier(scene, "/package");
    lookups_note_change(&scene->record->lookups, call_with(scene, "/package/part/__pycache__"),
                        LOOKUP_REPLACED);
    expect_difference(scene, "");
}

static void only_the_start_may_remove_a_name_before_the_listing_is_recorded(void **state)
{
    struct scene *scene = *state;
    struct lookup *own;

    put(scene, "/own/gone");
    put(scene, "/other/gone");
    drop(scene, "/own/gone");
    drop(scene, "/other/gone");
    start_has_listed_earlier(scene, "/own");
    start_has_listed_earlier(scene, "/other");
    own = call_with(scene, "/own/gone");
    scene->record->lookups.now = find_change_time(scene, "/own") + 1;
    lookups_note_change(&scene->record->lookups, own, LOOKUP_REMOVED);
    expect_difference(scene, "/other has changed while the start listed it");
    put(scene, "/own/new");
    expect_difference(scene, "2 files differ: ");
}

static void a_record_without_its_beginning_is_incomplete(void **state)
{
    struct scene *scene = *state;

    scene->record->has_executed = false;
    scene->list = start_record_describe(scene->record, &scene->names);
    assert_non_null(json_object_get(scene->list, "problem"));
    assert_null(json_object_get(scene->list, "files"));
}

/* Writes an index as ldconfig(8) does, with one library for each path, between blanks. */
static void put_library_cache(const struct scene *scene, const char *paths)
{
    static const struct timespec old[] = {{.tv_sec = 1000}, {.tv_sec = 1000}};
    enum { TEXTS = 512 };
    uint32_t cache[256] = {0};
    char *texts = (char *)cache + TEXTS;
    CLEANUP(close_fd)
    int fd = openat(scene->root, "etc/ld.so.cache", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    memcpy(cache, "glibc-ld.so.cache1.1", sizeof "glibc-ld.so.cache1.1");
    memcpy(texts, paths, strlen(paths) + 1);
    for (char *rest = texts, *path; (path = strtok_r(NULL, " ", &rest));) {
        uint32_t *library = &cache[12 + 6 * cache[5]++];

        library[0] = 0x303;
        library[1] = TEXTS + (uint32_t)(strrchr(path, '/') + 1 - texts);
        library[2] = TEXTS + (uint32_t)(path - texts);
    }
    assert_int_equal(file_write_all(fd, cache, sizeof cache), 0);
    assert_int_equal(futimens(fd, old), 0);
}

static void only_the_libraries_that_the_loader_was_asked_for_count(void **state)
{
    struct scene *scene = *state;

    put(scene, "/etc/");
    put(scene, "/12/libused.so.1");
    put(scene, "/bundled/libown.so");
    put_library_cache(scene, "/12/libused.so.1 /lib/libunused.so");
    start_reads(scene, "/etc/ld.so.cache");
    start_reads(scene, "/12/libused.so.1");
    start_reads(scene, "/bundled/libown.so");
    start_looks_at(scene, "/lib/libwanted.so");
    expect_difference(scene, "");
    put_library_cache(scene, "/lib/libown.so /12/libused.so.1 /11/libused.so.1 /lib/libnew.so");
    expect_difference(scene, "");
    put_library_cache(scene, "/13/libused.so.1");
    expect_difference(scene, "/etc/ld.so.cache has /13/libused.so.1 for libused.so.1 now");
    put_library_cache(scene, "/12/libused.so.1 /opt/libwanted.so");
    expect_difference(scene, "/etc/ld.so.cache has /opt/libwanted.so for libwanted.so now");
    put_library_cache(scene, "");
    expect_difference(scene, "/etc/ld.so.cache has nothing for libused.so.1 now");
}

static void after_ldconfig_the_whole_cache_counts(void **state)
{
    struct scene *scene = *state;

    put(scene, "/etc/");
    put(scene, "/sbin/ldconfig");
    put_library_cache(scene, "");
    start_reads(scene, "/sbin/ldconfig");
    start_reads(scene, "/etc/ld.so.cache");
    expect_difference(scene, "");
    put_library_cache(scene, "/lib/libnew.so");
    expect_difference(scene, "/etc/ld.so.cache has changed");
}

static void a_folder_of_a_cache_is_needed_if_it_is_for_later(void **state)
{
    struct scene *scene = *state;

    start_ensures(scene, "/root/.cache/templates");
    start_ensures(scene, "/root/.cache/model");
    start_writes(scene, "/root/.cache/model/weights");
    expect_difference(scene, "");
    drop(scene, "/root/.cache/model");
    expect_difference(scene, "");
    drop(scene, "/root/.cache");
    expect_difference(scene, "/root/.cache/templates is gone");
}

static void a_log_may_grow_but_not_be_a_later_one(void **state)
{
    struct scene *scene = *state;
    CLEANUP(close_fd) int fd = -1;
    json_auto_t *document = NULL;
    json_t *log;
    json_int_t born;

    put(scene, "/app.log");
    fd = openat(scene->root, "app.log", O_PATH | O_CLOEXEC);
    log = file_describe_log(fd);
    born = json_integer_value(json_object_get(log, "born"));
    document = json_build("{s[] s[{ss ss sb so}]}", "files", "paths", "path", "/app.log", "type",
                          "file", "optional", 1, "log", log);
    put(scene, "/app.log");
    expect_findings(scene, document, "");
    (void)json_object_set_new(log, "inode", json_string("of another file"));
    (void)json_object_set_new(log, "born", json_integer(born ? born - 1 : 0));
    expect_findings(scene, document, "/app.log has been replaced");
    /* The source was on another machine, and this log is older than that one. */
    (void)json_object_set_new(log, "born", json_integer(born + 1));
    expect_findings(scene, document, born ? "" : "/app.log has been replaced");
    (void)json_object_set_new(log, "born", json_integer(1));
    drop(scene, "/app.log");
    expect_findings(scene, document, "");
    put(scene, "/app.log.1");
    expect_findings(scene, document, "/app.log has been rotated");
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
        SCENE_TEST(without_an_inventory_an_installed_file_has_its_size),
        SCENE_TEST(with_a_prefix_for_bytecode_each_module_counts),
        SCENE_TEST(all_differences_are_named_once),
        SCENE_TEST(a_cache_may_lack_files_but_have_no_others),
        SCENE_TEST(only_the_name_of_a_setting_makes_a_folder_a_cache),
        SCENE_TEST(the_source_of_a_hard_link_is_read),
        SCENE_TEST(a_link_that_is_gone_again_still_leads_to_what_was_read),
        SCENE_TEST(a_name_that_is_newer_than_the_listing_is_new),
        SCENE_TEST(a_file_server_has_late_names_too),
        SCENE_TEST(a_mounted_bucket_has_only_late_files),
        SCENE_TEST(a_folder_that_an_overlay_has_copied_is_not_new),
        SCENE_TEST(only_the_start_may_remove_a_name_before_the_listing_is_recorded),
        SCENE_TEST(a_record_without_its_beginning_is_incomplete),
        SCENE_TEST(only_the_libraries_that_the_loader_was_asked_for_count),
        SCENE_TEST(after_ldconfig_the_whole_cache_counts),
        SCENE_TEST(a_folder_of_a_cache_is_needed_if_it_is_for_later),
        SCENE_TEST(a_log_may_grow_but_not_be_a_later_one),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
