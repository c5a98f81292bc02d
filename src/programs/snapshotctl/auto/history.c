/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/history.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/param.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/name-list.h"
#include "base/basic/text.h"

enum {
    HISTORY_MAXIMUM = 4 << 20,
    DIFFERENCES_SHOWN = 3,
    /* for a history without any attempt: one is left by each start of a command that varies */
    KEEP_EMPTY_SECONDS = 24 * 3600,
};

static int open_histories(const char *state)
{
    CLEANUP(free_ptr) char *path = text_format("%s/.auto", state);
    int r = directory_create_all(path, 0700);

    if (r == 0 && (r = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC)) < 0)
        return -errno;
    return r;
}

/* Returns a new reference, or NULL. */
static json_t *load_history(int directory, const char *name)
{
    CLEANUP(free_ptr) char *text = NULL;

    return file_read_regular(directory, name, HISTORY_MAXIMUM, &text, NULL) < 0
               ? NULL
               : json_loads(text, 0, NULL);
}

static int64_t history_number(const json_t *json, const char *name, int64_t maximum)
{
    const json_int_t number = json_integer_value(json_object_get(json, name));

    return number < 0 || number > maximum ? 0 : number;
}

static struct history_run run_of_json(const json_t *json)
{
    struct history_run run = {.supervisor_start =
                                  (uint64_t)history_number(json, "supervisor_start", INT64_MAX),
                              .version = (uint64_t)history_number(json, "version", INT64_MAX),
                              .begun = history_number(json, "begun", UINT32_MAX)};

    auto_copy_text(run.name, sizeof run.name, json_member_text(json, "name"));
    return run;
}

/* Returns NULL for none. */
static json_t *run_to_json(const struct history_run *run)
{
    return *run->name ? json_build("{ss sI sI sI}", "name", run->name, "supervisor_start",
                                   (json_int_t)run->supervisor_start, "version",
                                   (json_int_t)run->version, "begun", (json_int_t)run->begun)
                      : NULL;
}

static struct history history_of_json(const json_t *json)
{
    return (struct history){
        .known = json_is_object(json),
        .version = (uint64_t)history_number(json, "version", INT64_MAX),
        .saved = history_number(json, "saved", UINT32_MAX),
        .restored = json_is_true(json_object_get(json, "restored")),
        .outdated = json_is_true(json_object_get(json, "outdated")),
        .faults = (unsigned)history_number(json, "faults", AUTO_FAULTS),
        .failures = (unsigned)history_number(json, "failures", INT32_MAX),
        .unused = (unsigned)history_number(json, "unused", INT16_MAX),
        .files = history_number(json, "files", INT64_MAX),
        .tried_files = history_number(json, "tried_files", INT64_MAX),
        .retry = history_number(json, "retry", UINT32_MAX),
        .ends = (unsigned)history_number(json, "ends", INT16_MAX),
        .finishes = json_is_true(json_object_get(json, "finishes")),
        .work_seconds = (unsigned)history_number(json, "work_seconds", INT32_MAX),
        .copy_finished = json_is_true(json_object_get(json, "copy_finished")),
        .copy_seconds = (unsigned)history_number(json, "copy_seconds", INT32_MAX),
        .detached = run_of_json(json_object_get(json, "detached")),
        .cold_seconds = (unsigned)history_number(json, "cold_seconds", INT32_MAX),
        .processors = (unsigned)history_number(json, "processors", INT32_MAX),
        .reason =
            auto_problem_of(json_member_text(json, "code"), json_member_text(json, "message")),
        .why_cold = auto_problem_of(json_member_text(json, "cold_code"),
                                    json_member_text(json, "cold_message"))};
}

struct history history_read(const char *state, const char *id)
{
    CLEANUP(close_fd) int directory = open_histories(state);
    CLEANUP(free_ptr) char *name = text_format("%s.json", id);
    json_auto_t *json = directory < 0 ? NULL : load_history(directory, name);

    return history_of_json(json);
}

void history_write(const char *state, const struct auto_identity *identity,
                   const struct history *history)
{
    CLEANUP(close_fd) int directory = open_histories(state);
    CLEANUP(free_ptr) char *name = text_format("%s.json", identity->id);
    json_auto_t *json = json_build(
        "{sI sI sb sb si si sI si ss ss ss ss si sb si sb si si sI sI si so* sO}", "version",
        (json_int_t)history->version, "saved", (json_int_t)history->saved, "restored",
        (int)history->restored, "outdated", (int)history->outdated, "faults", (int)history->faults,
        "failures", (int)history->failures, "retry", (json_int_t)history->retry, "cold_seconds",
        (int)history->cold_seconds, "code", history->reason.code, "message",
        history->reason.message, "cold_code", history->why_cold.code, "cold_message",
        history->why_cold.message, "ends", (int)history->ends, "finishes", (int)history->finishes,
        "work_seconds", (int)history->work_seconds, "copy_finished", (int)history->copy_finished,
        "copy_seconds", (int)history->copy_seconds, "unused", (int)history->unused, "files",
        (json_int_t)history->files, "tried_files", (json_int_t)history->tried_files, "processors",
        (int)identity->processors, "detached", run_to_json(&history->detached), "parts",
        identity->parts);
    CLEANUP(free_ptr) char *text = json_dumps(json, JSON_INDENT(2));

    if (directory >= 0 && text)
        (void)file_write_ordered(directory, name, text, strlen(text));
}

