/* SPDX-License-Identifier: Apache-2.0 */
/* What is planned for a DynamoCheckpoint in each state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/basic/text.h"
#include "base/protocol/vocabulary.h"
#include "programs/operator/dynamo/checkpoint-job.h"
#include "programs/operator/dynamo/checkpoint.h"

#define ID "73e74442beb109ed" /* of this identity, as everywhere else */
#define JOB "checkpoint-job-" ID "-1"
#define SECOND ((int64_t)1000000)
#define NOW ((int64_t)1800000000 * SECOND) /* 2027-01-15T08:00:00Z */

static const char fresh[] =
    "{\"apiVersion\": \"nvidia.com/v1alpha1\", \"kind\": \"DynamoCheckpoint\", \"metadata\":"
    " {\"name\": \"one\", \"namespace\": \"n\", \"uid\": \"u1\", \"labels\": {}}, \"spec\":"
    " {\"identity\": {\"model\": \"Qwen/Qwen3-0.6B\", \"backendFramework\": \"vllm\"},"
    " \"job\": {\"podTemplateSpec\": {\"spec\": {\"containers\": [{\"name\": \"main\"}]}}}}}";

struct bench {
    struct plan plan;
    struct checkpoint_facts facts;
    struct operator_settings settings;
    json_t *object;
};

static int set_up(void **state)
{
    struct bench *bench = allocate(sizeof *bench);

    bench->settings = (struct operator_settings){.enabled = true,
                                                 .base_path = (char *)"/checkpoints",
                                                 .claim_mode = (char *)"ReadWriteMany",
                                                 .claim_size = (char *)"5Gi"};
    bench->object = json_loads(fresh, 0, NULL);
    bench->facts.settings = &bench->settings;
    bench->plan.key = "n/one";
    bench->plan.now_usec = NOW;
    bench->plan.object = bench->object;
    bench->plan.lookups = lookups_new();
    *state = bench;
    return 0;
}

static int tear_down(void **state)
{
    struct bench *bench = *state;

    changes_free(bench->plan.changes);
    lookups_free(bench->plan.lookups);
    json_decref(bench->object);
    free(bench);
    return 0;
}

static void knows(struct bench *bench, const struct kube_resource *resource, const char *name,
                  json_t *object)
{
    lookup_answer(lookups_find(bench->plan.lookups, resource, name), object);
    json_decref(object);
}

/* The titles of what is planned, one after the other. */
static void expect_plan(struct bench *bench, const char *expected)
{
    char *titles = text_copy("");

    changes_free(bench->plan.changes);
    bench->plan.changes = changes_new();
    bench->plan.again_usec = 0;
    checkpoint_plan(&bench->plan, &bench->facts);
    assert_null(lookups_unknown(bench->plan.lookups));
    for (size_t i = 0; changes_title(bench->plan.changes, i); i++) {
        char *longer =
            text_format("%s%s%s", titles, i ? ", " : "", changes_title(bench->plan.changes, i));

        free(titles);
        titles = longer;
    }
    assert_string_equal(titles, expected);
    free(titles);
}

static const char *planned_status(const struct bench *bench, const char *field)
{
    for (size_t i = 0; changes_title(bench->plan.changes, i); i++) {
        if (text_starts_with(changes_title(bench->plan.changes, i), "status "))
            return kube_text(changes_body(bench->plan.changes, i), "status", field);
    }
    return NULL;
}

static void set_status(struct bench *bench, const char *phase, json_t *more)
{
    json_t *status = json_pack("{ss ss ss}", "phase", phase, "checkpointID", ID, "jobName", JOB);

    (void)json_object_update(status, more);
    json_decref(more);
    (void)json_object_set_new(bench->object, "status", status);
}

static json_t *job_of(const char *uid, const char *annotation, const char *ended)
{
    json_t *job =
        json_pack("{s{ss s[{ss}] s{ss*}} s{}}", "metadata", "name", JOB, "ownerReferences", "uid",
                  uid, "annotations", ANNOTATION_CHECKPOINT_STATUS, annotation, "spec");

    if (ended)
        (void)json_object_set_new(job, "status",
                                  json_pack("{s[{ss ss ss}]}", "conditions", "type", "Complete",
                                            "status", "True", "lastTransitionTime", ended));
    return job;
}

