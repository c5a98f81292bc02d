/* SPDX-License-Identifier: Apache-2.0 */
/* criu_images_file_locks, with images that are made here. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/file-locks.h"
#include "host/criu/images/message.h"

enum { PROCESS = 2, TABLE = 5, POSIX = 1, FLOCK = 2, OFD = 4, LEASE = 8 };

static int root = -1;

/* Writes the first message of an image, or adds another one. */
static void add_message(const char *name, enum image_magic magic, const void *message,
                        size_t length)
{
    uint32_t number = (uint32_t)length;
    CLEANUP(close_fd) int fd = openat(root, name, O_WRONLY | O_APPEND | O_CLOEXEC);

    if (fd < 0) {
        assert_int_equal(image_write(root, name, magic, message, length), 0);
        return;
    }
    assert_int_equal(file_write_all(fd, &number, sizeof number), 0);
    assert_int_equal(file_write_all(fd, message, length), 0);
}

static void add_process(void)
{
    Criu__ProcessEntry process = CRIU__PROCESS_ENTRY__INIT;
    Criu__KernelIds ids = CRIU__KERNEL_IDS__INIT;
    uint8_t message[128];

    process.pid = PROCESS;
    ids.files = TABLE;
    add_message("pstree.img", MAGIC_TREE, message, criu__process_entry__pack(&process, message));
    add_message("ids-2.img", MAGIC_IDS, message, criu__kernel_ids__pack(&ids, message));
}

/* A file that the process has open. Its id in the images is the descriptor plus 100. */
static void add_file(uint32_t descriptor, const char *name)
{
    Criu__RegularFile regular = CRIU__REGULAR_FILE__INIT;
    Criu__FileEntry entry = CRIU__FILE_ENTRY__INIT;
    Criu__Descriptor opened = CRIU__DESCRIPTOR__INIT;
    uint8_t message[128];

    regular.name = (char *)(uintptr_t)name;
    entry.id = opened.id = descriptor + 100;
    entry.regular = &regular;
    opened.number = descriptor;
    add_message("files.img", MAGIC_FILES, message, criu__file_entry__pack(&entry, message));
    add_message("fdinfo-5.img", MAGIC_DESCRIPTORS, message,
                criu__descriptor__pack(&opened, message));
}

static void add_lock(uint32_t kind, uint32_t type, int32_t descriptor, int64_t start,
                     int64_t length)
{
    Criu__FileLock lock = CRIU__FILE_LOCK__INIT;
    uint8_t message[128];

    lock.kind = kind;
    lock.type = type;
    lock.process = PROCESS;
    lock.descriptor = descriptor;
    lock.start = start;
    lock.length = length;
    add_message("filelocks.img", MAGIC_FILE_LOCKS, message, criu__file_lock__pack(&lock, message));
}

static void delete_name(uint32_t descriptor)
{
    Criu__RemappedFile remapped = CRIU__REMAPPED_FILE__INIT;
    uint8_t message[128];

    remapped.file_id = descriptor + 100;
    remapped.remap_id = 1;
    remapped.has_type = true;
    remapped.type = 1; /* a ghost */
    add_message("remap-fpath.img", MAGIC_REMAPPED_FILES, message,
                criu__remapped_file__pack(&remapped, message));
}

static void lists_locks(void **state)
{
    static const struct criu_file_lock expected[] = {
        {103, (char *)"/pid", CRIU_LOCK_WHOLE, false, 0, 0},
        {104, (char *)"/data", CRIU_LOCK_RECORD, true, 7, 2},
        {104, (char *)"/data", CRIU_LOCK_RECORD, false, 1L << 40, 0},
    };
    struct criu_file_lock *locks = NULL;
    size_t count = 0;

    (void)state;
    add_process();
    add_file(3, "/pid");
    add_file(4, "/data");
    add_file(5, "/deleted");
    delete_name(5);
    assert_int_equal(criu_images_file_locks(root, &locks, &count, NULL), 0);
    assert_int_equal(count, 0); /* CRIU writes no image without locks */
    criu_file_locks_free(locks, count);

    add_lock(FLOCK, F_WRLCK, 3, 0, 0);
    add_lock(POSIX, F_RDLCK, 4, 7, 2);
    add_lock(OFD, F_WRLCK, 4, 1L << 40, 0);
    add_lock(LEASE, F_WRLCK, 4, 0, 0);
    add_lock(FLOCK, F_WRLCK, 5, 0, 0);
    add_lock(FLOCK, F_WRLCK, 6, 0, 0); /* not open */
    assert_int_equal(criu_images_file_locks(root, &locks, &count, NULL), 0);
    assert_int_equal(count, 3);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(locks[i].file, expected[i].file);
        assert_string_equal(locks[i].name, expected[i].name);
        assert_int_equal(locks[i].kind, expected[i].kind);
        assert_int_equal(locks[i].shared, expected[i].shared);
        assert_int_equal(locks[i].start, expected[i].start);
        assert_int_equal(locks[i].length, expected[i].length);
    }
    criu_file_locks_free(locks, count);
}

static void refuses_damage(void **state)
{
    struct error error = ERROR_INIT;
    struct criu_file_lock *locks = NULL;
    size_t count = 0;

    (void)state;
    add_message("filelocks.img", MAGIC_FILE_LOCKS, "\xff", 1);
    assert_int_equal(criu_images_file_locks(root, &locks, &count, &error), -EBADMSG);
    assert_string_equal(error.code, "criu-images");
    assert_null(locks);
    error_done(&error);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(lists_locks),
                                       cmocka_unit_test(refuses_damage)};
    char path[] = "/tmp/image-locks-XXXXXX";
    int failed;

    if (!mkdtemp(path))
        return 1;
    root = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    failed = cmocka_run_group_tests(tests, NULL, NULL);
    (void)directory_remove_all(AT_FDCWD, path);
    return failed;
}
