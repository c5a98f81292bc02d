/* SPDX-License-Identifier: Apache-2.0 */
/* criu_images_free_ids, with images that are made here. */
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "criu-images.pb-c.h"
#include "host/criu/images/images.h"

enum { END = 32768, WANTED = 256, MAGIC_BYTES = 8 };

/* Writes pstree.img with one process. The first of the threads is the main one. */
static void write_tree(int directory, uint32_t pid, uint32_t *threads, size_t count,
                       uint32_t session)
{
    Criu__ProcessEntry process = CRIU__PROCESS_ENTRY__INIT;
    CLEANUP(free_ptr) uint8_t *image = allocate(MAGIC_BYTES + sizeof(uint32_t) + 64 + 8 * count);
    uint32_t length;

    process.pid = pid;
    process.group = pid;
    process.session = session;
    process.threads = threads;
    process.n_threads = count;
    length = (uint32_t)criu__process_entry__get_packed_size(&process);
    memcpy(image, "\x19\x43\x56\x54\x30\x30\x27\x50", MAGIC_BYTES);
    memcpy(image + MAGIC_BYTES, &length, sizeof length);
    (void)criu__process_entry__pack(&process, image + MAGIC_BYTES + sizeof length);
    assert_int_equal(
        file_write_atomic(directory, "pstree.img", image, MAGIC_BYTES + sizeof length + length), 0);
}

static pid_t free_after(int directory, uint32_t *threads, size_t count, uint32_t session)
{
    struct error error = ERROR_INIT;
    pid_t before = -1;

    write_tree(directory, threads[0], threads, count, session);
    if (criu_images_free_ids(directory, END, WANTED, &before, &error) < 0)
        fail_msg("%s", error.message);
    return before;
}

static void finds_room(void **state)
{
    char path[] = "/tmp/image-ids-XXXXXX";
    uint32_t low[] = {2, 5, 9}, high[] = {2, 400, END - 1}, full[] = {2, END - 100, END - 50};
    uint32_t beyond[] = {2, 100000}, impossible[] = {2, UINT32_MAX}, *crowd;
    struct error error = ERROR_INIT;
    CLEANUP(close_fd) int directory = -1;
    pid_t before;

    (void)state;
    assert_non_null(mkdtemp(path));
    directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    assert_int_equal(free_after(directory, low, 3, 2), 9);
    assert_int_equal(free_after(directory, low, 3, 17), 17);
    /* Nothing, or too little, is left above. */
    assert_int_equal(free_after(directory, high, 3, 2), 400);
    assert_int_equal(free_after(directory, full, 3, 2), 2);
    /* A pid namespace with a higher limit than the machine's. */
    assert_int_equal(free_after(directory, beyond, 2, 2), 100000);
    /* Every other id is taken: one free id is better than none. */
    crowd = allocate(END / 2 * sizeof *crowd);
    for (uint32_t i = 0; i < END / 2; i++)
        crowd[i] = 2 * i + 1;
    before = free_after(directory, crowd, END / 2, 1);
    assert_int_equal(before % 2, 1);
    free(crowd);

    write_tree(directory, impossible[0], impossible, 2, 2);
    assert_true(criu_images_free_ids(directory, END, WANTED, &before, &error) < 0);
    assert_string_equal(error.code, "criu-images");
    error_done(&error);
    (void)directory_remove_all(AT_FDCWD, path);
}

/* CRIU doesn't set the id of the main thread of a zombie. */
static void ignores_the_thread_of_a_zombie(void **state)
{
    char path[] = "/tmp/image-ids-XXXXXX";
    uint32_t unset[] = {UINT32_MAX};
    CLEANUP(close_fd) int directory = -1;
    pid_t before = -1;

    (void)state;
    assert_non_null(mkdtemp(path));
    directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    write_tree(directory, 9, unset, 1, 2);
    assert_int_equal(criu_images_free_ids(directory, END, WANTED, &before, NULL), 0);
    assert_int_equal(before, 9);
    (void)directory_remove_all(AT_FDCWD, path);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(finds_room),
                                       cmocka_unit_test(ignores_the_thread_of_a_zombie)};

    return cmocka_run_group_tests(tests, NULL, NULL);
}
