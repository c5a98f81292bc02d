/* SPDX-License-Identifier: Apache-2.0 */
/* Tests host/state/kept-files.h with a root directory and an image of its own. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "criu-images.pb-c.h"
#include "host/state/kept-files.h"

enum { MAGIC_BYTES = 8 };

struct fixture {
    char path[32];
    int root, snapshot;
    struct buffer image;
    struct kept_files made;
    const struct criu_threads *readers;
};

static const struct rootfs_ids same_ids;
static const struct rootfs_apply_options anything;

static int open_below(const struct fixture *f, const char *name)
{
    CLEANUP(free_ptr) char *path = text_format("%s/%s", f->path, name);

    assert_int_equal(directory_create_all(path, 0755), 0);
    return open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
}

static int begin(void **state)
{
    struct fixture *f = allocate(sizeof *f);

    *f = (struct fixture){.path = "/tmp/kept-files-XXXXXX", .image = BUFFER_INIT(1 << 20)};
    assert_non_null(mkdtemp(f->path));
    f->root = open_below(f, "root");
    f->snapshot = open_below(f, "store/id/versions/new");
    assert_int_equal(buffer_append(&f->image, "\x19\x43\x56\x54\x38\x31\x30\x56", MAGIC_BYTES), 0);
    *state = f;
    return 0;
}

static int end(void **state)
{
    struct fixture *f = *state;

    close_fd(&f->root);
    close_fd(&f->snapshot);
    buffer_done(&f->image);
    kept_files_done(&f->made);
    (void)directory_remove_all(AT_FDCWD, f->path);
    free(f);
    return 0;
}

static void write_file(const struct fixture *f, const char *path, const char *text, size_t size)
{
    CLEANUP(free_ptr) char *parent = text_format("%s/root/%s", f->path, path);
    CLEANUP(close_fd) int fd = -1;

    *strrchr(parent, '/') = 0;
    assert_int_equal(directory_create_all(parent, 0755), 0);
    fd = openat(f->root, path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0640);
    assert_int_equal(file_write_all(fd, text, strlen(text)), 0);
    assert_int_equal(size ? ftruncate(fd, (off_t)size) : 0, 0);
}

/* Adds a file that a process has open to the image. */
static void add_open_file(struct fixture *f, const char *name, unsigned flags)
{
    Criu__RegularFile regular = CRIU__REGULAR_FILE__INIT;
    Criu__FileEntry entry = CRIU__FILE_ENTRY__INIT;
    CLEANUP(free_ptr) uint8_t *data = NULL;
    uint32_t length;

    regular.name = (char *)(uintptr_t)name;
    regular.has_flags = true;
    regular.flags = flags;
    entry.type = 1;
    entry.regular = &regular;
    length = (uint32_t)criu__file_entry__get_packed_size(&entry);
    data = allocate(length);
    (void)criu__file_entry__pack(&entry, data);
    assert_int_equal(buffer_append(&f->image, &length, sizeof length), 0);
    assert_int_equal(buffer_append(&f->image, data, length), 0);
}

static void save(const struct fixture *f)
{
    struct kept_files_request request = {
        .snapshot = f->snapshot, .root = f->root, .ids = &same_ids, .readers = f->readers};
    struct criu_file *files;

    assert_int_equal(file_write_atomic(f->snapshot, "files.img", f->image.data, f->image.length),
                     0);
    assert_int_equal(criu_images_files(f->snapshot, &files, &request.count, NULL), 0);
    request.files = files;
    assert_int_equal(kept_files_save(&request, NULL), 0);
    criu_files_free(files, request.count);
}

static void provide(struct fixture *f)
{
    static const char *const archives[] = {KEPT_FILES_ARCHIVE, KEPT_DIRECTORIES_ARCHIVE};

    for (int i = 0; i < 2; i++) {
        CLEANUP(close_fd) int archive = openat(f->snapshot, archives[i], O_RDONLY | O_CLOEXEC);

        if (archive >= 0)
            assert_int_equal(kept_files_restore(archive, f->root, &anything, i > 0, &f->made, NULL),
                             0);
    }
}

