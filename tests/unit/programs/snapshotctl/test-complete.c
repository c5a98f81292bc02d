/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"
#include "programs/snapshotctl/complete.h"

#define ARGUMENTS(...)                    \
    ((const char *const[]){__VA_ARGS__}), \
        sizeof((const char *const[]){__VA_ARGS__}) / sizeof(const char *)

static char *candidates(const char *const *typed_arguments, size_t count)
{
    char *result = NULL;
    size_t length;
    FILE *stream = open_memstream(&result, &length);

    complete(typed_arguments, count, stream);
    (void)fclose(stream);
    return result;
}

/* `wanted` and `unwanted` begin a line, or not. */
static void check(const char *const *typed_arguments, size_t count, const char *wanted,
                  const char *unwanted)
{
    char *result = candidates(typed_arguments, count), *lines;
    char line[256];

    lines = text_format("\n%s", result);
    (void)snprintf(line, sizeof line, "\n%s", wanted);
    if (!strstr(lines, line))
        fail_msg("no '%s' in %s", wanted, result);
    if (unwanted) {
        (void)snprintf(line, sizeof line, "\n%s", unwanted);
        assert_null(strstr(lines, line));
    }
    free(lines);
    free(result);
}

static void arguments_and_options(void **state)
{
    (void)state;
    check(ARGUMENTS(""), "checkpoint\t", "__complete");
    check(ARGUMENTS("re"), "restore\t", "run");
    check(ARGUMENTS("--"), "--root\t", "--detach");
    check(ARGUMENTS("run", "--"), "--detach\t", "--tcp");
    check(ARGUMENTS("run", "--"), "--json\t", NULL);
    check(ARGUMENTS("checkpoint", "--tcp", ""), "keep\t", "--");
    check(ARGUMENTS("checkpoint", "--tcp", "k"), "keep\t", "close");
    check(ARGUMENTS("checkpoint", "--tcp=k"), "--tcp=keep\t", "--tcp=close");
    check(ARGUMENTS("completion", ""), "bash\t", NULL);
    check(ARGUMENTS("help", "in"), "inspect\t", NULL);
    check(ARGUMENTS("explain", "criu-m"), "criu-missing\t", "usage");
    check(ARGUMENTS("nonsense", ""), ":none", "run");
}

static void files(void **state)
{
    (void)state;
    check(ARGUMENTS("--root", ""), ":directories", "run");
    check(ARGUMENTS("list", "--root=/t"), ":directories", NULL);
    check(ARGUMENTS("inspect", "--html", ""), ":files", NULL);
    check(ARGUMENTS("run", ""), ":programs", NULL);
    check(ARGUMENTS("run", "--", "py"), ":programs", NULL);
    check(ARGUMENTS("run", "prog", "--"), ":files", "--detach");
    check(ARGUMENTS("run", "--", "prog", "x"), ":files", NULL);
    check(ARGUMENTS("list", "a", ""), ":none", "a");
    check(ARGUMENTS("checkpoint", "--pid", "1"), "1\t", "0");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(arguments_and_options),
        cmocka_unit_test(files),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