static void test_first_looks(void **state)
{
    struct bench *bench = *state;

    expect_plan(bench, "patch dynamocheckpoints/one");
    assert_string_equal(kube_label(changes_body(bench->plan.changes, 0), LABEL_ID_SNAPSHOT), ID);
    (void)json_object_set_new(kube_get(bench->object, "metadata", "labels"), LABEL_ID_SNAPSHOT,
                              json_string(ID));
    expect_plan(bench, "status dynamocheckpoints/one");
    assert_string_equal(planned_status(bench, "phase"), "Pending");
    assert_string_equal(planned_status(bench, "checkpointID"), ID);
    assert_string_equal(planned_status(bench, "identityHash"), ID);
    assert_string_equal(planned_status(bench, "jobName"), JOB);
}

static void test_name_is_a_hash(void **state)
{
    struct bench *bench = *state;
    char *id;

    (void)json_object_set_new(json_object_get(bench->object, "metadata"), "name",
                              json_string("e5962d34ba272638"));
    id = checkpoint_id(bench->object);
    assert_string_equal(id, "e5962d34ba272638");
    free(id);
}

static void test_job_is_made_once(void **state)
{
    struct bench *bench = *state;
    const json_t *job;

    set_status(bench, "Pending", json_object());
    knows(bench, &kube_jobs, JOB, NULL);
    expect_plan(bench, "create jobs/" JOB ", status dynamocheckpoints/one");
    assert_string_equal(planned_status(bench, "phase"), "Creating");
    job = changes_body(bench->plan.changes, 0);
    assert_int_equal(kube_number(job, "spec", "backoffLimit"), 0);
    assert_int_equal(kube_number(job, "spec", "activeDeadlineSeconds"), 3600);
    assert_null(kube_get(job, "spec", "ttlSecondsAfterFinished"));
    assert_true(checkpoint_owns_job(bench->object, job));
    assert_string_equal(
        kube_annotation(kube_get(job, "spec", "template"), ANNOTATION_CHECKPOINT_NAME), "one");
}

static void test_worker_with_a_connector_fails_without_a_job(void **state)
{
    struct bench *bench = *state;
    json_t *spec = kube_get(bench->object, "spec", "job", "podTemplateSpec", "spec");

    (void)json_object_set_new(spec, "containers",
                              json_pack("[{ss s[sss] s[ss]}]", "name", "main", "command", "python3",
                                        "-m", "dynamo.vllm", "args", "--kv-transfer-config",
                                        "{\"kv_connector\": \"NixlConnector\"}"));
    set_status(bench, "Pending", json_object());
    knows(bench, &kube_jobs, JOB, NULL);
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointFailed event/");
    assert_string_equal(planned_status(bench, "phase"), "Failed");
    assert_non_null(strstr(planned_status(bench, "message"), "KV connector"));
}

/* The annotation by which an agent rehearses the restore goes to the pod. */
static void test_rehearsal(void **state)
{
    static const char *const values[] = {NULL, "true", "false"};
    static const char *const models[] = {"/models", NULL, "none"};
    struct bench *bench = *state;

    set_status(bench, "Pending", json_object());
    knows(bench, &kube_jobs, JOB, NULL);
    for (size_t i = 0; i < sizeof values / sizeof values[0]; i++) {
        const json_t *template;

        (void)json_object_set_new(
            json_object_get(bench->object, "metadata"), "annotations",
            json_pack("{ss* ss*}", ANNOTATION_REHEARSE, values[i], ANNOTATION_MODEL, models[i]));
        expect_plan(bench, "create jobs/" JOB ", status dynamocheckpoints/one");
        template = kube_get(changes_body(bench->plan.changes, 0), "spec", "template");
        assert_true(text_equal(kube_annotation(template, ANNOTATION_REHEARSE), values[i]));
        assert_true(text_equal(kube_annotation(template, ANNOTATION_MODEL), models[i]));
    }
}

static void test_name_of_job_is_taken(void **state)
{
    struct bench *bench = *state;

    set_status(bench, "Pending", json_object());
    knows(bench, &kube_jobs, JOB, job_of("another", NULL, NULL));
    expect_plan(bench, "status dynamocheckpoints/one");
    assert_string_equal(planned_status(bench, "phase"), "Pending");
    assert_true(bench->plan.again_usec > 0);
}

static void test_id_is_taken(void **state)
{
    struct bench *bench = *state;

    set_status(bench, "Pending", json_object());
    bench->facts.owner = "older";
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointFailed event/");
    assert_string_equal(planned_status(bench, "phase"), "Failed");
    assert_non_null(strstr(planned_status(bench, "message"), "'older'"));
    /* A renamed one may be created before the older one is gone. */
    bench->facts.owner_leaves = true;
    expect_plan(bench, "status dynamocheckpoints/one");
    assert_string_equal(planned_status(bench, "phase"), "Pending");
    assert_true(bench->plan.again_usec > 0);
}

