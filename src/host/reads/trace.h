/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Follows the paths that a process and its descendants use. fanotify(7) reports neither a lookup
 * that fails nor the links that a path leads through, so this uses tracepoints. They make each
 * system call of the machine a little slower, so a trace lasts only as long as a start.
 */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"
#include "host/reads/trace-events.h"

struct trace;

/* `process`: its open /proc/PID. The trace ends with trace_free(), or with this process. Error:
 * "reads-unknown". */
int trace_start(int process, struct trace **ret_trace, struct error *error);
void trace_free(struct trace *trace);

/* It is readable when there are events. Returns -1 for NULL. */
int trace_descriptor(const struct trace *trace);

/* `path` is what follows the event, or "". Returns false to get no further events. */
typedef bool trace_handler(const struct trace_event *event, const char *path, void *context);

/* Handles the events that have occurred until now, and later ones that would fill the ring
 * meanwhile. Error: "reads-unknown", if some were lost. */
int trace_read(struct trace *trace, trace_handler *handle, void *context, struct error *error);
