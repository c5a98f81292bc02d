/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/operations/waiting.h"

#include <errno.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/interrupt.h"
#include "base/http/printable.h"
#include "base/protocol/vocabulary.h"
#include "kube/client/object.h"
#include "programs/agent/operations/notify.h"

enum { POLL_LEAST_MSEC = 20, POLL_MOST_MSEC = 100, REASON_MAXIMUM = 1000 };

/* This polls, because containerd 1.7 delivers each event of a container to one client only, and
 * that must be the kubelet. A container that needs an image comes minutes later, so the pause grows
 * with the time that has passed, by a sixteenth of it. */
static void pause_before_next_look(uint64_t start)
{
    uint64_t pause = (clock_now_usec() - start) / 1000 / 16;

    if (pause < POLL_LEAST_MSEC)
        pause = POLL_LEAST_MSEC;
    clock_sleep_msec(pause < POLL_MOST_MSEC ? (unsigned)pause : POLL_MOST_MSEC);
}

int operation_await_container(struct operation *operation, struct error *error)
{
    uint64_t start = clock_now_usec();

    for (;;) {
        struct error problem = ERROR_INIT;
        int r = operation_find_container(operation, &problem);

        if (r == 0)
            return 0;
        if (!json_is_true(json_object_get(operation->result, "not_running")) ||
            clock_seconds_since(start) >= operation->settings->container_wait_sec) {
            error_move(error, &problem);
            return r;
        }
        error_done(&problem);
        r = interrupt_check(error);
        if (r < 0)
            return r;
        pause_before_next_look(start);
    }
}

int operation_report_undecided(struct operation *operation, struct error *error)
{
    (void)json_object_set_new(operation->result, "not_running", json_true());
    return error_set(error, "container-not-running", EAGAIN,
                     "The first process of container '%s' has not decided yet what it starts",
                     operation->order->container);
}

/* The entry point has left its reason in the control directory. */
static int report_cold_start(const struct operation *operation, struct error *error)
{
    const struct order *order = operation->order;
    CLEANUP(close_fd)
    int fd = order->control ? notify_open_sentinel(&operation->container, order->control,
                                                   SENTINEL_COLD_START, false, NULL)
                            : -1;
    char text[REASON_MAXIMUM];
    ssize_t length = fd < 0 ? 0 : read(fd, text, sizeof text);
    CLEANUP(free_ptr)
    char *reason = printable_copy(text, length > 0 ? (size_t)length : 0, sizeof text);

    return error_set(error, "target-started", 0, "Container '%s' has started its program %s%s%s",
                     order->container,
                     order->starts_source ? "before its save could begin, so a later one is saved"
                                          : "without a restore",
                     *reason ? ": " : "", reason);
}

static int report_unhooked(const struct operation *operation, struct error *error)
{
    const char *program = json_string_value(
        json_array_get(kube_get(operation->container.spec, "process", "args"), 0));

    return error_set(error, "target-command", 0,
                     "Container '%s' has started '%.200s' without waiting for a restore",
                     operation->order->container, program ? program : "");
}

int operation_report_started(const struct operation *operation, enum target_use use,
                             struct error *error)
{
    return use == TARGET_UNHOOKED || use == TARGET_SLEEPS ? report_unhooked(operation, error)
                                                          : report_cold_start(operation, error);
}
