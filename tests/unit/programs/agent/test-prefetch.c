/* SPDX-License-Identifier: Apache-2.0 */
/* Which snapshot a pod wants in memory, and when the agent reads it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "programs/agent/node/step.h"
#include "programs/agent/requests/pod-order.h"
#include "programs/agent/requests/prefetch.h"

enum { SECOND = 1000000, TEXT_MAXIMUM = 1 << 16 };

static const struct agent_settings settings = {.protocols = {true, true, true, true},
                                               .base_path = (char *)"/checkpoints",
                                               .capture_attempts = 2,
                                               .restore_attempts = 1,
                                               .captures_at_once = 1,
                                               .restores_at_once = 1,
                                               .prefetch_percent = 50};

/* How a pod is: what it asks for, and the state of its container. */
enum role { ROLE_OTHER, ROLE_SOURCE, ROLE_TARGET };
enum stage { STAGE_GONE, STAGE_PENDING, STAGE_RUNNING, STAGE_DELETED };

static struct pod *make_pod(const char *uid, enum role role, enum stage stage, const char *prefetch,
                            const char *version)
{
    static const char *const labels[] = {NULL, "nvidia.com/snapshot-is-checkpoint-source",
                                         "nvidia.com/snapshot-is-restore-target"};
    json_t *json = json_pack(
        "{s{ss ss ss s{} s{ss* ss*}} s{s[{ss}]} s{ss s[{ss ss}{ss ss}] s[{ss ss sb s{s{}}}]}}",
        "metadata", "name", uid, "namespace", "ns", "uid", uid, "labels", "annotations",
        "nvidia.com/snapshot-prefetch", prefetch, "nvidia.com/snapshot-artifact-version", version,
        "spec", "containers", "name", "main", "status", "phase",
        stage == STAGE_PENDING ? "Pending" : "Running", "conditions", "type", "Ready", "status",
        stage == STAGE_PENDING ? "False" : "True", "type", "Initialized", "status", "True",
        "containerStatuses", "name", "main", "containerID",
        stage == STAGE_PENDING ? "" : "containerd://c1", "ready", stage != STAGE_PENDING, "state",
        stage == STAGE_PENDING ? "waiting" : "running");
    json_t *metadata = json_object_get(json, "metadata");
    struct pod *pod;

    assert_non_null(json);
    if (labels[role]) {
        (void)json_object_set_new(json_object_get(metadata, "labels"), labels[role],
                                  json_string("true"));
        (void)json_object_set_new(json_object_get(metadata, "labels"),
                                  "nvidia.com/snapshot-checkpoint-id", json_string("web"));
    }
    if (stage == STAGE_DELETED)
        (void)json_object_set_new(metadata, "deletionTimestamp",
                                  json_string("2026-01-01T00:00:00Z"));
    pod = pod_read(json);
    json_decref(json);
    assert_non_null(pod);
    return pod;
}

/* `expected`: "ID", "ID@VERSION", "" or the code of an error. */
static void expect_request(enum role role, const char *prefetch, const char *version,
                           const char *expected)
{
    const struct protocol_rules rules = agent_protocol_rules(&settings);
    struct pod *pod = make_pod("a", role, STAGE_PENDING, prefetch, version);
    struct prefetch_request request = {0};
    struct error error = ERROR_INIT;
    int r = prefetch_read(pod, &rules, &request, &error);
    CLEANUP(free_ptr)
    char *text =
        r < 0 ? text_copy(error.code)
              : text_format("%s%s%s", request.id ? request.id : "", request.version ? "@" : "",
                            request.version ? request.version : "");

    assert_string_equal(text, expected);
    error_done(&error);
    pod_unref(pod);
}