static void assert_contents(const struct fixture *f, const char *path, const char *text)
{
    CLEANUP(free_ptr) char *data = NULL;
    int r = file_read(f->root, path, 1 << 20, &data, NULL);

    assert_int_equal(r, text ? 0 : -ENOENT);
    if (text)
        assert_string_equal(data, text);
}

static void test_missing_files_are_restored(void **state)
{
    struct fixture *f = *state;
    struct stat st;

    write_file(f, "tmp/session/pid", "17", 0);
    write_file(f, "srv/app/lock", "lock", 0);
    write_file(f, "srv/app/data", "data", 0);
    write_file(f, "tmp/session/closed", "not open", 0);
    assert_int_equal(fchmodat(f->root, "tmp/session", 0711, 0), 0);
    add_open_file(f, "/tmp/session/pid", O_RDONLY);
    add_open_file(f, "/srv/app/lock", O_RDWR);
    save(f);
    assert_int_equal(directory_remove_all(f->root, "tmp"), 0);
    assert_int_equal(directory_remove_all(f->root, "srv"), 0);
    provide(f);
    assert_contents(f, "tmp/session/pid", "17");
    assert_contents(f, "srv/app/lock", "lock");
    assert_contents(f, "srv/app/data", NULL);
    assert_contents(f, "tmp/session/closed", NULL);
    assert_int_equal(fstatat(f->root, "tmp/session", &st, 0), 0);
    assert_int_equal(st.st_mode & 07777, 0711);
    assert_int_equal(fstatat(f->root, "srv/app/lock", &st, 0), 0);
    assert_int_equal(st.st_mode & 07777, 0640);
    kept_files_remove(&f->made, f->root);
    assert_int_equal(faccessat(f->root, "tmp", F_OK, 0), -1);
    assert_int_equal(faccessat(f->root, "srv", F_OK, 0), -1);
}

static void test_present_files_stay(void **state)
{
    struct fixture *f = *state;

    write_file(f, "tmp/a", "saved", 0);
    add_open_file(f, "/tmp/a", O_RDWR);
    save(f);
    write_file(f, "tmp/a", "of somebody else", 0);
    provide(f);
    assert_contents(f, "tmp/a", "of somebody else");
    assert_int_equal(f->made.count, 0);
    kept_files_remove(&f->made, f->root);
    assert_contents(f, "tmp/a", "of somebody else");
}

/* Another copy may have found the files that a failed restore has made, and use them. */
static void test_files_in_use_stay(void **state)
{
    static const char *const names[] = {"tmp/open", "tmp/written", "tmp/unused"};
    struct fixture *f = *state;
    CLEANUP(close_fd) int used = -1;

    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        CLEANUP(free_ptr) char *name = text_format("/%s", names[i]);

        write_file(f, names[i], "saved", 0);
        add_open_file(f, name, O_RDWR);
    }
    save(f);
    assert_int_equal(directory_remove_all(f->root, "tmp"), 0);
    provide(f);
    used = openat(f->root, "tmp/open", O_RDONLY | O_CLOEXEC);
    write_file(f, "tmp/written", "other", 0);
    kept_files_remove(&f->made, f->root);
    assert_contents(f, "tmp/open", "saved");
    assert_contents(f, "tmp/written", "other");
    assert_contents(f, "tmp/unused", NULL);
    close_fd(&used);
    kept_files_remove(&f->made, f->root);
    assert_contents(f, "tmp/open", NULL);
}

/* The contents of an open directory are restored with it. They are not restored into an existing
 * directory, because its files may have been removed on purpose. */
static void test_open_directory(void **state)
{
    struct fixture *f = *state;

    write_file(f, "tmp/work/sub/file", "text", 0);
    add_open_file(f, "/tmp/work", O_RDONLY);
    save(f);
    assert_int_equal(directory_remove_all(f->root, "tmp/work/sub"), 0);
    provide(f);
    assert_contents(f, "tmp/work/sub/file", NULL);
    assert_int_equal(directory_remove_all(f->root, "tmp/work"), 0);
    provide(f);
    assert_contents(f, "tmp/work/sub/file", "text");
}

