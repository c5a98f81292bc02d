/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/attempt.h"

#include <errno.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/error-json.h"
#include "base/basic/interrupt.h"
#include "base/basic/ipc.h"
#include "base/basic/json-build.h"
#include "base/proc/thread-id.h"
#include "host/engine/client-port.h"
#include "programs/snapshotctl/auto/notify.h"

enum { MESSAGE_MAXIMUM = 64 << 10, TEXT_MAXIMUM = 4000 };

/* Drops the reference. The other side may be gone. */
static void send_attempt_message(int socket, json_t *message)
{
    CLEANUP(free_ptr) char *text = json_dumps(message, JSON_COMPACT);

    json_decref(message);
    if (text)
        (void)ipc_send(socket, text, strlen(text), NULL, 0);
}

/* Returns what ipc_receive() does. The message is a new reference, or NULL. */
static ssize_t receive_attempt_message(int socket, int timeout_msec, json_t **ret_message)
{
    CLEANUP(free_ptr) char *text = allocate(MESSAGE_MAXIMUM);
    const ssize_t length = ipc_receive(socket, text, MESSAGE_MAXIMUM, NULL, 0, timeout_msec);

    *ret_message = length > 0 ? json_loadb(text, (size_t)length, 0, NULL) : NULL;
    return length;
}

/* Has a "code" unless `failure` is empty. */
static json_t *describe_failure(const struct error *failure)
{
    json_t *object = json_object();

    if (failure->code) {
        CLEANUP(free_ptr) char *message = text_format("%.*s", TEXT_MAXIMUM, failure->message);

        error_to_json(&(struct error){.code = failure->code, .message = message}, object);
    }
    return object;
}

static int read_failure(const json_t *object, struct error *error)
{
    return json_object_get(object, "code") ? error_from_json(object, error) : 0;
}

static void send_attempt_note(struct reporter *reporter, const char *message)
{
    CLEANUP(free_ptr) char *text = text_to_utf8(message);

    send_attempt_message(((struct attempt_child *)reporter)->socket,
                         json_build("{ss}", "note", text));
}

void attempt_send_stage(const struct attempt_child *child, enum attempt_stage stage)
{
    send_attempt_message(child->socket, json_build("{si}", "stage", (int)stage));
}

void attempt_send_values(const struct attempt_child *child, json_t *values)
{
    send_attempt_message(child->socket, json_build("{so}", "values", values));
}

void attempt_send_end(const struct attempt_child *child, const struct error *failure)
{
    send_attempt_message(child->socket, json_build("{so}", "end", describe_failure(failure)));
}

int attempt_close_gate(const struct attempt_child *child, const json_t *recipe, struct error *error)
{
    json_auto_t *answer = NULL;
    uint16_t port = 0;
    int r = recipe_client_port(recipe, &port, error);

    if (r < 0 || port == 0)
        return r;
    send_attempt_message(child->socket, json_build("{si}", "port", (int)port));
    if (receive_attempt_message(child->socket, IPC_WAIT_FOREVER, &answer) <= 0)
        return error_set(error, "interrupted", EINTR, "snapshotctl has ended");
    return read_failure(answer, error);
}

struct attempt_call {
    const struct attempt *attempt;
    attempt_function *function;
    struct attempt_child child;
};

static int run_attempt_child(void *context)
{
    struct attempt_call *call = context;
    const struct attempt *attempt = call->attempt;

    interrupt_catch();
    (void)prctl(PR_SET_NAME, "stasis-auto");
    foreground_close_in_child(attempt->foreground);
    (void)close(attempt->gate->packets);
    (void)close(attempt->gate->table);
    (void)close(attempt->socket);
    call->function(&call->child);
    return 0;
}

void attempt_start(struct attempt *attempt, unsigned flags, attempt_function *function,
                   const void *context)
{
    static const struct reporter_operations notes = {.note = send_attempt_note};
    struct attempt_call call = {
        attempt, function, {.reporter.operations = &notes, .socket = -1, .context = context}};
    int r = ipc_pair(&attempt->socket, &call.child.socket);
    pid_t pid = r < 0 ? r : child_start(flags | CHILD_OWN_SESSION, run_attempt_child, &call);

    close_fd(&call.child.socket);
    attempt->values = json_object();
    attempt->process = pid < 0 ? pid : pidfd_of(pid);
    attempt->foreground->interrupted = attempt->process;
    if (attempt->process >= 0)
        return;
    (void)error_set(&attempt->failure, "operation-lost", attempt->process, "Can't start a process");
    child_kill(&pid);
    close_fd(&attempt->socket);
    attempt->has_ended = true;
}

