/* SPDX-License-Identifier: Apache-2.0 */
/* The checks of memory and storage, on made-up files and small file systems. */
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <setjmp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "operations/doctor/machine.h"
#include "operations/doctor/trial.h"

/* Covers a directory with an empty tmpfs, for this process alone. Skips the test without the right
 * to do that. */
static void cover_directory(const char *path, unsigned long flags, const char *options)
{
    if (access(path, F_OK) < 0 || unshare(CLONE_NEWNS) < 0 ||
        mount("none", "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0) {
        print_message("needs the right to mount\n");
        skip();
    }
    assert_int_equal(mount("stasis-test", path, "tmpfs", flags, options), 0);
}

static void write_text(const char *path, const char *text)
{
    CLEANUP(close_fd) int fd = open(path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);

    assert_int_equal(file_write_all(fd, text, strlen(text)), 0);
}

/* /dev/shm must be covered. */
static void replace_meminfo(const char *text)
{
    write_text("/dev/shm/meminfo", text);
    assert_int_equal(mount("/dev/shm/meminfo", "/proc/meminfo", NULL, MS_BIND, NULL), 0);
}

static void expect_finding(const struct findings *findings, const char *code,
                           enum finding_level level, const char *part)
{
    for (size_t i = 0; i < findings->count; i++) {
        const struct finding *finding = &findings->list[i];

        if (!text_equal(finding->code, code))
            continue;
        if (finding->level != level || !strstr(finding->message, part))
            fail_msg("unexpected %s: %s", finding_level_name(finding->level), finding->message);
        return;
    }
    fail_msg("no finding %s", code);
}

static void check_memory(const char *code, enum finding_level level, const char *part)
{
    CLEANUP(findings_done) struct findings findings = FINDINGS_INIT;

    examine_memory(&findings);
    expect_finding(&findings, code, level, part);
}

static void check_storage(const char *root, const char *code, enum finding_level level,
                          const char *part)
{
    CLEANUP(findings_done) struct findings findings = FINDINGS_INIT;

    examine_storage(root, &findings);
    expect_finding(&findings, code, level, part);
    assert_int_equal(findings_count(&findings, FINDING_FAILURE), level == FINDING_FAILURE);
}

static void test_available_memory(void **state)
{
    (void)state;
    cover_directory("/dev/shm", 0, "size=1m");
    replace_meminfo("MemAvailableSoon: 1 kB\nMemAvailable:   524288 kB\n");
    check_memory("memory", FINDING_OK, "512");
    replace_meminfo("MemTotal: 8388608 kB\nMemAvailable: 524287 kB\n");
    check_memory("memory", FINDING_WARNING, "of 8");
    replace_meminfo("MemTotal: 8388608 kB\n");
    check_memory("memory", FINDING_WARNING, "0 B of");
}

static void test_size_of_shared_memory(void **state)
{
    (void)state;
    cover_directory("/dev/shm", 0, "size=255m");
    check_memory("shared-memory", FINDING_WARNING, "has 255");
    cover_directory("/dev/shm", 0, "size=256m");
    check_memory("shared-memory", FINDING_OK, "has 256");
}

static void test_huge_pages(void **state)
{
    const char *setting = "/sys/kernel/mm/transparent_hugepage/enabled";

    (void)state;
    cover_directory("/sys/kernel/mm/transparent_hugepage", 0, "size=1m");
    check_memory("huge-pages", FINDING_WARNING, "are off");
    write_text(setting, "always [madvise] never\n");
    check_memory("huge-pages", FINDING_OK, ": madvise");
    write_text(setting, "always madvise [never]\n");
    check_memory("huge-pages", FINDING_WARNING, "are off");
}

static void test_missing_store_is_not_created(void **state)
{
    (void)state;
    cover_directory("/dev/shm", 0, "size=1m");
    check_storage("/dev/shm", "storage", FINDING_OK, "/dev/shm is writable");
    check_storage("/dev/shm/a/b", "storage", FINDING_OK, "/dev/shm/a/b can be created");
    check_storage("/dev/shm/a/b", "storage-type", FINDING_NOTE, "tmpfs");
    assert_int_equal(access("/dev/shm/a", F_OK), -1);
}

static void test_read_only_store(void **state)
{
    (void)state;
    cover_directory("/dev/shm", MS_RDONLY, "size=1m");
    check_storage("/dev/shm/a", "storage", FINDING_FAILURE, strerror(EROFS));
}

static void test_free_space_is_compared_with_memory(void **state)
{
    (void)state;
    cover_directory("/dev/shm", 0, "size=1023m");
    replace_meminfo("MemTotal: 2097152 kB\n");
    check_storage("/dev/shm", "disk-space", FINDING_WARNING, "free in /dev/shm");
    cover_directory("/dev/shm", 0, "size=1g");
    check_storage("/dev/shm", "disk-space", FINDING_NOTE, "free in /dev/shm");
    cover_directory("/dev/shm", 0, "size=2g");
    check_storage("/dev/shm", "disk-space", FINDING_OK, "free in /dev/shm");
}

static void test_speed_of_a_full_disk(void **state)
{
    CLEANUP(findings_done) struct findings findings = FINDINGS_INIT;
    struct machine_speed speed = {0};

    (void)state;
    cover_directory("/dev/shm", 0, "size=1m");
    examine_speed("/dev/shm", &findings, &speed);
    expect_finding(&findings, "disk-speed", FINDING_WARNING, strerror(ENOSPC));
    assert_false(speed.write > 0 || speed.read > 0);
    write_text("/dev/shm/file", "the space is free again");
}

static int change_and_fail(void *context)
{
    *(bool *)context = true;
    return -EPERM;
}

static int kill_self(void *context)
{
    (void)context;
    return raise(SIGKILL);
}

static void test_trial_has_no_effect_on_the_caller(void **state)
{
    bool changed = false;

    (void)state;
    assert_int_equal(trial_run(change_and_fail, &changed), -EPERM);
    assert_false(changed);
    assert_int_equal(trial_run(kill_self, NULL), -ENOSYS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_available_memory),
        cmocka_unit_test(test_size_of_shared_memory),
        cmocka_unit_test(test_huge_pages),
        cmocka_unit_test(test_missing_store_is_not_created),
        cmocka_unit_test(test_read_only_store),
        cmocka_unit_test(test_free_space_is_compared_with_memory),
        cmocka_unit_test(test_speed_of_a_full_disk),
        cmocka_unit_test(test_trial_has_no_effect_on_the_caller),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
