/* SPDX-License-Identifier: Apache-2.0 */
/* Tests how the names of unix sockets are found (base/proc/socket-file.h) and created
 * (host/state/socket-links.h). */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/proc/socket-file.h"
#include "host/state/socket-links.h"

struct fixture {
    char path[32];
    int root, directory, socket;
};

static int begin(void **state)
{
    struct fixture *f = allocate(sizeof *f);
    struct sockaddr_un address = {.sun_family = AF_UNIX};

    *f = (struct fixture){.path = "/tmp/socket-links-XXXXXX"};
    assert_non_null(mkdtemp(f->path));
    f->root = open("/", O_PATH | O_DIRECTORY | O_CLOEXEC);
    f->directory = open(f->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    f->socket = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0);
    (void)snprintf(address.sun_path, sizeof address.sun_path, "%s/first", f->path);
    assert_int_equal(bind(f->socket, (struct sockaddr *)&address, sizeof address), 0);
    *state = f;
    return 0;
}

static int end(void **state)
{
    struct fixture *f = *state;

    close_fd(&f->root);
    close_fd(&f->directory);
    close_fd(&f->socket);
    (void)directory_remove_all(AT_FDCWD, f->path);
    free(f);
    return 0;
}

/* `names` ends with NULL; "" means none. */
static void assert_found(const struct fixture *f, unsigned links, const char *const *names)
{
    CLEANUP(free_ptr) char *bound = text_format("%s/first", f->path);
    CLEANUP(socket_file_done) struct socket_file file = SOCKET_FILE_INIT;
    struct socket_search search = {.root = f->root};
    int r = socket_file_find(&search, getpid(), f->socket, bound, &file);
    size_t count = 0;

    if (r == -EPERM) {
        print_message("needs CAP_NET_ADMIN\n");
        skip();
    }
    assert_int_equal(r, 0);
    assert_int_equal(file.links, links);
    for (; names[count]; count++) {
        CLEANUP(free_ptr) char *name = text_format("%s/%s", f->path, names[count]);
        bool found = false;

        for (size_t i = 0; i < file.count; i++)
            found |= text_equal(file.names[i], name);
        assert_true(found);
    }
    assert_int_equal(file.count, count);
}

static void test_names_are_found(void **state)
{
    const struct fixture *f = *state;

    assert_found(f, 1, (const char *const[]){"first", NULL});
    assert_int_equal(renameat(f->directory, "first", f->directory, "second"), 0);
    assert_found(f, 1, (const char *const[]){"second", NULL});
    assert_int_equal(mkdirat(f->directory, "sub", 0700), 0);
    assert_int_equal(linkat(f->directory, "second", f->directory, "sub/third", 0), 0);
    assert_found(f, 2, (const char *const[]){"second", "sub/third", NULL});
    assert_int_equal(unlinkat(f->directory, "second", 0), 0);
    assert_found(f, 1, (const char *const[]){"sub/third", NULL});
    assert_int_equal(unlinkat(f->directory, "sub/third", 0), 0);
    assert_found(f, 0, (const char *const[]){NULL});
}

static json_t *names_of(const struct fixture *f, const char *other)
{
    CLEANUP(free_ptr) char *first = text_format("%s/first", f->path);
    CLEANUP(free_ptr) char *also = text_format("%s/%s", f->path, other);

    return json_pack("[{ss}{ss s[s]}]", "tcp", "0.0.0.0:1", "unix", first, "also", also);
}

static bool is_first(const struct fixture *f, const char *name)
{
    struct stat first, st;

    return fstatat(f->directory, "first", &first, AT_SYMLINK_NOFOLLOW) == 0 &&
           fstatat(f->directory, name, &st, AT_SYMLINK_NOFOLLOW) == 0 && first.st_ino == st.st_ino;
}

static void test_names_are_made(void **state)
{
    const struct fixture *f = *state;
    json_t *missing = names_of(f, "missing"), *old = names_of(f, "old"),
           *file = names_of(f, "file");

    assert_int_equal(mknodat(f->directory, "old", S_IFSOCK | 0600, 0), 0);
    assert_int_equal(mknodat(f->directory, "file", S_IFREG | 0600, 0), 0);
    for (int i = 0; i < 2; i++) {
        assert_int_equal(socket_links_make(missing, f->root, NULL), 0);
        assert_int_equal(socket_links_make(old, f->root, NULL), 0);
        assert_int_equal(socket_links_make(file, f->root, NULL), 0);
    }
    assert_true(is_first(f, "missing"));
    assert_true(is_first(f, "old"));
    assert_false(is_first(f, "file"));
    json_decref(missing);
    json_decref(old);
    json_decref(file);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_names_are_found, begin, end),
        cmocka_unit_test_setup_teardown(test_names_are_made, begin, end),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
