/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

#include <fcntl.h>
#include <sys/stat.h>

#include "base/basic/file.h"
#include "base/basic/text.h"
#include "programs/snapshotctl/auto/changed-files.h"
#include "programs/snapshotctl/auto/history.h"

enum { NOW = 1800000000, DAY = 24 * 3600 };

static struct error failure_of(const char *code)
{
    static char message[] = "It has failed";

    return (struct error){.code = code, .message = message};
}

static bool may_save(const struct history *history, int64_t now)
{
    return history_check_save(history, &(struct history_siblings){0}, now, NULL) == 0;
}

static void failed_saves_wait_longer_each_time(void **state)
{
    static const int pauses[] = {0, 60, 240, 960, 3840, 15360, 21600, 21600};
    const struct error failure = failure_of("criu-failed");
    struct history history = {0};

    (void)state;
    for (size_t i = 0; i < sizeof pauses / sizeof *pauses; i++) {
        history_note_failed_save(&history, &failure, NOW);
        assert_true(may_save(&history, NOW + pauses[i]));
        assert_true(pauses[i] == 0 || !may_save(&history, NOW + pauses[i] - 1));
    }
    assert_true(may_save(&history, NOW - DAY)); /* the clock was set back */
    history_note_restore(&history, 1);
    history_note_failed_save(&history, &failure, NOW);
    assert_true(may_save(&history, NOW));
}

static void a_lost_source_waits_at_once(void **state)
{
    const struct error failure = failure_of("source-asleep");
    struct history history = {0};

    (void)state;
    history_note_failed_save(&history, &failure, NOW);
    assert_false(may_save(&history, NOW + 959));
    assert_true(may_save(&history, NOW + 960));
}

static void versions_that_are_never_restored_wait_from_their_save(void **state)
{
    const struct error failure = failure_of("snapshot-damaged");
    struct history history = {0};

    (void)state;
    for (unsigned version = 1; version <= 3; version++) {
        const int64_t saved = NOW + (int64_t)version * DAY;

        history_note_save(&history, version, 20, saved);
        /* A version counts once, however many starts find it outdated. */
        assert_true(history_note_failed_restore(&history, version, &failure, saved + 1));
        assert_true(history_note_failed_restore(&history, version, &failure, saved + 2));
        assert_int_equal(history.failures, version);
        assert_int_equal(may_save(&history, saved + 2), version == 1);
        assert_true(may_save(&history, saved + DAY));
    }
}

static void edits_cause_only_short_pauses(void **state)
{
    static const int pauses[] = {0, 0, 60, 240, 960, 960};
    const struct error failure = failure_of("file-changed");
    struct history history = {0};

    (void)state;
    for (unsigned version = 1; version <= sizeof pauses / sizeof *pauses; version++) {
        const int pause = pauses[version - 1];

        history_note_save(&history, version, 20, NOW - DAY);
        /* Starts during the pause don't extend it. */
        assert_true(history_note_failed_restore(&history, version, &failure, NOW));
        assert_true(history_note_failed_restore(&history, version, &failure, NOW + 1));
        assert_true(may_save(&history, NOW + pause));
        assert_true(pause == 0 || !may_save(&history, NOW + pause - 1));
    }
    assert_int_equal(history.failures, 0);
    history_note_restore(&history, 7);
    /* Nor do the versions of other machines count. */
    for (unsigned version = 7; version < 12; version++) {
        assert_true(history_note_failed_restore(&history, version, &failure, NOW));
        assert_true(may_save(&history, NOW));
    }
}

/* Returns whether a start that finds its snapshot outdated by these files is saved. */
static bool start_with_files(struct history *history, int64_t files)
{
    const struct error failure = failure_of("file-changed");

    assert_true(history_note_failed_restore(history, history->version, &failure, NOW));
    history_note_files(history, files);
    if (!may_save(history, NOW))
        return false;
    history_note_save(history, history->version + 1, 20, NOW);
    return true;
}