static void test_requests(void **state)
{
    (void)state;
    expect_request(ROLE_TARGET, NULL, NULL, "web");
    expect_request(ROLE_TARGET, NULL, "3", "web@3");
    expect_request(ROLE_TARGET, "", NULL, "");
    expect_request(ROLE_TARGET, "false", NULL, "");
    expect_request(ROLE_OTHER, NULL, NULL, "");
    expect_request(ROLE_SOURCE, NULL, NULL, "");
    expect_request(ROLE_TARGET, "true", NULL, "web");
    expect_request(ROLE_TARGET, "true", "3", "web@3");
    expect_request(ROLE_OTHER, "true", NULL, "");
    expect_request(ROLE_SOURCE, "true", NULL, "");
    expect_request(ROLE_OTHER, "llama", NULL, "llama");
    expect_request(ROLE_OTHER, "llama", "2", "llama@2");
    expect_request(ROLE_OTHER, "../llama", NULL, "pod-id");
    expect_request(ROLE_OTHER, "llama", "two", "pod-version");
}

/* The agent can't reach the snapshots early: that is an error only for pods that ask for it. */
static void test_volume_of_the_pod(void **state)
{
    struct protocol_rules rules = agent_protocol_rules(&settings);
    struct pod *asking = make_pod("a", ROLE_OTHER, STAGE_PENDING, "llama", NULL);
    struct pod *target = make_pod("b", ROLE_TARGET, STAGE_PENDING, NULL, NULL);
    struct prefetch_request request = {0};
    struct error error = ERROR_INIT;

    (void)state;
    for (int in_volume = 0; in_volume < 2; in_volume++) {
        rules.pod_mount = in_volume;
        rules.lacks_cache = !in_volume;
        assert_true(prefetch_read(asking, &rules, &request, &error) < 0);
        assert_string_equal(error.code, "prefetch-storage");
        error_done(&error);
        assert_int_equal(prefetch_read(target, &rules, &request, NULL), 0);
        assert_null(request.id);
    }
    pod_unref(asking);
    pod_unref(target);
}

/* An event, and the effects that concern prefetches: begun ones with their snapshot, cancelled and
 * counted ones, invalid requests, and times at which a pod is checked again. */
struct row {
    unsigned at_sec;
    const char *pod; /* its uid; NULL: an operation has ended */
    enum role role;
    enum stage stage;
    const char *prefetch;
    const char *ended; /* key of an operation */
    const char *code;  /* its result */
    const char *effects;
};

static struct order order_of_key(const char *key)
{
    bool prefetch = text_ends_with(key, ".prefetch");
    struct order order = {.kind = prefetch                 ? ORDER_PREFETCH
                                  : strstr(key, "restore") ? ORDER_RESTORE
                                                           : ORDER_CAPTURE,
                          .key = text_copy(key),
                          .uid = text_format("%.*s", (int)strcspn(key, "."), key)};

    if (prefetch)
        order.id = text_copy("web");
    else
        order.container = text_copy("main");
    return order;
}

static void add_effect(struct buffer *text, const struct effect *effect)
{
    const struct order *order = &effect->order;

    if (effect->kind == EFFECT_BEGIN_OPERATION && order->kind == ORDER_PREFETCH)
        (void)buffer_printf(text, "begin %s %s; ", effect->key, order->id);
    else if (effect->kind == EFFECT_CANCEL_OPERATION)
        (void)buffer_printf(text, "cancel %s; ", effect->key);
    else if (effect->kind == EFFECT_COUNT_PREFETCH)
        (void)buffer_printf(text, "count %s; ", effect->key);
    else if (effect->kind == EFFECT_RECORD_INVALID)
        (void)buffer_printf(text, "invalid %s; ", effect->key);
    else if (effect->kind == EFFECT_CHECK_POD && effect->at_usec)
        (void)buffer_printf(text, "check %s at %d s; ", effect->key,
                            (int)(effect->at_usec / SECOND));
}

