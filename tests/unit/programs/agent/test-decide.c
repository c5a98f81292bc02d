/* SPDX-License-Identifier: Apache-2.0 */
/* The next action for a request: single cases, then all combinations. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdlib.h>

#include <cmocka.h>

#include "programs/agent/node/decide.h"

static const struct decide_limits limits = {.capture_attempts = 3, .restore_attempts = 1};

enum { NOW = 1000000 };

struct scene {
    struct pod pod;
    struct pod_container container;
    struct pod_request request;
    struct task_view task;
};

/* A pod that is ready to be saved, or to be restored into. */
static struct scene scene_of(enum request_kind kind)
{
    return (struct scene){
        .pod = {.phase = POD_RUNNING, .ready = true, .initialized = true, .container_count = 1},
        .container = {.name = (char *)"main", .id = (char *)"c1", .running = true, .ready = true},
        .request = {.kind = kind, .protocol = PROTOCOL_STANDALONE, .container = "main"},
    };
}

static struct decision ask(struct scene *scene)
{
    scene->pod.containers = &scene->container;
    return decide(&scene->pod, &scene->request, &scene->task, &limits, NOW);
}

static void test_begins(void **state)
{
    struct scene capture = scene_of(REQUEST_CAPTURE), restore = scene_of(REQUEST_RESTORE);

    (void)state;
    assert_int_equal(ask(&capture).action, ACTION_BEGIN);
    assert_int_equal(ask(&restore).action, ACTION_BEGIN);
}

static void test_waits_for_readiness(void **state)
{
    struct scene scene = scene_of(REQUEST_CAPTURE);

    (void)state;
    scene.pod.ready = false;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.request.protocol = PROTOCOL_CONTROL; /* in this protocol the container has to be ready */
    assert_int_equal(ask(&scene).action, ACTION_BEGIN);
    scene.container.ready = false;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
}

static void test_restore_looks_early(void **state)
{
    struct scene scene = scene_of(REQUEST_RESTORE);

    (void)state;
    scene.pod.phase = POD_PENDING;
    scene.container.running = false;
    assert_int_equal(ask(&scene).action, ACTION_BEGIN);
    scene.pod.initialized = false;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
}

static void test_pause(void **state)
{
    struct scene scene = scene_of(REQUEST_CAPTURE);
    struct decision decision;

    (void)state;
    scene.task.not_before_usec = NOW + 5;
    decision = ask(&scene);
    assert_int_equal(decision.action, ACTION_NONE);
    assert_int_equal(decision.again_usec, NOW + 5);
}

/* Attempts that find no container are repeated less and less often while an image is pulled. */
static void test_container_after_long_pull(void **state)
{
    struct scene scene = scene_of(REQUEST_RESTORE);

    (void)state;
    scene.pod.phase = POD_PENDING;
    scene.task.not_before_usec = NOW + 5;
    scene.container.running = false;
    scene.container.id = NULL;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.container.running = true;
    scene.container.id = (char *)"c1";
    assert_int_equal(ask(&scene).action, ACTION_BEGIN);
    scene.task.begun_id = "c1"; /* that attempt has failed, too */
    assert_int_equal(ask(&scene).action, ACTION_NONE);
}

static void test_failed_container(void **state)
{
    struct scene scene = scene_of(REQUEST_CAPTURE);

    (void)state;
    scene.container.failed = true;
    scene.container.running = false;
    assert_int_equal(ask(&scene).action, ACTION_REFUSE);
}

static void test_bounded(void **state)
{
    struct scene scene = scene_of(REQUEST_RESTORE);

    (void)state;
    scene.task.attempts = 1;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.task.container_id = "c1";
    scene.task.state = TASK_FAILED;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
}

/* The kubelet has replaced the container of a failed restore. */
static void test_replaced_after_failure(void **state)
{
    struct scene scene = scene_of(REQUEST_RESTORE), capture = scene_of(REQUEST_CAPTURE);

    (void)state;
    scene.task.state = capture.task.state = TASK_FAILED;
    scene.task.container_id = capture.task.container_id = "c1";
    scene.container.id = capture.container.id = (char *)"c2";
    assert_int_equal(ask(&capture).action, ACTION_NONE);
    assert_int_equal(ask(&scene).action, ACTION_RETRY);
    scene.container.running = false; /* the kubelet pauses before it starts the container */
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.container.running = true;
    scene.task.permanent = true;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.task.permanent = false;
    scene.task.retries = RETRIES_MAXIMUM;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
}

/* A result may come before the status of the pod that has its container. */
static void test_old_status(void **state)
{
    struct scene scene = scene_of(REQUEST_RESTORE);

    (void)state;
    scene.task.state = TASK_FAILED;
    scene.task.begun_id = "c1";
    scene.task.container_id = "c2";
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.container.id = (char *)"c2";
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.container.id = (char *)"c3";
    assert_int_equal(ask(&scene).action, ACTION_RETRY);
    scene.task.container_id = NULL; /* its operation was killed */
    assert_int_equal(ask(&scene).action, ACTION_RETRY);
    scene.task.begun_id = NULL; /* or has not found a container */
    assert_int_equal(ask(&scene).action, ACTION_RETRY);
}