static void after_three_edits_files_have_to_repeat(void **state)
{
    static const struct {
        int64_t files;
        bool is_saved;
    } starts[] = {{1, true},
                  {2, true},
                  {3, false},
                  {4, false},
                  {5, false},
                  {5, true},
                  /* The next edit needs a repetition, too. */
                  {6, false},
                  {6, true},
                  /* The files that were saved outdate their own snapshot. */
                  {6, false},
                  {6, false},
                  /* They are not known. */
                  {0, false},
                  {0, false}};
    struct history history = {0};

    (void)state;
    history_note_save(&history, 1, 20, NOW);
    for (size_t i = 0; i < sizeof starts / sizeof *starts; i++)
        assert_int_equal(start_with_files(&history, starts[i].files), starts[i].is_saved);
}

static void files_that_repeat_end_no_pause_after_a_failure(void **state)
{
    const struct error failure = failure_of("source-asleep");
    struct history history = {.version = 3, .outdated = true, .unused = AUTO_UNUSED_VERSIONS};

    (void)state;
    history_note_failed_save(&history, &failure, NOW);
    assert_false(start_with_files(&history, 1));
    assert_false(start_with_files(&history, 1));
}

static void files_repeat_by_their_contents(void **state)
{
    char folder[] = "/tmp/stasis-history-XXXXXX";
    CLEANUP(free_ptr) char *path = text_format("%s/my app.py", mkdtemp(folder));
    CLEANUP(free_ptr)
    char *message = text_format("2 files differ: /nonexistent is gone; %s has changed", path);
    const int64_t missing = changed_files_digest(message);
    int64_t first;

    (void)state;
    assert_int_equal(file_write_atomic(AT_FDCWD, path, "one", 3), 0);
    first = changed_files_digest(message);
    assert_true(first > 0 && first != missing);
    assert_int_equal(file_write_atomic(AT_FDCWD, path, "two", 3), 0);
    assert_int_not_equal(changed_files_digest(message), first);
    assert_int_equal(file_write_atomic(AT_FDCWD, path, "one", 3), 0);
    assert_int_equal(utimensat(AT_FDCWD, path, (struct timespec[2]){0}, 0), 0);
    assert_int_equal(changed_files_digest(message), first);
    /* One that is too large to be read has only its time. */
    assert_int_equal(truncate(path, 1 << 30), 0);
    first = changed_files_digest(message);
    assert_int_equal(changed_files_digest(message), first);
    assert_int_equal(utimensat(AT_FDCWD, path, (struct timespec[2]){0}, 0), 0);
    assert_int_not_equal(changed_files_digest(message), first);
    assert_int_equal(directory_remove_all(AT_FDCWD, folder), 0);
}

/* Returns whether that has retired the version. */
static bool end_copy(struct history *history, uint64_t version, int seconds, int status,
                     bool stopped)
{
    history_note_restore(history, version);
    history_note_end(history, &(struct history_run){.version = version, .begun = NOW - seconds},
                     &(struct history_end){.date = NOW, .status = status, .stopped = stopped});
    return history_has_retired(history, version);
}

static void early_ends_outlive_their_version(void **state)
{
    struct history history = {0};

    (void)state;
    for (unsigned i = 1; i <= AUTO_FAULTS; i++)
        assert_int_equal(end_copy(&history, 1, 5, 1, false), i == AUTO_FAULTS);
    assert_false(may_save(&history, NOW + 959));
    assert_true(may_save(&history, NOW + 960));
    history_note_save(&history, 2, 20, NOW);
    assert_false(end_copy(&history, 2, 5, 0, true));
    assert_true(end_copy(&history, 2, 5, 1, false));
    assert_false(may_save(&history, NOW + 3839));
    history_note_save(&history, 3, 20, NOW);
    assert_false(end_copy(&history, 3, AUTO_EARLY_SECONDS, 1, false));
    assert_false(end_copy(&history, 3, 5, 1, false));
    assert_int_equal(history.ends, 1);
    assert_false(end_copy(&history, 3, 5, 1, true));
    assert_int_equal(history.ends, 0);
}

static void a_program_may_finish_as_it_does_after_a_cold_start(void **state)
{
    (void)state;
    for (int stopped = 0; stopped <= 1; stopped++) {
        struct history history = {0};

        history_note_end(&history, &(struct history_run){0},
                         &(struct history_end){.stopped = stopped});
        for (unsigned i = 1; i <= AUTO_FAULTS; i++)
            assert_int_equal(end_copy(&history, 1, 5, 0, false), stopped && i == AUTO_FAULTS);
    }
}

