/* SPDX-License-Identifier: Apache-2.0 */
/* The decisions about pods with the label. */
#include "bench.h"

static void expect_cold(struct bench *bench, struct auto_pod *pod, const char *code)
{
    assert_int_equal(ask(bench, pod), AUTO_START_COLD);
    assert_string_equal(pod->answer.reason.code, code);
}

#define expect_phase(bench, phase) \
    assert_int_equal(auto_status_phase(&(bench)->status), AUTO_PHASE_##phase)

/* `reason` "": the condition is true. */
static void expect_ready(const struct bench *bench, const char *reason, int64_t since_usec)
{
    json_auto_t *object = json_pack("{so}", "status", auto_status_format(&bench->status));
    const json_t *ready = kube_condition(object, "Ready");

    assert_string_equal(kube_text(ready, "status"), *reason ? "False" : "True");
    assert_string_equal(kube_text(ready, "reason"), *reason ? reason : "Ready");
    assert_int_equal(object_time(kube_text(ready, "lastTransitionTime")), since_usec);
    assert_true(*reason || !*bench->status.reason.code);
}

static void test_one_pod_saves(void **state)
{
    struct bench *bench = *state;
    struct auto_pod *early = add_pod(bench, "a"), *source, *late;

    early->report.state = AUTO_SCHEDULED;
    assert_int_equal(ask(bench, early), NO_ANSWER);
    expect_phase(bench, PENDING);
    source = add_pod(bench, "a");
    assert_int_equal(answer(bench, source), NO_ANSWER); /* the status does not name it yet */
    expect_cold(bench, add_pod(bench, "b"), "auto-other-source");
    assert_int_equal(answer(bench, source), AUTO_SAVE);
    assert_int_equal(answer(bench, source), NO_ANSWER);
    source->report.state = AUTO_SAVING;
    late = add_pod(bench, "b");
    assert_int_equal(ask(bench, late), AUTO_WAIT);
    assert_int_equal(ask(bench, late), NO_ANSWER);
    bench->facts.now_usec += 5 * MINUTE;
    expect_cold(bench, add_pod(bench, "b"), "auto-other-source");
    finish(bench, source, AUTO_SAVED, 7, "");
    assert_int_equal(answer(bench, late), AUTO_RESTORE);
    assert_int_equal(answer(bench, early), AUTO_RESTORE);
    assert_int_equal(early->answer.version, 7);
}

static void test_saves_back_off(void **state)
{
    static const int minutes[] = {0, 1, 4, 16, 64, 256, 360, 360};
    struct bench *bench = *state;

    for (size_t i = 0; i < sizeof minutes / sizeof minutes[0]; i++) {
        struct auto_pod *pod = add_pod(bench, "a");

        assert_int_equal(ask(bench, pod), AUTO_SAVE);
        finish(bench, pod, AUTO_NOT_SAVED, 0, "criu-failed");
        expect_phase(bench, FAILED);
        if (minutes[i] == 0)
            continue;
        assert_int_equal(bench->due, bench->facts.now_usec + minutes[i] * MINUTE);
        bench->facts.now_usec = bench->due - SECOND;
        expect_cold(bench, pod = add_pod(bench, "a"), "auto-backoff");
        finish(bench, pod, AUTO_COLD, 0, "auto-backoff");
        assert_string_equal(bench->status.reason.code, "criu-failed");
        bench->facts.now_usec += SECOND;
    }
    save(bench, add_pod(bench, "a"), 1);
    restore(bench, "a", "");
    assert_int_equal(bench->status.failures, 0);
}

static void test_source_loses_its_role(void **state)
{
    static const struct {
        enum auto_state state;
        bool deleted, ended, ready, restarted;
        int seconds; /* for which it keeps the role */
        unsigned failures;
    } rows[] = {{AUTO_WAITING, .seconds = 120, .failures = 1},
                {AUTO_STARTING, .seconds = 3600, .failures = 1},
                {AUTO_STARTING, .ready = true, .seconds = 120, .failures = 1},
                {AUTO_SAVING, .ready = true, .seconds = 3600, .failures = 1},
                {AUTO_STARTING, .deleted = true},
                {AUTO_SAVING, .deleted = true, .seconds = 30},
                {AUTO_NOT_SAVED, .deleted = true},
                {AUTO_STARTING, .ended = true, .failures = 1},
                {AUTO_SCHEDULED, .restarted = true, .failures = 1},
                {AUTO_COLD}};
    struct bench *bench = *state;

    for (size_t i = 0; i < sizeof rows / sizeof rows[0]; i++) {
        int64_t now = bench->facts.now_usec;
        struct auto_pod *pod = add_pod(bench, "a");

        assert_int_equal(ask(bench, pod), AUTO_SAVE);
        pod->report.state = rows[i].state;
        pod->report.serial += rows[i].restarted;
        pod->killed_usec = rows[i].deleted ? now + 30 * SECOND : 0;
        pod->ready_usec = rows[i].ready ? now : 0;
        pod->ended = rows[i].ended;
        decide(bench);
        if (rows[i].seconds) {
            assert_int_equal(bench->due, now + rows[i].seconds * SECOND);
            bench->facts.now_usec = bench->due;
            decide(bench);
        }
        assert_string_equal(bench->status.source.pod, "");
        assert_int_equal(bench->status.failures, rows[i].failures);
        bench->status = (struct auto_status){0};
        bench->facts.pod_count = 0;
    }
}

static void test_outdated_versions(void **state)
{
    struct bench *bench = *state;
    struct auto_pod *source, *waiter;

    save(bench, add_pod(bench, "a"), 1);
    restore(bench, "a", "");
    save(bench, find_outdated(bench, 1), 2);
    expect_ready(bench, "", bench->facts.now_usec);
    assert_int_equal(ask(bench, find_outdated(bench, 1)), AUTO_RESTORE);
    expect_phase(bench, READY);
    /* Neither version 2 nor 3 is ever restored. */
    save(bench, find_outdated(bench, 2), 3);
    expect_cold(bench, find_outdated(bench, 3), "auto-backoff");
    expect_phase(bench, OUTDATED);
    expect_ready(bench, "SnapshotDamaged", bench->facts.now_usec);
    assert_int_equal(ask(bench, add_pod(bench, "b")), AUTO_RESTORE);
    bench->facts.now_usec += MINUTE;
    assert_int_equal(ask(bench, source = find_outdated(bench, 3)), AUTO_SAVE);
    source->report.state = AUTO_SAVING;
    assert_int_equal(ask(bench, waiter = find_outdated(bench, 3)), AUTO_WAIT);
    assert_int_equal(ask(bench, waiter), NO_ANSWER);
    /* An earlier agent uses a number again if the store has lost its versions. */
    finish(bench, source, AUTO_SAVED, 3, "");
    assert_int_equal(ask(bench, waiter), AUTO_RESTORE);
    expect_phase(bench, READY);
}

static void test_failing_version_is_replaced(void **state)
{
    struct bench *bench = *state;

    save(bench, add_pod(bench, "a"), 1);
    for (int i = 0; i < AUTO_FAULTS; i++) {
        restore(bench, "a", "store-unreachable");
        restore(bench, "b", "operation-lost");
        restore(bench, "b", "keys-folder");
    }
    expect_phase(bench, READY);
    restore(bench, "a", "canary-differs");
    restore(bench, "b", "canary-differs");
    restore(bench, "a", "");
    restore(bench, "a", "canary-differs");
    restore(bench, "b", "criu-failed");
    expect_phase(bench, READY);
    restore(bench, "b", "wake-failed");
    expect_phase(bench, FAILED);
    assert_string_equal(bench->event, "Unusable");
    save(bench, add_pod(bench, "a"), 2);
    /* With one node, nothing shows that the node is to blame. */
    for (int i = 0; i < AUTO_FAULTS; i++)
        restore(bench, "a", "canary-differs");
    expect_cold(bench, add_pod(bench, "a"), "auto-backoff");
}

static void test_one_bad_node(void **state)
{
    struct bench *bench = *state;

    save(bench, add_pod(bench, "good"), 1);
    restore(bench, "good", "");
    for (int i = 0; i < AUTO_FAULTS; i++)
        restore(bench, "bad", "canary-differs");
    expect_phase(bench, READY);
    expect_cold(bench, add_pod(bench, "bad"), "auto-bad-node");
    assert_int_equal(ask(bench, add_pod(bench, "good")), AUTO_RESTORE);
    bench->facts.now_usec += 60 * MINUTE;
    restore(bench, "bad", "canary-differs");
    expect_cold(bench, add_pod(bench, "bad"), "auto-bad-node");
}

static void test_results_count_once(void **state)
{
    struct bench *bench = *state;
    struct auto_pod marked;

    for (int i = 0; i < PODS; i++)
        add_pod(bench, "a")->report.state = AUTO_RESTORED;
    decide(bench);
    decide(bench);
    assert_int_equal(bench->status.restores, AUTO_ENTRIES);
    for (int round = 0; round < PODS / AUTO_ENTRIES + 1; round++) {
        for (int i = 0; i < PODS; i++)
            bench->pods[i].counted += auto_decide_mark(&bench->status, &bench->pods[i]) != NULL;
        decide(bench);
    }
    assert_int_equal(bench->status.restores, PODS);
    assert_int_equal(bench->status.entry_count, 0);
    /* The cache of another operator lacks the mark. */
    marked = bench->pods[0];
    bench->newer = &marked;
    bench->pods[0].counted = 0;
    decide(bench);
    assert_int_equal(bench->status.restores, PODS);
}

static void test_owners_are_bounded(void **state)
{
    struct bench *bench = *state;
    struct auto_pod *stays = add_pod(bench, "a"), *changes = add_pod(bench, "a");

    stays->owner = changes->owner = (struct auto_owner){.kind = "ReplicaSet", .uid = "first"};
    for (int i = 0; i < 2 * AUTO_OWNERS; i++) {
        (void)snprintf(changes->owner.uid, sizeof changes->owner.uid, "u%d", i);
        decide(bench);
    }
    assert_int_equal(bench->status.owner_count, AUTO_OWNERS);
    assert_string_equal(bench->status.owners[0].uid, "first");
    assert_string_equal(bench->status.owners[AUTO_OWNERS - 1].uid, changes->owner.uid);
    assert_int_equal(bench->status.unused_usec, 0);
    stays->ended = changes->ended = true;
    decide(bench);
    assert_int_equal(bench->status.unused_usec, bench->facts.now_usec);
}

static void test_second_pod_ends_skipping(void **state)
{
    struct bench *bench = *state;

    bench->facts.lone_siblings = AUTO_LONE_TEMPLATES;
    expect_cold(bench, add_pod(bench, "a"), "auto-templates-differ");
    expect_phase(bench, SKIPPED);
    assert_int_equal(ask(bench, add_pod(bench, "a")), AUTO_SAVE);
}

static void test_trouble_shows_until_its_cure(void **state)
{
    struct bench *bench = *state;
    struct auto_pod *pod = add_pod(bench, "a"), *other;
    int64_t start = bench->facts.now_usec;

    assert_int_equal(ask(bench, pod), AUTO_SAVE);
    expect_ready(bench, "Starting", start);
    bench->facts.now_usec += MINUTE;
    finish(bench, pod, AUTO_NOT_SAVED, 0, "io-uring-in-use");
    expect_ready(bench, "IoUringInUse", start);
    save(bench, add_pod(bench, "a"), 2);
    finish(bench, add_pod(bench, "a"), AUTO_COLD, 0, "auto-other-source");
    expect_ready(bench, "", start + MINUTE);

    bench->facts.now_usec += MINUTE;
    restore(bench, "a", "store-denied");
    expect_ready(bench, "StoreDenied", start + 2 * MINUTE);
    expect_phase(bench, READY);
    bench->facts.now_usec += MINUTE;
    finish(bench, add_pod(bench, "a"), AUTO_COLD, 0, "operator-absent");
    expect_ready(bench, "OperatorAbsent", start + 2 * MINUTE);
    assert_true(bench->status.saved.is_true);
    assert_int_equal(bench->status.saved.since_usec, start + MINUTE);
    restore(bench, "a", "");
    expect_ready(bench, "", start + 3 * MINUTE);

    /* Neither a deleted pod nor an earlier version shows a problem. */
    (pod = add_pod(bench, "a"))->killed_usec = bench->facts.now_usec;
    bench->event[0] = '\0';
    finish(bench, pod, AUTO_NOT_RESTORED, 2, "interrupted");
    assert_string_equal(bench->event, "");
    finish(bench, add_pod(bench, "a"), AUTO_NOT_RESTORED, 1, "canary-differs");
    expect_ready(bench, "", start + 3 * MINUTE);

    /* Of two results at once, the failure shows. */
    pod = add_pod(bench, "a");
    other = add_pod(bench, "b");
    pod->report.state = AUTO_COLD;
    pod->report.problem = auto_problem_of("agent-absent", "why");
    finish(bench, other, AUTO_RESTORED, 2, "");
    expect_ready(bench, "AgentAbsent", start + 3 * MINUTE);
}

static struct auto_pod *add_owned_pod(struct bench *bench, const char *kind, const char *uid,
                                      const char *revision)
{
    struct auto_pod *pod = add_pod(bench, "a");

    AUTO_COPY(pod->owner.kind, kind);
    AUTO_COPY(pod->owner.uid, uid);
    AUTO_COPY(pod->owner.revision, revision);
    return pod;
}

static void fail_to_save(struct bench *bench, struct auto_pod *pod)
{
    assert_int_equal(answer(bench, pod), NO_ANSWER); /* from a status that is behind */
    assert_int_equal(ask(bench, pod), AUTO_SAVE);
    finish(bench, pod, AUTO_NOT_SAVED, 0, "io-uring-in-use");
}

static void test_late_agents_are_no_failures(void **state)
{
    struct bench *bench = *state;

    for (int i = 0; i < 3; i++) {
        struct auto_pod *pod = add_pod(bench, "a");

        assert_int_equal(ask(bench, pod), AUTO_SAVE);
        finish(bench, pod, AUTO_NOT_SAVED, 0, "target-started");
    }
}

/* The pod is restored, and its next container asks after `seconds`. Returns the answer. */
static int crash_copy(struct bench *bench, struct auto_pod *pod, int seconds)
{
    const int64_t started = bench->facts.now_usec;

    finish(bench, pod, AUTO_RESTORED, pod->answer.version, "");
    bench->facts.now_usec += seconds * SECOND;
    pod->copy = (struct auto_run){pod->answer.version, started, bench->facts.now_usec, 1, true};
    pod->report =
        (struct auto_report){.id = ID, .serial = pod->report.serial + 1, .state = AUTO_WAITING};
    pod->answered = false;
    if (seconds < AUTO_EARLY_SECONDS)
        assert_int_equal(answer(bench, pod), NO_ANSWER); /* from a status that is behind */
    decide(bench);
    return ask(bench, pod);
}

static void test_early_ends_retire_versions(void **state)
{
    struct bench *bench = *state;
    struct auto_pod *pod;

    save(bench, add_pod(bench, "a"), 1);
    assert_int_equal(ask(bench, pod = add_pod(bench, "a")), AUTO_RESTORE);
    for (int i = 1; i <= AUTO_FAULTS; i++)
        assert_int_equal(crash_copy(bench, pod, 20),
                         i < AUTO_FAULTS ? AUTO_RESTORE : AUTO_START_COLD);
    finish(bench, pod, AUTO_COLD, 0, "auto-backoff");
    expect_phase(bench, FAILED);
    expect_ready(bench, "AutoCopiesEnded", bench->facts.now_usec);
    expect_cold(bench, add_owned_pod(bench, "ReplicaSet", "restarted", ""), "auto-backoff");
    assert_int_equal(bench->due, bench->facts.now_usec + 16 * MINUTE);

    bench->facts.now_usec = bench->due;
    save(bench, add_pod(bench, "a"), 2);
    assert_int_equal(ask(bench, pod = add_pod(bench, "a")), AUTO_RESTORE);
    assert_int_equal(crash_copy(bench, pod, 20), AUTO_START_COLD);
    assert_int_equal(bench->due, bench->facts.now_usec + 64 * MINUTE);

    bench->facts.now_usec = bench->due;
    save(bench, add_pod(bench, "a"), 3);
    assert_int_equal(ask(bench, pod = add_pod(bench, "a")), AUTO_RESTORE);
    assert_int_equal(crash_copy(bench, pod, AUTO_EARLY_SECONDS), AUTO_RESTORE);
    assert_int_equal(crash_copy(bench, pod, 20), AUTO_RESTORE);
    assert_int_equal(bench->status.ends, 1);
    expect_phase(bench, READY);
}

static void test_each_revision_has_one_attempt(void **state)
{
    struct bench *bench = *state;

    fail_to_save(bench, add_owned_pod(bench, "ReplicaSet", "first", ""));
    fail_to_save(bench, add_owned_pod(bench, "ReplicaSet", "first", ""));
    fail_to_save(bench, add_owned_pod(bench, "StatefulSet", "set", "r1"));
    for (int i = 0; i < 2; i++) {
        expect_cold(bench, add_owned_pod(bench, "ReplicaSet", "first", ""), "auto-backoff");
        expect_cold(bench, add_owned_pod(bench, "StatefulSet", "set", "r1"), "auto-backoff");
    }
    expect_cold(bench, add_owned_pod(bench, "Job", "hourly", ""), "auto-backoff");
    fail_to_save(bench, add_owned_pod(bench, "StatefulSet", "set", "r2"));
    /* A pod that has to wait does not hide a later one. */
    (void)add_owned_pod(bench, "ReplicaSet", "first", "");
    save(bench, add_owned_pod(bench, "ReplicaSet", "corrected", ""), 5);
    restore(bench, "a", "");
    assert_int_equal(bench->status.tried_count, 0);
}

static void test_attempts_of_revisions_are_bounded(void **state)
{
    struct bench *bench = *state;

    for (char name[] = "a"; *name < 'a' + AUTO_REVISIONS; ++*name)
        fail_to_save(bench, add_owned_pod(bench, "ReplicaSet", name, ""));
    expect_cold(bench, add_owned_pod(bench, "ReplicaSet", "a", ""), "auto-backoff");
    expect_cold(bench, add_owned_pod(bench, "ReplicaSet", "more", ""), "auto-backoff");
}

static void test_numbers_are_not_used_again(void **state)
{
    struct bench *bench = *state;
    struct auto_pod *pod = add_pod(bench, "a");

    save(bench, pod, 4); /* the store had versions of an earlier installation */
    assert_int_equal(pod->answer.version, 1);
    assert_int_equal(ask(bench, pod = find_outdated(bench, 4)), AUTO_SAVE);
    assert_int_equal(pod->answer.version, 5);
    /* That pod may have saved its version before it was deleted. */
    bench->facts.pod_count = 0;
    decide(bench);
    assert_int_equal(ask(bench, pod = find_outdated(bench, 4)), AUTO_SAVE);
    assert_int_equal(pod->answer.version, 6);
    finish(bench, pod, AUTO_SAVED, 6, "");
    finish(bench, add_pod(bench, "a"), AUTO_RESTORED, INT64_MAX, "");
    /* The object is deleted, and returns. */
    bench->status = (struct auto_status){0};
    assert_int_equal(ask(bench, pod = add_pod(bench, "a")), AUTO_SAVE);
    assert_int_equal(pod->answer.version, 7);
}

static void test_starts_are_measured(void **state)
{
    struct bench *bench = *state;
    struct auto_pod *source = add_pod(bench, "a"), *waiter = add_pod(bench, "a"), *copy;

    assert_int_equal(ask(bench, source), AUTO_SAVE);
    bench->facts.now_usec += 2 * SECOND;
    source->report.state = AUTO_STARTING;
    decide(bench);
    bench->facts.now_usec += 51 * SECOND;
    source->report.state = AUTO_SAVING;
    decide(bench);
    waiter->started_usec = bench->facts.now_usec;
    bench->facts.now_usec += 20 * SECOND;
    AUTO_COPY(source->report.digest, "abc");
    finish(bench, source, AUTO_SAVED, 1, "");
    waiter->ready_usec = bench->facts.now_usec + 3 * SECOND;
    finish(bench, waiter, AUTO_RESTORED, 1, "");
    assert_int_equal(bench->status.restore_seconds, 0);

    assert_int_equal(ask(bench, copy = add_pod(bench, "a")), AUTO_RESTORE);
    assert_int_equal(copy->answer.cold_seconds, 51);
    assert_string_equal(copy->answer.digest, "abc");
    copy->started_usec = bench->facts.now_usec + MINUTE;
    finish(bench, copy, AUTO_RESTORED, 1, "");
    for (int seconds = 3; seconds < 100; seconds += 50) { /* it is Ready a second time */
        copy->ready_usec = copy->started_usec + seconds * SECOND;
        decide(bench);
        assert_int_equal(bench->status.restore_seconds, 3);
    }

    /* No operator has seen this save begin. */
    assert_int_equal(ask(bench, source = find_outdated(bench, 1)), AUTO_SAVE);
    source->ready_usec = bench->facts.now_usec + 40 * SECOND;
    bench->facts.now_usec += 10 * MINUTE;
    finish(bench, source, AUTO_SAVED, 2, "");
    assert_int_equal(bench->status.cold_seconds, 40);
}

static void read_stored(struct bench *bench, const char *text)
{
    json_auto_t *object = json_loads(text, 0, NULL);

    assert_non_null(object);
    auto_status_read(object, &bench->status);
    decide(bench);
}

/* In the form that the first release with the label has stored. */
static void test_earlier_objects(void **state)
{
    struct bench *bench = *state;
    struct auto_pod *pod;

    read_stored(bench,
                "{\"status\":{\"state\":\"Ready\",\"saves\":3,\"restores\":5,\"coldStarts\":3,"
                "\"failures\":0,\"reason\":\"io-uring-in-use\",\"message\":\"old\","
                "\"snapshot\":{\"version\":1,\"bytes\":9,\"size\":\"9 B\","
                "\"savedAt\":\"2026-01-01T00:00:00Z\",\"restoredOn\":[\"a\"]}}}");
    expect_ready(bench, "", bench->facts.now_usec);
    restore(bench, "a", "");
    assert_int_equal(bench->status.restores, 6);
    assert_int_equal(ask(bench, pod = find_outdated(bench, 1)), AUTO_SAVE);
    assert_int_equal(pod->answer.version, 4);

    bench->facts.pod_count = 0;
    read_stored(bench,
                "{\"status\":{\"state\":\"Failed\",\"saves\":2,\"restores\":0,\"coldStarts\":2,"
                "\"failures\":2,\"reason\":\"criu-failed\",\"message\":\"old\","
                "\"retryAt\":\"2030-01-01T00:00:00Z\"}}");
    expect_ready(bench, "CriuFailed", bench->facts.now_usec);
    expect_cold(bench, add_pod(bench, "a"), "auto-backoff");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_one_pod_saves, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_saves_back_off, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_source_loses_its_role, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_outdated_versions, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_failing_version_is_replaced, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_one_bad_node, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_results_count_once, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_owners_are_bounded, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_second_pod_ends_skipping, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_trouble_shows_until_its_cure, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_late_agents_are_no_failures, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_early_ends_retire_versions, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_each_revision_has_one_attempt, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_attempts_of_revisions_are_bounded, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_numbers_are_not_used_again, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_starts_are_measured, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_earlier_objects, set_up, tear_down),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