static char *take_row(struct node *node, const struct row *row)
{
    struct buffer text = BUFFER_INIT(TEXT_MAXIMUM);
    struct event event = {.now_usec = (uint64_t)row->at_sec * SECOND};
    struct order order = {0};
    json_t *result = NULL;
    struct effect *effects;

    if (row->pod) {
        event.kind = EVENT_POD;
        event.key = row->pod;
        if (row->stage != STAGE_GONE)
            event.pod = make_pod(row->pod, row->role, row->stage, row->prefetch, NULL);
    } else {
        result = row->code ? json_pack("{sb ss ss}", "ok", 0, "code", row->code, "message", "none")
                           : json_pack("{sb}", "ok", 1);
        order = order_of_key(row->ended);
        event.kind = EVENT_OPERATION_ENDED;
        event.order = &order;
        event.result = result;
    }
    effects = node_step(node, &event);
    (void)buffer_append(&text, "", 0);
    for (const struct effect *effect = effects; effect; effect = effect->next)
        add_effect(&text, effect);
    effects_free(effects);
    order_done(&order);
    json_decref(result);
    pod_unref(event.pod);
    return text.data ? text.data : text_copy("");
}

static void expect_rows(const struct agent_settings *rules, const struct row *rows, size_t count)
{
    struct node node = node_init(rules);

    effects_free(node_step(&node, &(struct event){.kind = EVENT_JOURNAL_READ}));
    for (size_t i = 0; i < count; i++) {
        CLEANUP(free_ptr) char *text = take_row(&node, &rows[i]);

        if (!text_equal(text, rows[i].effects))
            fail_msg("row %zu: expected '%s'\n  but got '%s'", i, rows[i].effects, text);
    }
    node_done(&node);
}

#define EXPECT_ROWS(rows) expect_rows(&settings, (rows), sizeof(rows) / sizeof(rows)[0])

/* A pod that waits for its image gets its snapshot into memory, while its restore waits for the
 * container. When the container runs, the restore has the disk for itself. */
static void test_target(void **state)
{
    static const struct row rows[] = {
        {1, "a", ROLE_TARGET, STAGE_PENDING, .effects = "begin a.prefetch web; "},
        {2, "a", ROLE_TARGET, STAGE_PENDING, .effects = ""},
        {3, "a", ROLE_TARGET, STAGE_RUNNING, .effects = "cancel a.prefetch; "},
        {3, .ended = "a.prefetch", .code = "interrupted", .effects = ""},
        {4, .ended = "a.main.restore.1", .effects = ""},
        {5, "a", ROLE_TARGET, STAGE_RUNNING, .effects = ""},
    };

    (void)state;
    EXPECT_ROWS(rows);
}

/* From an object store, only the end of the restore or one of another snapshot cancels it. */
static void test_downloads_are_shared(void **state)
{
    static const struct row rows[] = {
        {1, "a", ROLE_TARGET, STAGE_PENDING, .effects = "begin a.prefetch web; "},
        {2, "a", ROLE_TARGET, STAGE_RUNNING, .effects = ""},
        {3, .ended = "a.main.restore.1", .effects = "cancel a.prefetch; "},
        {3, .ended = "a.prefetch", .code = "interrupted", .effects = ""},
        {4, "b", ROLE_OTHER, STAGE_RUNNING, "other", .effects = "begin b.prefetch other; "},
        {5, "c", ROLE_TARGET, STAGE_RUNNING, .effects = "cancel b.prefetch; "},
    };
    struct agent_settings bucket = settings;

    (void)state;
    bucket.storage_type = STORAGE_S3;
    bucket.cache.directory = "/cache";
    expect_rows(&bucket, rows, sizeof rows / sizeof rows[0]);
}

/* A capture has priority. After it, the prefetch begins again; a finished one does not. */
static void test_priority(void **state)
{
    static const struct row rows[] = {
        {1, "a", ROLE_OTHER, STAGE_RUNNING, "web", .effects = "begin a.prefetch web; "},
        {2, "b", ROLE_SOURCE, STAGE_RUNNING, .effects = "cancel a.prefetch; "},
        {2, "b", ROLE_SOURCE, STAGE_RUNNING, .effects = ""},
        {3, .ended = "a.prefetch", .code = "interrupted", .effects = ""},
        {4, "a", ROLE_OTHER, STAGE_RUNNING, "web", .effects = ""},
        {5, .ended = "b.main.capture.1", .effects = "begin a.prefetch web; "},
        {6, .ended = "a.prefetch", .effects = "count a.prefetch; "},
        {7, "a", ROLE_OTHER, STAGE_RUNNING, "web", .effects = ""},
        {8, "a", ROLE_OTHER, STAGE_RUNNING, "other", .effects = "begin a.prefetch other; "},
    };

    (void)state;
    EXPECT_ROWS(rows);
}