static char *describe_differences(const json_t *names)
{
    const size_t count = json_array_size(names);
    char *text = text_copy("");

    for (size_t i = 0; i < count && i <= DIFFERENCES_SHOWN; i++) {
        CLEANUP(free_ptr) char *before = text;
        const char *joint = i == 0 ? "" : i + 1 == count ? " and " : ", ";

        text =
            i == DIFFERENCES_SHOWN && i + 1 < count
                ? text_format("%s and %zu more", before, count - i)
                : text_format("%s%s%s", before, joint, json_string_value(json_array_get(names, i)));
    }
    return text;
}

static bool remove_if_old(int directory, const char *name, const struct history *history)
{
    const bool is_empty = history->known && history->version == 0 && history->failures == 0;
    struct stat st;

    return fstatat(directory, name, &st, AT_SYMLINK_NOFOLLOW) == 0 &&
           time(NULL) - st.st_mtime > (is_empty ? KEEP_EMPTY_SECONDS : AUTO_KEEP_IDLE_SECONDS) &&
           unlinkat(directory, name, 0) == 0;
}

static bool has_any_part(const json_t *parts, const json_t *names)
{
    for (size_t i = 0; i < json_array_size(names); i++) {
        if (json_object_get(parts, json_string_value(json_array_get(names, i))))
            return true;
    }
    return false;
}

struct history_siblings history_read_siblings(const char *state,
                                              const struct auto_identity *identity)
{
    CLEANUP(close_fd) int directory = open_histories(state);
    CLEANUP(name_list_done) struct name_list files = NAME_LIST_INIT;
    struct history_siblings siblings = {0};
    size_t fewest = SIZE_MAX;

    if (directory < 0 || name_list_read(directory, &files) < 0)
        return siblings;
    for (size_t i = 0; i < files.count; i++) {
        const char *file = files.names[i];
        json_auto_t *json = text_ends_with(file, ".json") ? load_history(directory, file) : NULL;
        json_t *parts = json_object_get(json, "parts");
        const struct history other = history_of_json(json);
        json_auto_t *names = NULL;

        if (text_starts_with(file, identity->id) || remove_if_old(directory, file, &other) ||
            other.version == 0 || !parts_share_program(parts, identity->parts))
            continue;
        names = parts_compare(identity->parts, parts);
        /* A start without the variable that kept changing is worth a save. */
        siblings.lone += !other.restored && parts_share_command(parts, identity->parts) &&
                         has_any_part(identity->parts, names);
        if (json_array_size(names) == 0 || json_array_size(names) >= fewest)
            continue;
        fewest = json_array_size(names);
        free(siblings.differences);
        siblings.differences = describe_differences(names);
    }
    return siblings;
}

int history_open_lock(const char *state, const char *id)
{
    CLEANUP(close_fd) int directory = open_histories(state);
    CLEANUP(free_ptr) char *name = text_format("%s.lock", id);

    return directory < 0 ? directory : file_open_beneath(directory, name, O_RDONLY | O_CREAT, 0600);
}

static void history_set_version(struct history *history, uint64_t version)
{
    history->version = version;
    history->saved = 0;
    history->restored = history->outdated = false;
    history->faults = 0;
}

/* `code`: of a save, or NULL. */
static void history_back_off(struct history *history, const struct error *failure, const char *code,
                             int64_t from)
{
    history->failures = auto_count_failure(history->failures, code);
    history->retry = from + auto_backoff_seconds(history->failures);
    history->reason = auto_problem_of(failure->code, failure->message);
}

/* The pause counts from now, so it also spares a program that is seldom started some saves. */
static void note_unused_version(struct history *history, const struct error *failure, int64_t now)
{
    const unsigned seconds = auto_unused_seconds(++history->unused);

    if (seconds == 0 || history->retry > now + seconds)
        return;
    history->retry = now + seconds;
    history->reason = auto_problem_of(failure->code, failure->message);
}

void history_note_restore(struct history *history, uint64_t version)
{
    *history = (struct history){.version = version,
                                .restored = true,
                                .ends = history->ends,
                                .finishes = history->finishes,
                                .work_seconds = history->work_seconds,
                                .cold_seconds = history->cold_seconds,
                                .why_cold = history->why_cold};
}

