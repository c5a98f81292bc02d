/* SPDX-License-Identifier: Apache-2.0 */
/* What CRIU gets to see of /proc/<pid>/mountinfo (src/host/criu/inside/core/mount-lines.h). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "host/criu/inside/core/mount-lines.h"

enum { CRIU_LINE = 4095 };

static char *repeat(const char *text, size_t length)
{
    char *result = allocate(length + 1);

    for (size_t i = 0; i < length; i++)
        result[i] = text[i % strlen(text)];
    return result;
}

/* Takes over `line`. */
static void expect(char *line, const char *expected)
{
    size_t length = mount_lines_shorten(line, strlen(line));

    line[length] = 0;
    assert_string_equal(line, expected);
    free(line);
}

static void test_short_lines_stay(void **state)
{
    static const char table[] = "22 1 0:21 / /proc rw - proc proc rw\n"
                                "23 1 0:22 / /a\\040b rw,nosuid shared:5 master:2 - tmpfs  ro\n";

    (void)state;
    expect(text_copy(table), table);
    expect(text_copy("no newline"), "no newline");
    expect(text_copy(""), "");
}

static void test_long_options(void **state)
{
    char *layers = repeat("/layer:", 9000);

    (void)state;
    expect(text_format("1 1 8:1 / / rw - ext4 /dev/a rw\n"
                       "40 1 0:50 / /m ro,relatime shared:7 - overlay overlay "
                       "ro,lowerdir=%s,index=off\n"
                       "41 1 0:51 / /n rw - tmpfs none rw\n",
                       layers),
           "1 1 8:1 / / rw - ext4 /dev/a rw\n"
           "40 1 0:50 / /m ro,relatime shared:7 - overlay overlay ro,index=off\n"
           "41 1 0:51 / /n rw - tmpfs none rw\n");
    free(layers);
}

static void test_long_source_and_root(void **state)
{
    char *source = repeat("source", 4000), *path = repeat("/a\\040", 3900);

    (void)state;
    expect(text_format("40 1 0:50 / /m rw - tmpfs %s rw,size=1k\n", source),
           "40 1 0:50 / /m rw - tmpfs none rw,size=1k\n");
    {
        CLEANUP(free_ptr) char *kept = text_format("40 1 0:50 / %s rw - tmpfs x rw\n", path);

        expect(text_format("40 1 0:50 %s %s rw - tmpfs x rw\n", path, path), kept);
    }
    free(source);
    free(path);
}

static void test_long_point(void **state)
{
    char *path = repeat("/a\\040", 16000), *far = repeat("/b", 2100);

    (void)state;
    expect(text_format("40 1 0:50 / %s rw shared:3 - tmpfs x rw\n", path),
           "40 1 0:50 / /.stasis-long-path-40 rw shared:3 - tmpfs x rw\n");
    /* CRIU would put the names of files behind it. */
    expect(text_format("41 1 0:50 / %s rw - overlay overlay rw,lowerdir=/a\n", far),
           "41 1 0:50 / /.stasis-long-path-41 rw - overlay overlay rw,lowerdir=/a\n");
    free(path);
    free(far);
}

static void test_empty_source(void **state)
{
    char *options = repeat("a,", 5000);

    (void)state;
    {
        char *text = text_format("40 1 0:50 / /m rw - tmpfs  rw,%s\n", options);
        size_t length = mount_lines_shorten(text, strlen(text));

        assert_in_range(length, 100, CRIU_LINE);
        assert_memory_equal(text, "40 1 0:50 / /m rw - tmpfs  rw,a,a,", 34);
        free(text);
    }
    free(options);
}

/* Whatever the kernel writes: no line is too long for CRIU, none of the others is touched. */
static void test_any_length(void **state)
{
    static const char after[] = "9 1 0:9 / /after rw - tmpfs x rw\n";

    (void)state;
    for (size_t length = 3800; length < 4300; length++) {
        for (int field_start = 0; field_start < 4; field_start++) {
            char *filling = repeat("/x,y", length);
            char *text = text_format(
                "7 1 0:7 /%s /p%s rw - tmpfs s%s rw,%s\n%s", field_start == 0 ? filling : "",
                field_start == 1 ? filling : "", field_start == 2 ? filling : "",
                field_start == 3 ? filling : "z", after);
            size_t now = mount_lines_shorten(text, strlen(text));
            const char *end = memchr(text, '\n', now);

            assert_non_null(end);
            assert_true(end - text < CRIU_LINE);
            assert_memory_equal(text, "7 1 0:7 /", 9);
            assert_int_equal(text + now - (end + 1), strlen(after));
            assert_memory_equal(end + 1, after, strlen(after));
            free(text);
            free(filling);
        }
    }
}

static void test_reopen(void **state)
{
    int pair[2], fd;
    char seen[64] = "";

    (void)state;
    assert_int_equal(pipe(pair), 0);
    assert_int_equal(write(pair[1], "1 1 8:1 / / rw - ext4 a rw\n", 27), 27);
    (void)close(pair[1]);
    fd = mount_lines_reopen(pair[0]);
    assert_true(fd >= 0);
    assert_int_equal(read(fd, seen, sizeof seen - 1), 27);
    assert_string_equal(seen, "1 1 8:1 / / rw - ext4 a rw\n");
    (void)close(fd);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_short_lines_stay),
        cmocka_unit_test(test_long_options),
        cmocka_unit_test(test_long_source_and_root),
        cmocka_unit_test(test_long_point),
        cmocka_unit_test(test_empty_source),
        cmocka_unit_test(test_any_length),
        cmocka_unit_test(test_reopen),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
