/* SPDX-License-Identifier: Apache-2.0 */
/* An order to restore: waits for the container, restores into it, and notifies the workload. */
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/catalogue.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/interrupt.h"
#include "base/basic/lock.h"
#include "base/basic/text.h"
#include "base/http/printable.h"
#include "base/proc/ending.h"
#include "base/proc/namespaces.h"
#include "base/proc/process.h"
#include "base/protocol/vocabulary.h"
#include "host/container/view.h"
#include "kube/client/object.h"
#include "operations/restore/container/restore.h"
#include "programs/agent/operations/notify.h"
#include "programs/agent/operations/operation.h"
#include "programs/agent/operations/restore-context.h"
#include "programs/agent/operations/target.h"

enum { POLL_LEAST_MSEC = 20, POLL_MOST_MSEC = 500, LIVES_MSEC = 1000, REAP_MSEC = 300 };
enum { REASON_MAXIMUM = 1000 };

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

/* A restore begins before the kubelet reports that the container runs. */
static int wait_for_container(struct operation *operation, struct error *error)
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

/* The workload must not see the result of an earlier restore. */
static int remove_old_sentinels(const struct operation *operation, struct error *error)
{
    static const char *const names[] = {SENTINEL_RESTORED, SENTINEL_RESTORED_COPY, SENTINEL_FAILED};
    const struct order *order = operation->order;
    int r = 0;

    for (size_t i = 0; order->control && r == 0 && i < sizeof names / sizeof names[0]; i++) {
        CLEANUP(free_ptr) char *path = text_format("%s/%s", order->control, names[i]);

        r = notify_remove_file(&operation->container, path, error);
    }
    return r;
}

struct container_restore_request operation_restore_request(struct operation *operation,
                                                           const char *reference)
{
    const struct order *order = operation->order;

    return (struct container_restore_request){
        .options = {.store = operation->store,
                    /* Not the store: pods can write to it, and it may be read-only. */
                    .state = operation->settings->state_directory,
                    .reference = reference,
                    .replica = order->replica,
                    .timeout_seconds = operation->settings->restore_timeout_sec,
                    .reporter = &operation->reporter},
        .target = operation->container.pid,
        .image = operation->container.image,
        .image_digest = operation->container.image_digest,
        .any_image = operation->settings->any_image || order->any_image,
        .any_files = operation->settings->any_files,
        /* Sources and targets have different volumes, for example the one for the signal file. */
        .any_volumes = true,
        /* The replicas of a pod share their volumes. A log there is longer as soon as the first of
         * them runs. */
        .append_output = operation->settings->append_output,
        .waits = operation->target_waits,
        .marker = order->marker,
        .check = operation_check_template,
        .check_context = operation,
    };
}

/* Shows the entry point that an agent works for it, for as long as this process or the guard of its
 * restore lives. Returns the descriptor of the locked file. */
static int lock_progress_file(const struct operation *operation, struct error *error)
{
    CLEANUP(close_fd)
    int fd = notify_open_sentinel(&operation->container, operation->order->control,
                                  SENTINEL_PROGRESS, true, error);
    int r = fd < 0 ? fd : lock_wait(fd, error);

    return r < 0 ? r : steal_fd(&fd);
}

/* Files that an earlier attempt has left would stay after a failure of this one, and be mixed with
 * the snapshot's after a success. The entry point replaces such a container. */
static int check_no_leftovers(int progress_file, struct error *error)
{
    struct stat st;

    if (fstat(progress_file, &st) == 0 && st.st_size == 0)
        return 0;
    return error_set(error, "target-leftovers", 0,
                     "An earlier restore was killed, and has left its files in the container");
}

static int restore_snapshot(struct operation *operation, const int *progress_file,
                            struct error *error)
{
    const struct order *order = operation->order;
    CLEANUP(free_ptr) char *reference = order_reference(order->id, order->version);
    struct container_restore_request request = operation_restore_request(operation, reference);
    struct container_restore_result result = {0};
    int r;

    request.progress_file = progress_file;
    r = container_restore_run(&request, &result, error);
    if (r < 0)
        return r;
    (void)json_object_set_new(operation->result, "snapshot", json_string(result.reference));
    (void)json_object_set_new(operation->result, "seconds", json_real(result.seconds));
    (void)json_object_set_new(operation->result, "pid", json_integer(result.pid));
    (void)json_object_set_new(operation->result, "container_pid", json_integer(result.inner_pid));
    (void)json_object_set(operation->result, "phases", result.phases);
    container_restore_result_done(&result);
    return 0;
}