void history_note_save(struct history *history, uint64_t version, unsigned cold_seconds,
                       int64_t now)
{
    history_set_version(history, version);
    history->saved = now;
    history->cold_seconds = cold_seconds;
    history->retry = 0;
}

void history_note_failed_save(struct history *history, const struct error *failure, int64_t now)
{
    history_back_off(history, failure, failure->code, now);
}

/* A job may have less to do than before. If a cold start ends like the copies, they were right. */
static void note_cold_end(struct history *history, int64_t seconds, const struct history_end *end)
{
    history->finishes = !end->stopped && end->status == 0;
    history->work_seconds = (unsigned)MAX(seconds - history->cold_seconds, 0);
    if (!history->finishes || !history_has_retired(history, history->version) ||
        !history->copy_finished ||
        auto_has_ended_at_once(history->copy_seconds, history->work_seconds))
        return;
    history->faults = history->failures = history->ends = 0;
    history->retry = 0;
    history->reason = (struct auto_problem){0};
}

/* The status 0 is a failure for a server, but not for a program that has finished its work. */
void history_note_end(struct history *history, const struct history_run *run,
                      const struct history_end *end)
{
    const int64_t seconds = MAX(end->date - run->begun, 0);
    const bool failed = !end->stopped && (end->status != 0 || !history->finishes ||
                                          auto_has_ended_at_once(seconds, history->work_seconds));
    CLEANUP(free_ptr) char *message = NULL;

    if (run->version == 0)
        note_cold_end(history, seconds, end);
    if (run->version == 0 || run->version != history->version || history->faults == AUTO_FAULTS)
        return;
    history->ends = auto_count_early_end(history->ends, failed, seconds);
    if (!failed || history->ends < AUTO_FAULTS)
        return;
    message =
        text_format("%u restored programs in a row have ended, the last after %d s with status %d",
                    history->ends, (int)seconds, end->status);
    history->copy_finished = end->status == 0;
    history->copy_seconds = (unsigned)seconds;
    history->faults = AUTO_FAULTS;
    history->failures = auto_failures_of_ends(history->ends);
    history->retry = end->date + auto_backoff_seconds(history->failures);
    history->reason = auto_problem_of("auto-copies-ended", message);
}

bool history_has_retired(const struct history *history, uint64_t version)
{
    return version == history->version && history->faults == AUTO_FAULTS &&
           text_equal(history->reason.code, "auto-copies-ended");
}

bool history_note_failed_restore(struct history *history, uint64_t version,
                                 const struct error *failure, int64_t now)
{
    if (version > 0 && version != history->version)
        history_set_version(history, version);
    if (is_outdated_snapshot(failure->code) || error_is(failure, "own-privileges")) {
        const bool is_unused = history->version > 0 && !history->restored && !history->outdated;

        /* The pause counts from the save, so it delays nothing if that was long ago. */
        if (is_unused && !is_edited_workload(failure->code))
            history_back_off(history, failure, NULL, history->saved ? history->saved : now);
        else if (is_unused && history->saved)
            note_unused_version(history, failure, now);
        history->outdated = true;
        return true;
    }
    /* A restore that has crashed may do so again. No other node takes its place here. */
    if (version == 0 ||
        !(is_fault_of_snapshot(failure->code) || error_is(failure, "operation-lost")))
        return false;
    if (history->faults < AUTO_FAULTS && ++history->faults == AUTO_FAULTS)
        history_back_off(history, failure, NULL, now);
    return history->faults == AUTO_FAULTS;
}

static bool waits_for_same_files(const struct history *history)
{
    return history->unused >= AUTO_UNUSED_VERSIONS && is_edited_workload(history->reason.code);
}

/* If the same files outdate the version that was saved with them, another save would not help. */
void history_note_files(struct history *history, int64_t files)
{
    if (files != 0 && files == history->files && files != history->tried_files &&
        waits_for_same_files(history)) {
        history->tried_files = files;
        history->retry = 0;
    }
    history->files = files;
}

int history_check_save(const struct history *history, const struct history_siblings *siblings,
                       int64_t now, struct error *error)
{
    CLEANUP(free_ptr) char *date = clock_format_date((time_t)history->retry);
    const unsigned longest =
        MAX(auto_backoff_seconds(history->failures), auto_unused_seconds(history->unused));
    /* A date too far ahead is from a clock that was wrong. */
    const bool waits = now < history->retry && history->retry - now <= longest;

    if (waits && waits_for_same_files(history))
        return error_set(error, "auto-backoff", 0,
                         "The last %u snapshots were never restored. No save until the files "
                         "repeat or %s",
                         history->unused, date);
    if (waits)
        return error_set(error, "auto-backoff", 0, "No save until %s", date);
    if (!history->known && siblings->lone >= AUTO_LONE_TEMPLATES)
        return error_set(error, "auto-templates-differ", 0, "Each start differs%s%s",
                         siblings->differences ? " in " : "",
                         siblings->differences ? siblings->differences : "");
    return 0;
}
