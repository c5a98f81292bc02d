/* SPDX-License-Identifier: Apache-2.0 */
/* Pods and a status, on which the operator decides without a cluster. */
#pragma once

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

#include <cmocka.h>

#include "base/basic/text.h"
#include "programs/operator/auto/decide.h"

#define SECOND ((int64_t)1000000)
#define MINUTE (60 * SECOND)
#define ID "auto-0123456789ab-01234567"

enum { PODS = 40, NO_ANSWER = -1 };

struct bench {
    struct auto_status status;
    struct auto_facts facts;
    struct auto_pod pods[PODS];
    const struct auto_pod *list[PODS];
    char names[PODS][8];
    const struct auto_pod *newer; /* what the API server has instead of the cached pod */
    int64_t due;
    char event[32]; /* the last one */
};

static inline const struct auto_pod *current(const char *name, void *context)
{
    const struct bench *bench = context;

    if (bench->newer && text_equal(bench->newer->name, name))
        return bench->newer;
    for (size_t i = 0; i < bench->facts.pod_count; i++) {
        if (text_equal(bench->pods[i].name, name))
            return &bench->pods[i];
    }
    return NULL;
}

static inline void event(enum kube_event_type type, const char *reason, const char *message,
                         void *context)
{
    struct bench *bench = context;

    (void)type;
    (void)message;
    AUTO_COPY(bench->event, reason);
}

static inline int set_up(void **state)
{
    struct bench *bench = allocate(sizeof *bench);

    bench->facts = (struct auto_facts){.id = ID,
                                       .now_usec = 1800000000 * SECOND,
                                       .pods = bench->list,
                                       .current = current,
                                       .event = event,
                                       .context = bench};
    *state = bench;
    return 0;
}

static inline int tear_down(void **state)
{
    free(*state);
    return 0;
}

/* The status goes through its JSON, as it does in a cluster. */
static inline void decide(struct bench *bench)
{
    json_auto_t *object = NULL;

    bench->due = auto_decide_status(&bench->status, &bench->facts);
    object = json_pack("{so}", "status", auto_status_format(&bench->status));
    auto_status_read(object, &bench->status);
}

static inline int answer(struct bench *bench, struct auto_pod *pod)
{
    struct auto_answer given;

    if (!auto_decide_answer(&bench->status, pod, bench->facts.now_usec, &given))
        return NO_ANSWER;
    pod->answered = true;
    pod->answer = given;
    return (int)given.action;
}

static inline struct auto_pod *add_pod(struct bench *bench, const char *node)
{
    size_t i = bench->facts.pod_count++;
    struct auto_pod *pod = &bench->pods[i];

    assert_true(i < PODS);
    (void)snprintf(bench->names[i], sizeof bench->names[i], "p%u", (unsigned)i % PODS);
    *pod = (struct auto_pod){.name = bench->names[i],
                             .uid = bench->names[i],
                             .workload = bench->names[i],
                             .reported = true,
                             .report = {.id = ID, .serial = 1, .state = AUTO_WAITING}};
    AUTO_COPY(pod->node, node);
    bench->list[i] = pod;
    return pod;
}

static inline int ask(struct bench *bench, struct auto_pod *pod)
{
    decide(bench);
    return answer(bench, pod);
}

static inline void finish(struct bench *bench, struct auto_pod *pod, enum auto_state state,
                          uint64_t version, const char *code)
{
    pod->report.state = state;
    pod->report.version = version;
    pod->report.problem = auto_problem_of(code, "why");
    decide(bench);
    pod->counted = pod->report.serial;
}

static inline void save(struct bench *bench, struct auto_pod *pod, uint64_t version)
{
    assert_int_equal(ask(bench, pod), AUTO_SAVE);
    finish(bench, pod, AUTO_SAVED, version, "");
}

/* `code`: "" for a success. */
static inline void restore(struct bench *bench, const char *node, const char *code)
{
    struct auto_pod *pod = add_pod(bench, node);

    assert_int_equal(ask(bench, pod), AUTO_RESTORE);
    finish(bench, pod, *code ? AUTO_NOT_RESTORED : AUTO_RESTORED, pod->answer.version, code);
}

static inline struct auto_pod *find_outdated(struct bench *bench, uint64_t version)
{
    struct auto_pod *pod = add_pod(bench, "a");

    pod->report.outdated = version;
    pod->report.why_outdated = auto_problem_of("snapshot-damaged", "why");
    return pod;
}
