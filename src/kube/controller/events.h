/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Events of core/v1, which `kubectl describe` shows. They are written in the background, and errors
 * are only counted. To limit the load of the API server, an event that repeats within ten minutes
 * increases the count of the first one, and each object can have a burst of 25 events and then one
 * every ten seconds. At most 64 events wait to be written; further ones are dropped.
 */
#pragma once

#include <jansson.h>
#include <stdint.h>

#include "kube/client/client.h"

struct kube_recorder;

/* `component`: the program that reports, such as "snapshot-agent"; `instance`: the name of its
 * node. */
struct kube_recorder *kube_recorder_new(struct kube_client *client, const char *component,
                                        const char *instance);

void kube_recorder_free(struct kube_recorder *recorder);

/* The object of an event. Texts are copied. */
struct kube_involved {
    const char *api_version; /* "v1" */
    const char *kind;        /* "Pod" */
    const char
        *namespace; /* NULL or "" without a namespace; the event is then created in "default" */
    const char *name;
    const char *uid;
};

enum kube_event_type { KUBE_EVENT_NORMAL, KUBE_EVENT_WARNING };

/* `reason`: one word in CamelCase; the message is truncated to 1,024 bytes. */
void kube_event(struct kube_recorder *recorder, const struct kube_involved *involved,
                enum kube_event_type type, const char *reason, const char *format, ...)
    __attribute__((format(printf, 5, 6)));

struct kube_recorder_counts {
    uint64_t written, counted_up, dropped, failed;
};

struct kube_recorder_counts kube_recorder_counts(const struct kube_recorder *recorder);