static int prepare_and_restore(struct operation *operation, struct error *error)
{
    CLEANUP(close_fd) int progress_file = -1;
    int r = 0;

    if (operation->order->control && operation->target_waits) {
        r = progress_file = lock_progress_file(operation, error);
        if (r >= 0)
            r = check_no_leftovers(progress_file, error);
    }
    if (r == 0)
        r = remove_old_sentinels(operation, error);
    if (r == 0)
        r = operation_open_store(operation, error);
    return r < 0 ? r
                 : restore_snapshot(operation, progress_file < 0 ? NULL : &progress_file, error);
}

/* Must precede the sentinel: the workload reads its new environment as soon as it finds that. */
static void write_context(struct operation *operation)
{
    struct error error = ERROR_INIT;

    if (restore_context_write(&operation->container, operation->order->control, &error) < 0)
        operation_note(operation, "The restored workload does not learn its new environment: %s",
                       error.message);
    error_done(&error);
}

static void notify_success(struct operation *operation)
{
    const struct order *order = operation->order;
    pid_t inner = (pid_t)json_integer_value(json_object_get(operation->result, "container_pid"));
    CLEANUP(free_ptr) char *text = text_format("pid=%d\n", (int)inner);
    struct error error = ERROR_INIT;
    int r = 0;

    if (order->control) {
        write_context(operation);
        r = notify_sentinel(&operation->container, order->control, SENTINEL_RESTORED, text, &error);
        if (r == 0)
            r = notify_sentinel(&operation->container, order->control, SENTINEL_RESTORED_COPY, text,
                                &error);
    }
    if (r == 0 && order->signals) {
        struct container restored = {
            .id = operation->container.id,
            .name = operation->container.name,
            .pid = (pid_t)json_integer_value(json_object_get(operation->result, "pid")),
        };
        struct process process = PROCESS_INIT;

        r = process_read(restored.pid, &process, &error);
        restored.start_time = process.start_time;
        process_done(&process);
        if (r == 0)
            r = notify_signal(&restored, SIGCONT, &error);
    }
    /* The processes run, so a failure to notify the workload is only a warning. */
    if (r < 0)
        operation_note(operation, "Could not notify the restored workload: %s", error.message);
    error_done(&error);
}

/* The pod can become ready while check_program_lives() waits: the kubelet probes it again as soon
 * as an annotation of the agent changes. */
static void report_running(const struct operation *operation)
{
    CLEANUP(free_ptr) char *text = json_dumps(operation->result, JSON_COMPACT);
    CLEANUP(free_ptr) char *line = text_format("%s\n", text);

    /* The agent may have ended. The next one finds the result in the journal. */
    (void)send(operation->progress, line, strlen(line), MSG_DONTWAIT | MSG_NOSIGNAL);
}

/* A program that ends right after its restore is a failure. */
static int check_program_lives(struct operation *operation, struct error *error)
{
    pid_t pid = (pid_t)json_integer_value(json_object_get(operation->result, "pid"));
    CLEANUP(free_ptr) char *end = NULL;
    int status = 0, r = process_await_end(pid, LIVES_MSEC, &status);

    if (r == 0 || (r == 1 && status == 0))
        return 0;
    /* An entry point reaps the program and exits with its status. A command that only sleeps does
     * not, so the container would run without the program. Kernels before 6.15 don't announce that
     * a process was reaped, so the parent has a fixed time for it. */
    clock_sleep_msec(REAP_MSEC);
    if (process_await_end(pid, 0, &status) == 1) {
        (void)remove_old_sentinels(operation, NULL);
        end = process_end_text(status);
        return error_set(error, "restored-ended", 0, "The restored program ended at once, %s", end);
    }
    if (container_is_first(operation->container.pid))
        operation_note(operation, "The restored program ended within a second. The container's "
                                  "first process has its exit status, and still runs");
    return 0;
}

/* `reason`: "MESSAGE [CODE]" */
static int send_failure(struct operation *operation, const char *reason, bool final,
                        struct error *error)
{
    const struct order *order = operation->order;
    CLEANUP(free_ptr)
    char *text = text_format("%s\n%s", reason, final ? SENTINEL_FAILED_FINAL : "");
    pid_t restored;
    enum target_use use = target_await_use(&operation->container, &restored);
    bool waits = use == TARGET_WAITS;
    int r = 0;

