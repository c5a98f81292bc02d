/* SPDX-License-Identifier: Apache-2.0 */
#include "unit.h"

#include <string.h>

#include "base/basic/catalogue.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "programs/snapshotctl/auto/outcome.h"
#include "programs/snapshotctl/command.h"

#define BEGINNING "snapshotctl: started cold after 2.00 s. "
#define FIFTY "word word word word word word word word word word "
#define LONG_PATH "/srv/0123456789012345678901234567890123456789012345678901234567890123456789"

enum { HINT_MAXIMUM = 70 };

/* `second`: the code of the save, or NULL. */
static char *format_line(const char *first, const char *second, const char *message, bool verbose)
{
    const struct auto_problem earlier = auto_problem_of("disk-full", "It was full. Try --compress");
    CLEANUP(auto_outcome_done) struct auto_outcome outcome = {.seconds = 2, .earlier = &earlier};

    (void)error_set(&outcome.not_restored, first, 0, "%s", message);
    if (second)
        (void)error_set(&outcome.not_saved, second, 0, "%s", message);
    return auto_outcome_format(&outcome, "/state", verbose);
}

static void expect_line(char *line, const char *expected)
{
    assert_string_equal(line, expected);
    free(line);
}

static void a_reason_is_its_first_sentence(void **state)
{
    static const char *const messages[][2] = {
        {"It failed. Try --other", "It failed"},
        {"It failed\nand more", "It failed"},
        {"It  failed [interrupted]", "It  failed"},
        {"", ""},
        {" a.b", " a.b"},
        {FIFTY FIFTY FIFTY, FIFTY FIFTY "word word word word ..."},
        {FIFTY FIFTY "failed: Can't connect: Refused", "Can't connect: Refused"},
        {"Got {" FIFTY FIFTY "a-longer-member: Refused}", "Got {" FIFTY FIFTY "..."},
        {LONG_PATH " and '" LONG_PATH "' differ", LONG_PATH " and '" LONG_PATH "' differ"},
    };

    (void)state;
    for (size_t i = 0; i < sizeof messages / sizeof *messages; i++) {
        CLEANUP(free_ptr)
        char *expected = text_format(BEGINNING "Not restored: %s [interrupted]", messages[i][1]);

        expect_line(format_line("interrupted", NULL, messages[i][0], false), expected);
    }
}

static void only_the_reason_of_the_save_has_its_text(void **state)
{
    (void)state;
    expect_line(format_line("snapshot-missing", "criu-missing", "A. B", false),
                BEGINNING "Not saved: A [criu-missing]. Run `snapshotctl setup`");
    expect_line(format_line("file-changed", "system", "A. B", false), BEGINNING
                "Not restored [file-changed]. Not saved: A [system]. See `snapshotctl explain "
                "system`");
    expect_line(format_line("file-changed", "interrupted", "A. B", true),
                BEGINNING "Not restored: A. B [file-changed]. Not saved: A. B [interrupted]");
}

static void a_pause_names_its_cause(void **state)
{
    (void)state;
    expect_line(format_line("snapshot-missing", "auto-backoff", "Later", false),
                BEGINNING "Not saved: It was full [disk-full]. Later, unless you remove "
                          "/state/.auto [auto-backoff]");
}

/* Without the history, the flag would restore that snapshot again. */
static void a_snapshot_whose_copies_ended_has_to_go(void **state)
{
    const struct auto_problem earlier = auto_problem_of("auto-copies-ended", "They ended");
    CLEANUP(auto_outcome_done) struct auto_outcome outcome = {.seconds = 2, .earlier = &earlier};

    (void)state;
    (void)error_set(&outcome.not_restored, "auto-copies-ended", 0, "They ended");
    (void)error_set(&outcome.not_saved, "auto-backoff", 0, "Later");
    expect_line(auto_outcome_format(&outcome, "/state", false),
                BEGINNING "Not saved: They ended [auto-copies-ended]. Later, unless you remove the "
                          "snapshot and /state/.auto [auto-backoff]");
}

static void only_notes_that_ask_for_something_are_named(void **state)
{
    CLEANUP(auto_outcome_done)
    struct auto_outcome outcome = {.id = "auto-a",
                                   .version = 1,
                                   .seconds = 2,
                                   .notes =
                                       json_pack("[ss]", "A [tcp-outside]", "B [canary-weak]")};

    (void)state;
    expect_line(auto_outcome_format(&outcome, "/state", false),
                "snapshotctl: restored auto-a@1 in 2.00 s. Notes (--verbose): canary-weak");
    expect_line(auto_outcome_format(&outcome, "/state", true),
                "snapshotctl: restored auto-a@1 in 2.00 s\nnote: A [tcp-outside]\n"
                "note: B [canary-weak]");
}

static void a_restore_names_its_age_and_the_services_of_its_start(void **state)
{
    CLEANUP(auto_outcome_done)
    struct auto_outcome outcome = {.id = "auto-a",
                                   .version = 1,
                                   .seconds = 2,
                                   .cold_seconds = 20,
                                   .age = text_copy("saved 3 h ago"),
                                   .services = text_copy("Not asked: a:1")};

    (void)state;
    expect_line(
        auto_outcome_format(&outcome, "/state", false),
        "snapshotctl: restored auto-a@1 in 2.00 s, saved 3 h ago. Its cold start took 20 s. "
        "Not asked: a:1");
}

static void a_save_of_a_busy_program_has_the_whole_note(void **state)
{
    CLEANUP(auto_outcome_done)
    struct auto_outcome outcome = {
        .id = "auto-a", .version = 1, .notes = json_pack("[s]", "Busy [source-not-ready]")};
    CLEANUP(free_ptr) char *line = NULL;

    (void)state;
    (void)error_set(&outcome.not_restored, "snapshot-missing", 0, "None");
    line = auto_outcome_format(&outcome, "/state", false);
    assert_true(text_ends_with(line, "None [snapshot-missing]. Busy [source-not-ready]"));
}

static void hints_are_short_and_name_only_options_of_run(void **state)
{
    size_t count;
    const struct catalogue_entry *entries = catalogue_entries(&count);

    (void)state;
    for (size_t i = 0; i < count; i++) {
        const char *rest = entries[i].hint ? entries[i].hint : "";

        assert_true(strlen(rest) <= HINT_MAXIMUM && !text_ends_with(rest, "."));
        while ((rest = strstr(rest, "--"))) {
            const size_t length = strspn(rest += 2, "abcdefghijklmnopqrstuvwxyz-");

            if (!option_find(run_definition.options, rest, length) &&
                !option_find(global_options, rest, length))
                fail_msg("`run` lacks an option in the hint of %s", entries[i].code);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_reason_is_its_first_sentence),
        cmocka_unit_test(only_the_reason_of_the_save_has_its_text),
        cmocka_unit_test(a_pause_names_its_cause),
        cmocka_unit_test(a_snapshot_whose_copies_ended_has_to_go),
        cmocka_unit_test(only_notes_that_ask_for_something_are_named),
        cmocka_unit_test(a_restore_names_its_age_and_the_services_of_its_start),
        cmocka_unit_test(a_save_of_a_busy_program_has_the_whole_note),
        cmocka_unit_test(hints_are_short_and_name_only_options_of_run),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
