/* SPDX-License-Identifier: Apache-2.0 */
/* Helpers for both back ends: they read JSON that a runtime wrote, and check the process that it
 * names. Private to src/host/container. */
#pragma once

#include <errno.h>
#include <jansson.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

#include "base/basic/error.h"
#include "host/container/runtime.h"

/* Limits for one JSON document (a spec or a state file): bytes, values and levels. */
#define RECORD_BYTES_MAXIMUM ((size_t)16 << 20)
#define RECORD_VALUES_MAXIMUM ((size_t)1 << 20)
#define RECORD_DEPTH_MAXIMUM ((size_t)64)

/* Parses a JSON object. `what` names it in messages. The caller releases the result with
 * json_decref(). Error: "container-record". */
int record_parse(const char *data, size_t length, const char *what, json_t **ret,
                 struct error *error);

/* Reads and parses a file below `directory`. Error: "container-record"; the result is -ENOENT if
 * the file doesn't exist. */
int runtime_record_read(int directory, const char *path, const char *what, json_t **ret,
                        struct error *error);

/* Returns a string member of an object, or NULL. */
const char *record_text(const json_t *object, const char *name);

/* Returns a copy without control characters, or NULL for NULL and "". The caller frees it. */
char *record_clean(const char *text);

/* Returns whether this can be the id of a container, which is also the name of a directory. */
bool record_is_id(const char *text);

/* Sets the error "container-record" and returns -EBADMSG. */
#define record_error(error, ...) \
    ((void)error_set(error, "container-record", 0, __VA_ARGS__), -EBADMSG)

/* Reads a process id from the member `name`; 0 if it is missing or not positive. Error:
 * "container-record". */
int record_pid(const json_t *object, const char *name, const char *what, pid_t *ret,
               struct error *error);

/* Checks that the process container->pid runs and is the container's. Sets start_time, and the
 * state CONTAINER_PAUSED if its control group is frozen. A known `start_time` must match. If it is
 * unknown (0), the process must be in the control group that the spec names, if any. Errors:
 * "container-not-running", "container-process", "container-record". */
int record_check_process(struct container *container, uint64_t start_time, struct error *error);

/* Sets the error "container-not-running" with a reason. Returns -ESRCH. */
int record_not_running(const struct container *container, const char *why, struct error *error);

/* Fills in the names of pod, container and image where they are still unknown: from the labels of a
 * kubelet, and from the annotations that containerd and CRI-O add to the spec. */
void record_fill_names(struct container *container);