static void answer_port(const struct attempt *attempt, uint16_t port)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;

    (void)port_gate_close(attempt->gate, port, &failure);
    send_attempt_message(attempt->socket, describe_failure(&failure));
}

static void set_attempt_stage(struct attempt *attempt, enum attempt_stage stage)
{
    attempt->stage = stage;
    foreground_defer_signals(attempt->foreground,
                             stage == ATTEMPT_WARM || stage == ATTEMPT_PREPARED);
    if (stage != ATTEMPT_AWAKE)
        return;
    port_gate_open(attempt->gate);
    notify_ready();
    attempt->awake_usec = clock_now_usec();
    attempt->foreground->interrupted = -1;
}

static void end_attempt(struct attempt *attempt, const json_t *failure)
{
    if (attempt->has_ended)
        return;
    attempt->has_ended = true;
    attempt->foreground->interrupted = -1;
    foreground_defer_signals(attempt->foreground, false);
    if (failure)
        (void)read_failure(failure, &attempt->failure);
    else
        (void)error_set(&attempt->failure, "operation-lost", 0,
                        "The process for that was killed, or has crashed");
}

static void handle_attempt_message(struct attempt *attempt)
{
    json_auto_t *message = NULL;
    const ssize_t length = receive_attempt_message(attempt->socket, 0, &message);
    json_t *value;

    /* The waker has the socket, too. So this comes only when nobody is left to wake the source. */
    if (length == 0 || length == -ECONNRESET) {
        close_fd(&attempt->socket);
        end_attempt(attempt, NULL);
    }
    if ((value = json_object_get(message, "note")))
        (void)json_array_append(attempt->notes, value);
    if ((value = json_object_get(message, "port")))
        answer_port(attempt, (uint16_t)json_integer_value(value));
    if ((value = json_object_get(message, "stage")))
        set_attempt_stage(attempt, (enum attempt_stage)json_integer_value(value));
    if ((value = json_object_get(message, "values")))
        (void)json_object_update(attempt->values, value);
    if ((value = json_object_get(message, "end")))
        end_attempt(attempt, value);
}

/* `timeout_msec`: as for poll(2). */
static void attempt_step(struct attempt *attempt, int timeout_msec)
{
    const int gate_msec = port_gate_timeout(attempt->gate);
    struct pollfd waits[] = {{.fd = attempt->gate->packets, .events = POLLIN},
                             {.fd = attempt->socket, .events = POLLIN},
                             {.fd = attempt->process, .events = POLLIN}};

    foreground_wait(attempt->foreground, waits, sizeof waits / sizeof *waits,
                    timeout_msec < 0 || (gate_msec >= 0 && gate_msec < timeout_msec)
                        ? gate_msec
                        : timeout_msec);
    if (waits[0].revents || port_gate_timeout(attempt->gate) == 0)
        port_gate_answer(attempt->gate);
    if (attempt->saves && attempt->gate->has_leaked)
        foreground_interrupt_child(attempt->foreground);
    if (waits[1].revents)
        handle_attempt_message(attempt);
    if (waits[2].revents) {
        attempt->foreground->interrupted = -1;
        close_fd(&attempt->process);
    }
}

void attempt_await_result(struct attempt *attempt)
{
    while (!attempt->has_ended)
        attempt_step(attempt, -1);
}

bool attempt_await_result_for(struct attempt *attempt, unsigned seconds)
{
    const uint64_t end = clock_now_usec() + (uint64_t)seconds * 1000000;

    for (uint64_t now; !attempt->has_ended && (now = clock_now_usec()) < end;)
        attempt_step(attempt, (int)((end - now) / 1000) + 1);
    return attempt->has_ended;
}

void attempt_await_exit(struct attempt *attempt)
{
    while (attempt->process >= 0)
        attempt_step(attempt, -1);
}

void attempt_done(struct attempt *attempt)
{
    close_fd(&attempt->socket);
    close_fd(&attempt->process);
    json_decref(attempt->values);
    error_done(&attempt->failure);
}