static void test_template_can_not_be_saved(void **state)
{
    struct bench *bench = *state;

    set_status(bench, "Pending", json_object());
    (void)json_object_set_new(kube_get(bench->object, "spec", "job"), "targetContainerName",
                              json_string("worker"));
    knows(bench, &kube_jobs, JOB, NULL);
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointFailed event/");
    assert_non_null(strstr(planned_status(bench, "message"), "'worker'"));
}

static void test_invalid_job(void **state)
{
    const struct error refusal = {.code = "kube-invalid", .message = (char *)"spec.template: no"};
    struct bench *bench = *state;

    set_status(bench, "Pending", json_object());
    bench->plan.refusal = &refusal;
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointFailed event/");
    assert_non_null(strstr(planned_status(bench, "message"), "spec.template: no"));
}

/* A quota may allow the Job later, so the checkpoint waits and has the reason. */
static void test_forbidden_job(void **state)
{
    const struct error refusal = {.code = "kube-forbidden", .message = (char *)"exceeded quota"};
    struct bench *bench = *state;
    char *message;

    set_status(bench, "Pending", json_object());
    bench->plan.refusal = &refusal;
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointRejected event/");
    assert_string_equal(planned_status(bench, "phase"), "Pending");
    message = text_copy(planned_status(bench, "message"));
    assert_non_null(strstr(message, "exceeded quota"));
    set_status(bench, "Pending", json_pack("{ss}", "message", message));
    free(message);
    expect_plan(bench, "");
    assert_true(bench->plan.again_usec > 0);
}

static void test_claim(void **state)
{
    struct bench *bench = *state;
    char *message;

    set_status(bench, "Pending", json_object());
    bench->settings.claim = (char *)"store";
    knows(bench, &kube_persistent_volume_claims, "store", NULL);
    knows(bench, &kube_jobs, JOB, NULL);
    expect_plan(bench, "status dynamocheckpoints/one, StorageMissing event/");
    message = text_copy(planned_status(bench, "message"));
    assert_non_null(strstr(message, "'store' does not exist in the namespace 'n'"));
    set_status(bench, "Pending", json_pack("{ss}", "message", message));
    free(message);
    expect_plan(bench, ""); /* it is said once, and looked at again */
    assert_true(bench->plan.again_usec > 0);
    bench->settings.create_claim = true;
    expect_plan(bench, "create persistentvolumeclaims/store, create jobs/" JOB
                       ", status dynamocheckpoints/one");
    assert_string_equal(
        kube_text(changes_body(bench->plan.changes, 0), "spec", "resources", "requests", "storage"),
        "5Gi");
}

static void test_ready_when_the_agent_says_so(void **state)
{
    struct bench *bench = *state;

    set_status(bench, "Creating", json_object());
    knows(bench, &kube_jobs, JOB, job_of("u1", "completed", NULL));
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointReady event/");
    assert_string_equal(planned_status(bench, "phase"), "Ready");
    assert_string_equal(planned_status(bench, "createdAt"), "2027-01-15T08:00:00Z");
    assert_string_equal(planned_status(bench, "location"), "/checkpoints/" ID);
}

/* A Job that has ended well proves nothing. */
static void test_no_confirmation(void **state)
{
    struct bench *bench = *state;

    set_status(bench, "Creating", json_object());
    knows(bench, &kube_jobs, JOB, job_of("u1", NULL, "2027-01-15T07:59:30Z"));
    expect_plan(bench, "");
    assert_int_equal(bench->plan.again_usec, 30 * SECOND);
    bench->plan.now_usec += 30 * SECOND;
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointFailed event/");
    assert_non_null(strstr(planned_status(bench, "message"), "no agent has confirmed"));
}

static void test_agent_refuses(void **state)
{
    struct bench *bench = *state;
    struct checkpoint_pod pod = {.refused = true, .text = (char *)"it holds an infiniband device"};
    json_t *conditions;

    set_status(bench, "Creating", json_object());
    knows(bench, &kube_jobs, JOB, job_of("u1", "failed", NULL));
    expect_plan(bench, "status dynamocheckpoints/one"); /* the reason follows in a moment */
    assert_string_equal(planned_status(bench, "phase"), "Creating");
    conditions =
        json_incref(kube_get(changes_body(bench->plan.changes, 0), "status", "conditions"));
    set_status(bench, "Creating", json_pack("{so}", "conditions", conditions));
    expect_plan(bench, "");
    assert_true(bench->plan.again_usec > 0);
    bench->plan.now_usec += 3 * SECOND;
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointFailed event/");
    assert_non_null(strstr(planned_status(bench, "message"), "events of the pod have the reason"));
    bench->facts.pod = &pod;
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointFailed event/");
    assert_string_equal(planned_status(bench, "message"), pod.text);
}