/* One at a time, and none for a pod that is gone. */
static void test_several(void **state)
{
    static const struct row rows[] = {
        {1, "a", ROLE_OTHER, STAGE_PENDING, "web", .effects = "begin a.prefetch web; "},
        {1, "b", ROLE_OTHER, STAGE_PENDING, "web", .effects = ""},
        {2, "a", ROLE_OTHER, STAGE_DELETED, "web", .effects = "cancel a.prefetch; "},
        {2, "a", ROLE_OTHER, STAGE_GONE, .effects = ""},
        {3, .ended = "a.prefetch", .code = "interrupted", .effects = "begin b.prefetch web; "},
        {4, "b", ROLE_OTHER, STAGE_GONE, .effects = "cancel b.prefetch; "},
        {5, .ended = "b.prefetch", .effects = ""},
    };

    (void)state;
    EXPECT_ROWS(rows);
}

/* The snapshot may exist later, so a failure is repeated after a pause that doubles. An invalid
 * request is reported once. */
static void test_failures(void **state)
{
    static const struct row rows[] = {
        {1, "a", ROLE_OTHER, STAGE_RUNNING, "web", .effects = "begin a.prefetch web; "},
        {2, .ended = "a.prefetch", .code = "snapshot-missing",
         .effects = "count a.prefetch; check a at 62 s; "},
        {9, "a", ROLE_OTHER, STAGE_RUNNING, "web", .effects = ""},
        {62, "a", ROLE_OTHER, STAGE_RUNNING, "web", .effects = "begin a.prefetch web; "},
        {63, .ended = "a.prefetch", .code = "snapshot-missing",
         .effects = "count a.prefetch; check a at 183 s; "},
        {70, "b", ROLE_OTHER, STAGE_RUNNING, "../web", .effects = "invalid b; "},
        {71, "b", ROLE_OTHER, STAGE_RUNNING, "../web", .effects = ""},
        {72, "a", ROLE_OTHER, STAGE_RUNNING, "other", .effects = "begin a.prefetch other; "},
    };

    (void)state;
    EXPECT_ROWS(rows);
}

/* The image may still be on its way when the store is back. */
static void test_outage(void **state)
{
    static const struct row rows[] = {
        {1, "a", ROLE_OTHER, STAGE_PENDING, "web", .effects = "begin a.prefetch web; "},
        {2, .ended = "a.prefetch", .code = "store-unreachable",
         .effects = "count a.prefetch; check a at 4 s; "},
        {4, "a", ROLE_OTHER, STAGE_PENDING, "web", .effects = "begin a.prefetch web; "},
        {5, .ended = "a.prefetch", .code = "store-timeout",
         .effects = "count a.prefetch; check a at 9 s; "},
    };

    (void)state;
    EXPECT_ROWS(rows);
}

static void test_turned_off(void **state)
{
    static const struct row rows[] = {
        {1, "a", ROLE_OTHER, STAGE_RUNNING, "web", .effects = ""},
    };
    struct agent_settings off = settings;

    (void)state;
    off.prefetch_percent = 0;
    expect_rows(&off, rows, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_requests),
        cmocka_unit_test(test_volume_of_the_pod),
        cmocka_unit_test(test_target),
        cmocka_unit_test(test_priority),
        cmocka_unit_test(test_several),
        cmocka_unit_test(test_failures),
        cmocka_unit_test(test_turned_off),
        cmocka_unit_test(test_outage),
        cmocka_unit_test(test_downloads_are_shared),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