static void test_replaced_after_success(void **state)
{
    struct scene scene = scene_of(REQUEST_RESTORE);

    (void)state;
    scene.task.state = TASK_DONE;
    scene.task.container_id = "c1";
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.container.id = (char *)"c2";
    assert_int_equal(ask(&scene).action, ACTION_FORGET);
}

static void test_deleted(void **state)
{
    struct scene scene = scene_of(REQUEST_CAPTURE);

    (void)state;
    scene.pod.deleted = true;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.task.state = TASK_RUNNING;
    assert_int_equal(ask(&scene).action, ACTION_CANCEL);
    scene.task.cancelled = true;
    assert_int_equal(ask(&scene).action, ACTION_NONE);
    scene.task.state = TASK_QUEUED;
    assert_int_equal(ask(&scene).action, ACTION_CANCEL);
}

/* A capture that has begun gets a final result, even if its pod ends between two attempts. */
static void test_given_up(void **state)
{
    struct scene capture = scene_of(REQUEST_CAPTURE), restore = scene_of(REQUEST_RESTORE);

    (void)state;
    capture.task.attempts = restore.task.attempts = 1;
    capture.task.not_before_usec = NOW + 5;
    capture.pod.phase = restore.pod.phase = POD_ENDED;
    assert_int_equal(ask(&capture).action, ACTION_GIVE_UP);
    assert_int_equal(ask(&restore).action, ACTION_NONE);
    capture.pod.phase = POD_RUNNING;
    capture.pod.deleted = true;
    assert_int_equal(ask(&capture).action, ACTION_GIVE_UP);
    capture.task.state = TASK_FAILED;
    assert_int_equal(ask(&capture).action, ACTION_NONE);
    capture.task = scene_of(REQUEST_CAPTURE).task;
    capture.task.interrupted = true;
    assert_int_equal(ask(&capture).action, ACTION_NONE); /* its Job creates another pod */
    capture.pod.deleted = false;
    capture.pod.phase = POD_ENDED;
    assert_int_equal(ask(&capture).action, ACTION_GIVE_UP);
}

/* All combinations: nothing begins twice, or for a pod that ends. */
static void test_all(void **state)
{
    (void)state;
    for (unsigned bits = 0; bits < 1U << 10; bits++) {
        for (int task_state = TASK_IDLE; task_state <= TASK_FAILED; task_state++) {
            struct scene scene = scene_of(bits & 1 ? REQUEST_CAPTURE : REQUEST_RESTORE);
            struct decision decision;

            scene.pod.deleted = bits & 2;
            scene.pod.ready = bits & 4;
            scene.pod.phase = bits & 8 ? POD_ENDED : POD_RUNNING;
            scene.container.running = bits & 16;
            scene.container.failed = bits & 32;
            scene.task.attempts = bits & 64 ? 3 : 0;
            scene.task.cancelled = bits & 128;
            scene.request.protocol = bits & 256 ? PROTOCOL_CONTROL : PROTOCOL_SIGNALS;
            scene.task.container_id = bits & 512 ? "c0" : NULL;
            scene.task.state = (enum task_state)task_state;
            decision = ask(&scene);
            if (decision.action == ACTION_BEGIN) {
                assert_int_equal(task_state, TASK_IDLE);
                assert_false(scene.pod.deleted);
                assert_int_not_equal(scene.pod.phase, POD_ENDED);
                assert_int_equal(scene.task.attempts, 0);
                assert_true(scene.container.running);
            }
            if (decision.action == ACTION_GIVE_UP) {
                assert_int_equal(task_state, TASK_IDLE);
                assert_true(scene.pod.deleted || scene.pod.phase == POD_ENDED);
            }
            if (decision.action == ACTION_FORGET)
                assert_int_equal(task_state, TASK_DONE);
            if (decision.action == ACTION_RETRY)
                assert_int_equal(task_state, TASK_FAILED);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_begins),
        cmocka_unit_test(test_waits_for_readiness),
        cmocka_unit_test(test_restore_looks_early),
        cmocka_unit_test(test_pause),
        cmocka_unit_test(test_container_after_long_pull),
        cmocka_unit_test(test_failed_container),
        cmocka_unit_test(test_bounded),
        cmocka_unit_test(test_replaced_after_success),
        cmocka_unit_test(test_replaced_after_failure),
        cmocka_unit_test(test_old_status),
        cmocka_unit_test(test_deleted),
        cmocka_unit_test(test_given_up),
        cmocka_unit_test(test_all),
    };

    return cmocka_run_group_tests(tests, NULL, NULL);
}