/* Programs, large data and files of the kernel are not saved. */
static void test_limits(void **state)
{
    struct fixture *f = *state;
    CLEANUP(free_ptr) char *large = allocate((2 << 20) + 1);

    memset(large, 'x', 2 << 20);
    write_file(f, "srv/large", large, 0);
    write_file(f, "tmp/large", large, 0);
    write_file(f, "tmp/hole", "x", 1 << 30);
    write_file(f, "usr/lib/read", "library", 0);
    write_file(f, "proc/x", "kernel", 0);
    add_open_file(f, "/srv/large", O_RDWR);
    add_open_file(f, "/tmp/large", O_RDWR);
    add_open_file(f, "/tmp/hole", O_RDWR);
    add_open_file(f, "/usr/lib/read", O_RDONLY);
    add_open_file(f, "/proc/x", O_RDWR);
    save(f);
    for (const char *const *name = (const char *const[]){"srv", "tmp", "usr", "proc", NULL}; *name;
         name++)
        assert_int_equal(directory_remove_all(f->root, *name), 0);
    provide(f);
    assert_int_equal(faccessat(f->root, "srv/large", F_OK, 0), -1);
    assert_int_equal(faccessat(f->root, "tmp/large", F_OK, 0), 0);
    assert_int_equal(faccessat(f->root, "tmp/hole", F_OK, 0), 0);
    assert_int_equal(faccessat(f->root, "usr/lib/read", F_OK, 0), -1);
    assert_int_equal(faccessat(f->root, "proc", F_OK, 0), -1);
}

/* A symbolic link in the place of a directory is not followed. */
static void test_links_are_not_followed(void **state)
{
    struct fixture *f = *state;

    write_file(f, "tmp/user/file", "text", 0);
    write_file(f, "etc/other", "", 0);
    add_open_file(f, "/tmp/user/file", O_RDWR);
    save(f);
    assert_int_equal(directory_remove_all(f->root, "tmp/user"), 0);
    assert_int_equal(symlinkat("../etc", f->root, "tmp/user"), 0);
    provide(f);
    assert_contents(f, "etc/file", NULL);
}

/* Opening with O_PATH, or as the current directory, needs no permission to read. */
static void test_unreadable_files_are_not_saved(void **state)
{
    struct fixture *f = *state;
    struct criu_thread other = {.credentials = {.users = {1, 1, 1, 1}, .groups = {1, 1, 1, 1}}};
    const struct criu_threads readers = {.threads = &other, .count = 1};

    for (int i = 0; i < CREDENTIAL_IDS; i++) {
        other.credentials.users[i] += getuid();
        other.credentials.groups[i] += getgid();
    }
    f->readers = &readers;
    write_file(f, "tmp/work/secret", "secret", 0);
    write_file(f, "tmp/work/shown", "shown", 0);
    write_file(f, "srv/secret", "secret", 0);
    write_file(f, "srv/shown", "shown", 0);
    write_file(f, "srv/given", "given", 0);
    assert_int_equal(fchmodat(f->root, "tmp/work/shown", 0644, 0), 0);
    assert_int_equal(fchmodat(f->root, "srv/shown", 0644, 0), 0);
    add_open_file(f, "/tmp/work", O_RDONLY);
    add_open_file(f, "/srv/secret", O_PATH);
    add_open_file(f, "/srv/shown", O_PATH);
    add_open_file(f, "/srv/given", O_RDONLY);
    save(f);
    assert_int_equal(directory_remove_all(f->root, "tmp"), 0);
    assert_int_equal(directory_remove_all(f->root, "srv"), 0);
    provide(f);
    assert_contents(f, "tmp/work/secret", NULL);
    assert_contents(f, "tmp/work/shown", "shown");
    assert_contents(f, "srv/secret", NULL);
    assert_contents(f, "srv/shown", "shown");
    assert_contents(f, "srv/given", "given");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_missing_files_are_restored, begin, end),
        cmocka_unit_test_setup_teardown(test_present_files_stay, begin, end),
        cmocka_unit_test_setup_teardown(test_files_in_use_stay, begin, end),
        cmocka_unit_test_setup_teardown(test_open_directory, begin, end),
        cmocka_unit_test_setup_teardown(test_limits, begin, end),
        cmocka_unit_test_setup_teardown(test_links_are_not_followed, begin, end),
        cmocka_unit_test_setup_teardown(test_unreadable_files_are_not_saved, begin, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