    if (order->control)
        r = notify_sentinel(&operation->container, order->control, SENTINEL_FAILED, text, error);
    else if (waits)
        r = notify_file(&operation->container, CONTROL_DIRECTORY "/" SENTINEL_FAILED, text, error);
    /* An entry point that waits for a restore starts the program normally when it finds the
     * sentinel. A command that only sleeps does not look for it, so it is killed. All others have a
     * program that runs, whatever became of this attempt. */
    if (r == 0 && order->kill && (use == TARGET_SLEEPS || use == TARGET_UNDECIDED)) {
        r = notify_signal(&operation->container, SIGKILL, error);
        if (r == 0)
            (void)json_object_set_new(operation->result, "ended", json_true());
    }
    return r;
}

int operation_notify_restore(struct operation *operation, struct error *error)
{
    const struct order *order = operation->order;

    return send_failure(operation, order->problem ? order->problem : "The reason is not known",
                        order->final, error);
}

static void notify_failure(struct operation *operation, const struct error *failure)
{
    CLEANUP(free_ptr) char *reason = text_format("%s [%s]", failure->message, failure->code);
    bool final = operation->order->final || code_has(failure->code, RETRY_NEVER_IN_POD);
    struct error error = ERROR_INIT;

    if (send_failure(operation, reason, final, &error) < 0)
        operation_note(operation, "Could not notify the workload: %s", error.message);
    error_done(&error);
}

/* No attempt: the reconciler repeats the order. */
static int not_started(struct operation *operation, struct error *error)
{
    (void)json_object_set_new(operation->result, "not_running", json_true());
    return error_set(error, "container-not-running", EAGAIN,
                     "The first process of container '%s' has not decided yet what it starts",
                     operation->order->container);
}

/* The container needs no restore. Its program may have been restored by an operation that was
 * killed before it notified it, so this does that again. */
static int nothing_to_do(struct operation *operation, pid_t restored)
{
    pid_t inner = 0;

    if (operation->order->leave_alone) {
        (void)json_object_set_new(operation->result, "already", json_true());
        return 0;
    }
    if (restored && namespace_pid_to_inner(operation->container.pid, restored, &inner, NULL) == 0) {
        (void)json_object_set_new(operation->result, "pid", json_integer(restored));
        (void)json_object_set_new(operation->result, "container_pid", json_integer(inner));
        notify_success(operation);
    }
    return 0;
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

    return error_set(error, "target-started", 0,
                     "Container '%s' has started its program without a restore%s%s",
                     order->container, *reason ? ": " : "", reason);
}

static int report_unhooked(const struct operation *operation, struct error *error)
{
    const char *program = json_string_value(
        json_array_get(kube_get(operation->container.spec, "process", "args"), 0));

    return error_set(error, "target-command", 0,
                     "Container '%s' has started '%.200s' without waiting for a restore",
                     operation->order->container, program ? program : "");
}

static int check_and_restore(struct operation *operation, enum target_use use, struct error *error)
{
    int r = operation_check_request(operation, error);

    if (r == 0 && use == TARGET_SERVES)
        r = report_cold_start(operation, error);
    if (r == 0 && use == TARGET_UNHOOKED)
        r = report_unhooked(operation, error);
    operation->target_waits = use == TARGET_WAITS;
    return r < 0 ? r : prepare_and_restore(operation, error);
}

int operation_restore(struct operation *operation, struct error *error)
{
    bool leave_alone = operation->order->leave_alone;
    struct error failure = ERROR_INIT;
    enum target_use use;
    pid_t restored;
    int r;

    r = wait_for_container(operation, error);
    if (r == 0)
        r = operation_check_pod(operation, error);
    if (r < 0)
        return r;
    use = target_await_use(&operation->container, &restored);
    if (use == TARGET_UNDECIDED || (use == TARGET_ALONE && !leave_alone))
        return not_started(operation, error);
    if (use == TARGET_RESTORED || (use != TARGET_WAITS && leave_alone))
        return nothing_to_do(operation, restored);
    r = check_and_restore(operation, use, &failure);
    if (r == 0) {
        notify_success(operation);
        report_running(operation);
        r = check_program_lives(operation, &failure);
    }
    if (r < 0 && operation_is_final(operation, &failure))
        notify_failure(operation, &failure);
    if (r < 0)
        error_move(error, &failure);
    return r;
}
