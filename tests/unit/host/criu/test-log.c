/* SPDX-License-Identifier: Apache-2.0 */
/* How errors in CRIU's log are explained (src/host/criu/log.h): log CRIU.BIN */
#include <fcntl.h>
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
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "host/criu/log.h"

static const char *const messages_of_criu[] = {
#define CRIU(fragment, code) fragment,
#define OTHER(fragment, code)
#include "host/criu/log-lines.def"
#undef OTHER
#undef CRIU
};

static const char *criu_program;

/* A word that CRIU spells in another way would never match. */
static void test_criu_says_so(void **state)
{
    CLEANUP(close_fd) int program = open(criu_program, O_RDONLY | O_CLOEXEC);
    off_t size = program < 0 ? 0 : lseek(program, 0, SEEK_END);
    CLEANUP(free_ptr) char *text = allocate((size_t)size + 1);

    (void)state;
    if (program < 0) {
        print_message("There is no %s\n", criu_program);
        skip();
    }
    assert_int_equal(pread(program, text, (size_t)size, 0), size);
    for (size_t i = 0; i < sizeof messages_of_criu / sizeof messages_of_criu[0]; i++) {
        if (!memmem(text, (size_t)size, messages_of_criu[i], strlen(messages_of_criu[i])))
            fail_msg("CRIU never writes \"%s\"", messages_of_criu[i]);
    }
}

static void expect_code(const char *log, const char *code)
{
    char path[] = "/tmp/stasis-log.XXXXXX";
    CLEANUP(close_fd) int file = mkstemp(path);
    CLEANUP(error_done) struct error error = ERROR_INIT;

    assert_true(file >= 0);
    assert_int_equal(write(file, log, strlen(log)), strlen(log));
    (void)error_set(&error, "criu-failed", 0, "CRIU failed");
    criu_log_explain(AT_FDCWD, path, &error);
    (void)unlink(path);
    assert_string_equal(error.code, code);
}

/* As CRIU 4.2.1 has written them. */
static void test_logs(void **state)
{
    (void)state;
    expect_code("(00.009) 3: Error (criu/files-reg.c:2153): File tmp/w/p has bad build-ID\n"
                "(00.009) 3: Error (criu/mem.c:1502): `- Can't open vma\n",
                "file-changed");
    expect_code("(00.01) Error (criu/files-reg.c:2294): File tmp/w/p has bad mode 0100775 (expect "
                "0100755)\n",
                "file-changed");
    expect_code("(00.02) Error (compel/src/lib/infect.c:847): Can't create memfd in victim: Too "
                "many open files\n"
                "(00.02) Error (compel/src/lib/infect.c:960): remote_mprotect failed\n",
                "limit-descriptors");
    expect_code("(00.02) Error (compel/src/lib/infect.c:540): remote mmap() failed: Cannot "
                "allocate memory\n",
                "limit-memory");
    expect_code("(00.03) Error (criu/sk-unix.c:1540): Can't bind id 0x1c ino 41232 addr x: Address "
                "already in use\n",
                "address-taken");
    expect_code("(00.03) Error (criu/cr-restore.c:1230): Can't fork for 17: File exists\n",
                "pid-taken");
    expect_code("(00.03) Error (soccr/soccr.c:334): recv failed (356852, want 711156): No such "
                "file or directory\n",
                "tcp-busy");
    expect_code("(00.03) Warn (criu/x.c:1): has bad size\n(00.04) Error (criu/x.c:2): Something "
                "else\n",
                "criu-failed");
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_criu_says_so),
        cmocka_unit_test(test_logs),
    };

    criu_program = argc > 1 ? argv[1] : "";
    return cmocka_run_group_tests(tests, NULL, NULL);
}
