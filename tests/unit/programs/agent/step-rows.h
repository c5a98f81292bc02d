/* SPDX-License-Identifier: Apache-2.0 */
/* Tables of events for node_step(), each with the effects that it has to have. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

#include "programs/agent/node/step.h"

enum { SECOND = 1000000 };

extern const struct agent_settings step_settings;

enum {
    POD_GONE = 1,
    POD_STARTS,
    POD_READY,
    POD_TERMINATES,
    POD_OF_TWO, /* restores the containers "main" and "side" */
    POD_SUCCEEDS,
    POD_LOST_PROXY, /* another container has failed */
    POD_PULLS,
    POD_CRASHED,
    POD_FAILED
};

/* An event of a table, and its effects. */
struct row {
    unsigned at_sec;
    enum event_kind event;
    const char *key;       /* of a pod, a task or an operation */
    const char *result;    /* of an operation: its code, or "ok" */
    int pod;               /* how the pod is */
    enum request_kind ask; /* what it asks for */
    bool final;            /* of a report */
    const char *effects;
    const char *id; /* of the container; NULL: "c1"; "": the operation did not find it */
};

/* Hands the event of a row to the node. The caller frees the effects. */
struct effect *take_row(struct node *node, const struct row *row);

/* "begin a.main.capture.1; check a at 3 s; …" The caller frees it. */
char *effects_text(const struct effect *effects);

/* Begins with an empty node. Fails at the first row with other effects. */
void expect_rows(const struct row *rows, size_t count);

#define EXPECT_ROWS(rows) expect_rows((rows), sizeof(rows) / sizeof(rows)[0])

#define JOURNAL_READ                               \
    {                                              \
        .event = EVENT_JOURNAL_READ, .effects = "" \
    }