static void test_job_was_deleted(void **state)
{
    struct bench *bench = *state;

    set_status(bench, "Creating", json_object());
    knows(bench, &kube_jobs, JOB, NULL);
    expect_plan(bench, "status dynamocheckpoints/one, CheckpointFailed event/");
}

static void test_pod_waits(void **state)
{
    struct bench *bench = *state;
    json_t *object = json_loads("{\"status\": {\"containerStatuses\": [{\"name\": \"main\","
                                "\"state\": {\"waiting\": {\"reason\": \"ImagePullBackOff\"}}}]}}",
                                0, NULL);
    struct checkpoint_pod *pod = checkpoint_pod_read(object);

    set_status(bench, "Creating", json_object());
    knows(bench, &kube_jobs, JOB, job_of("u1", NULL, NULL));
    bench->facts.pod = pod;
    expect_plan(bench, "status dynamocheckpoints/one");
    assert_non_null(strstr(planned_status(bench, "message"), "'main': ImagePullBackOff"));
    checkpoint_pod_free(pod);
    json_decref(object);
}

/* The Job of one that is settled may go; another version begins anew. */
static void test_after_the_end(void **state)
{
    struct bench *bench = *state;

    set_status(bench, "Ready", json_object());
    knows(bench, &kube_jobs, JOB, job_of("u1", "completed", "2027-01-15T07:59:30Z"));
    expect_plan(bench, "");
    bench->facts.lasting_job = JOB;
    expect_plan(bench, "patch jobs/" JOB);
    (void)json_object_set_new(json_object_get(bench->object, "metadata"), "labels",
                              json_pack("{ss}", LABEL_ID_SNAPSHOT, ID));
    (void)json_object_set_new(json_object_get(bench->object, "metadata"), "annotations",
                              json_pack("{ss}", ANNOTATION_VERSION, "2"));
    assert_false(checkpoint_is_settled(bench->object));
    expect_plan(bench, "status dynamocheckpoints/one");
    assert_string_equal(planned_status(bench, "phase"), "Pending");
    (void)json_object_set_new(json_object_get(bench->object, "metadata"), "deletionTimestamp",
                              json_string("2027-01-15T07:59:30Z"));
    assert_true(checkpoint_is_settled(bench->object));
}

static void delete_it(struct bench *bench)
{
    json_t *metadata = json_object_get(bench->object, "metadata");

    (void)json_object_set_new(metadata, "deletionTimestamp", json_string("2027-01-15T07:59:30Z"));
    (void)json_object_set_new(metadata, "finalizers",
                              json_pack("[ss]", "else", "nvidia.com/checkpoint-artifact"));
    bench->settings.cleanup_image = (char *)"i";
    bench->settings.cleanup_claim = (char *)"store";
    set_status(bench, "Ready", json_pack("{s[{ss}]}", "conditions", "type", "JobCreated"));
}

/* The snapshot goes first, by a Job, and then the object. The Job is its own: that of an earlier
 * object with the same id proves nothing. */
static void test_removal(void **state)
{
    struct bench *bench = *state;
    const struct error refusal = {.code = "kube-forbidden", .message = (char *)"exceeded quota"};
    const char *cleanup = "checkpoint-cleanup-u1";
    const json_t *pod;

    delete_it(bench);
    bench->settings.cleanup_pod = (char *)"{\"nodeSelector\": {\"pool\": \"gpu\"}}";
    assert_false(checkpoint_is_settled(bench->object));
    knows(bench, &kube_jobs, JOB, job_of("u1", "completed", NULL));
    expect_plan(bench, "remove jobs/" JOB);
    lookups_free(bench->plan.lookups);
    bench->plan.lookups = lookups_new();
    knows(bench, &kube_jobs, JOB, NULL);
    knows(bench, &kube_persistent_volume_claims, "store", json_object());
    knows(bench, &kube_jobs, cleanup, NULL);
    expect_plan(bench, "create jobs/checkpoint-cleanup-u1");
    pod = kube_get(changes_body(bench->plan.changes, 0), "spec", "template", "spec");
    assert_string_equal(kube_text(pod, "nodeSelector", "pool"), "gpu");
    assert_string_equal(kube_text(pod, "restartPolicy"), "Never");
    bench->plan.refusal = &refusal;
    expect_plan(bench, "CheckpointCleanupFailed event/");
    bench->plan.refusal = NULL;
    lookups_free(bench->plan.lookups);
    bench->plan.lookups = lookups_new();
    knows(bench, &kube_jobs, JOB, NULL);
    knows(bench, &kube_persistent_volume_claims, "store", json_object());
    knows(bench, &kube_jobs, cleanup, job_of("", NULL, "2027-01-15T07:59:40Z"));
    expect_plan(bench, "patch dynamocheckpoints/one");
    assert_int_equal(
        json_array_size(kube_get(changes_body(bench->plan.changes, 0), "metadata", "finalizers")),
        1);
}