/* It takes 20 s to get ready. */
static void finish_cold_start(struct history *history, int work_seconds)
{
    history_note_end(history, &(struct history_run){.begun = NOW - 20 - work_seconds},
                     &(struct history_end){.date = NOW});
}

static void copies_that_end_at_once_count_with_any_status(void **state)
{
    static const struct {
        int cold, copy;
        bool counts;
    } rows[] = {{8, 0, true},  {8, 2, true},  {600, 10, true},  {8, 7, false},
                {4, 0, false}, {0, 0, false}, {600, 11, false}, {-5, 0, false}};

    (void)state;
    for (size_t k = 0; k < sizeof rows / sizeof *rows; k++) {
        struct history history = {0};

        history_note_save(&history, 1, 20, NOW);
        finish_cold_start(&history, rows[k].cold);
        for (unsigned i = 1; i <= AUTO_FAULTS; i++)
            assert_int_equal(end_copy(&history, 1, rows[k].copy, 0, false),
                             rows[k].counts && i == AUTO_FAULTS);
    }
}

static void a_cold_start_that_ends_at_once_excuses_the_copies(void **state)
{
    (void)state;
    for (int status = 0; status <= 1; status++) {
        struct history history = {0};

        history_note_save(&history, 1, 20, NOW);
        finish_cold_start(&history, 60);
        for (unsigned i = 0; i < AUTO_FAULTS; i++)
            (void)end_copy(&history, 1, 1, status, false);
        finish_cold_start(&history, 60);
        assert_true(history_has_retired(&history, 1));
        finish_cold_start(&history, 1);
        assert_int_equal(history_has_retired(&history, 1), status != 0);
        assert_int_equal(may_save(&history, NOW), status == 0);
    }
}

static void troubles_of_the_machine_replace_no_version(void **state)
{
    static const char *const codes[] = {"store-unreachable", "cuda-gpu-full", "disk-full",
                                        "criu-missing",      "interrupted",   "image-unreadable"};
    struct history history = {0};

    (void)state;
    history_note_save(&history, 1, 20, NOW);
    for (size_t i = 0; i < sizeof codes / sizeof *codes; i++) {
        const struct error failure = failure_of(codes[i]);

        assert_false(history_note_failed_restore(&history, 1, &failure, NOW));
    }
    assert_int_equal(history.faults, 0);
}

static void a_new_version_has_no_faults(void **state)
{
    const struct error failure = failure_of("canary-differs");
    struct history history = {0};

    (void)state;
    for (unsigned i = 1; i <= AUTO_FAULTS; i++)
        assert_int_equal(history_note_failed_restore(&history, 1, &failure, NOW), i == AUTO_FAULTS);
    assert_true(may_save(&history, NOW));
    assert_false(history_note_failed_restore(&history, 2, &failure, NOW));
    assert_int_equal(history.faults, 1);
}

static void ids_of_the_label_and_of_users_are_not_ours(void **state)
{
    (void)state;
    assert_true(is_id_of_command("auto-llama-server-0b388240af47eb2c-a9675981"));
    assert_false(is_id_of_command("auto-0b388240af47-a9675981"));
    assert_false(is_id_of_command("auto-llama"));
    assert_false(is_id_of_command("auto-vllm-0b388240af47eb2c-a9675981-kept"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(failed_saves_wait_longer_each_time),
        cmocka_unit_test(a_lost_source_waits_at_once),
        cmocka_unit_test(versions_that_are_never_restored_wait_from_their_save),
        cmocka_unit_test(edits_cause_only_short_pauses),
        cmocka_unit_test(after_three_edits_files_have_to_repeat),
        cmocka_unit_test(files_that_repeat_end_no_pause_after_a_failure),
        cmocka_unit_test(files_repeat_by_their_contents),
        cmocka_unit_test(early_ends_outlive_their_version),
        cmocka_unit_test(a_program_may_finish_as_it_does_after_a_cold_start),
        cmocka_unit_test(copies_that_end_at_once_count_with_any_status),
        cmocka_unit_test(a_cold_start_that_ends_at_once_excuses_the_copies),
        cmocka_unit_test(troubles_of_the_machine_replace_no_version),
        cmocka_unit_test(a_new_version_has_no_faults),
        cmocka_unit_test(ids_of_the_label_and_of_users_are_not_ours),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