/* The Job runs where the credentials are, and touches only the store of the object's namespace. */
static void test_removal_from_object_store(void **state)
{
    struct bench *bench = *state;
    const char *cleanup = "checkpoint-cleanup-u1";
    const json_t *job, *container;

    delete_it(bench);
    bench->settings.storage_type = STORAGE_S3;
    bench->settings.s3_url = (char *)"s3://b/p";
    bench->settings.cleanup_namespace = (char *)"home";
    bench->settings.cleanup_container = (char *)"{\"env\": [{\"name\": \"AWS_REGION\"}]}";
    bench->settings.cleanup_pod = (char *)"{\"labels\": {\"identity\": \"true\"}}";
    knows(bench, &kube_jobs, JOB, NULL);
    knows(bench, &kube_jobs, cleanup, NULL);
    expect_plan(bench, "create jobs/checkpoint-cleanup-u1");
    job = changes_body(bench->plan.changes, 0);
    container = json_array_get(kube_get(job, "spec", "template", "spec", "containers"), 0);
    assert_string_equal(kube_namespace(job), "home");
    assert_string_equal(lookups_find(bench->plan.lookups, &kube_jobs, cleanup)->namespace, "home");
    assert_string_equal(json_string_value(json_array_get(kube_get(container, "command"), 3)),
                        "s3://b/p/n");
    assert_int_equal(json_array_size(kube_get(container, "env")), 2);
    assert_null(kube_get(job, "spec", "template", "spec", "volumes"));
    assert_null(kube_get(job, "spec", "template", "spec", "labels"));
    assert_string_equal(kube_label(kube_get(job, "spec", "template"), "identity"), "true");
    /* Such an id gets no Job. */
    (void)json_object_set_new(kube_get(bench->object, "status"), "checkpointID",
                              json_string("$(AWS_REGION)"));
    expect_plan(bench, "patch dynamocheckpoints/one");
}

/* A snapshot that another one names stays, and so does one whose claim goes anyway. */
static void test_snapshot_stays(void **state)
{
    struct bench *bench = *state;

    delete_it(bench);
    knows(bench, &kube_jobs, JOB, NULL);
    bench->facts.shared = true;
    expect_plan(bench, "patch dynamocheckpoints/one");
    bench->facts.shared = false;
    knows(bench, &kube_persistent_volume_claims, "store", NULL);
    expect_plan(bench, "patch dynamocheckpoints/one");
    (void)json_object_del(json_object_get(bench->object, "metadata"), "finalizers");
    assert_true(checkpoint_is_settled(bench->object));
}

/* Only where it is asked for, and can be done. */
static void test_finalizer(void **state)
{
    struct bench *bench = *state;
    json_t *metadata = json_object_get(bench->object, "metadata");

    (void)json_object_set_new(
        metadata, "annotations",
        json_pack("{ss}", "nvidia.com/dynamo-checkpoint-deletion-policy", "Delete"));
    expect_plan(bench, "patch dynamocheckpoints/one");
    assert_null(kube_get(changes_body(bench->plan.changes, 0), "metadata", "finalizers"));
    bench->settings.cleanup_image = (char *)"i";
    bench->settings.cleanup_claim = (char *)"store";
    expect_plan(bench, "patch dynamocheckpoints/one");
    assert_non_null(kube_get(changes_body(bench->plan.changes, 0), "metadata", "finalizers"));
}

#define CASE(function) cmocka_unit_test_setup_teardown(function, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_first_looks),
        CASE(test_name_is_a_hash),
        CASE(test_job_is_made_once),
        CASE(test_worker_with_a_connector_fails_without_a_job),
        CASE(test_name_of_job_is_taken),
        CASE(test_id_is_taken),
        CASE(test_rehearsal),
        CASE(test_template_can_not_be_saved),
        CASE(test_invalid_job),
        CASE(test_forbidden_job),
        CASE(test_claim),
        CASE(test_ready_when_the_agent_says_so),
        CASE(test_no_confirmation),
        CASE(test_agent_refuses),
        CASE(test_job_was_deleted),
        CASE(test_pod_waits),
        CASE(test_after_the_end),
        CASE(test_removal),
        CASE(test_removal_from_object_store),
        CASE(test_snapshot_stays),
        CASE(test_finalizer),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
