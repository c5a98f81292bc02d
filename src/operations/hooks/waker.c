/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The owner sends orders of one byte. The waker sends JSON objects: {"note"}, {"method"} with the
 * index of the method that would have to be undone, and {"done"} at the end of each order.
 */
#include "operations/hooks/waker.h"

#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/error-json.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/ipc.h"
#include "base/basic/json-build.h"
#include "base/basic/json-member.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "base/proc/tree.h"
#include "host/engine/unsupported.h"
#include "operations/hooks/canary.h"
#include "operations/hooks/crash.h"

enum { ORDER_PREPARE = 'p', ORDER_WAKE = 'w', NO_METHOD = -1 };

enum {
    MESSAGE_MAXIMUM = 128 << 10,
    WAKE_TRIES = 3,
    WAKE_PAUSE_MSEC = 250,
    BROKEN_CANARY_SECONDS = 2,
    STOPPED_STEP_MSEC = 50,
    STOPPED_REPORT_SECONDS = 30,
    TICK_MSEC = 100,
};

/* The state of the waker's own process. */
struct waker_process {
    struct reporter reporter; /* first member: sends notes to the owner */
    struct waker waker;
    int socket, owner; /* `owner`: a pidfd */
    size_t not_begun;  /* actions at the end of a prepare that has failed */
    bool broken;       /* the source has answered with a status of `fatal` */
    bool guesses;      /* the method may not be the one with which the source was prepared */
};

/* The actions that wake a source after the prepare of this method, or NULL. */
static const json_t *method_source_wake(const json_t *method)
{
    const json_t *own = json_object_get(method, "wakeSource");

    return own ? own : json_object_get(method, "wake");
}

/* Frees `message`. The owner may be gone. */
static void send_to_owner(const struct waker_process *self, json_t *message)
{
    CLEANUP(free_ptr) char *text = json_dumps(message, JSON_COMPACT);

    json_decref(message);
    if (!text || strlen(text) > MESSAGE_MAXIMUM)
        (void)ipc_send(self->socket, "?", 1, NULL, 0);
    else
        (void)ipc_send(self->socket, text, strlen(text), NULL, 0);
}

static void forward_note(struct reporter *reporter, const char *message)
{
    CLEANUP(free_ptr) char *text = text_to_utf8(message);

    send_to_owner((struct waker_process *)reporter, json_build("{ss}", "note", text));
}

/* Empties `failure`. `stays`: the waker goes on without its owner. */
static void send_done(const struct waker_process *self, bool stays, struct error *failure)
{
    json_t *message = json_build("{sb sb sO}", "done", 1, "stays", (int)stays, "kept",
                                 self->waker.plan.sequence->kept);

    if (failure->code)
        error_to_json(failure, message);
    error_done(failure);
    send_to_owner(self, message);
}

static void set_method(struct waker_process *self, int index)
{
    self->waker.method = index < 0 ? NULL : json_array_get(self->waker.plan.methods, (size_t)index);
    send_to_owner(self, json_build("{si}", "method", index));
}

static int continue_prepare(struct waker_process *self, const json_t *actions, int result,
                            struct error *error)
{
    struct hook_sequence *sequence = self->waker.plan.sequence;

    for (size_t i = 0; i < json_array_size(actions); i++) {
        if (i > 0)
            result = hook_sequence_ask(sequence, json_array_get(actions, i), NULL, error);
        result = hook_sequence_excuse(sequence, json_array_get(actions, i), result, error);
        self->broken |= result == -ENOTRECOVERABLE;
        self->not_begun = json_array_size(actions) - 1 - i;
        if (result < 0)
            break;
    }
    return result;
}

static bool source_did_nothing(const struct error *failure)
{
    return error_is(failure, "hook-missing") || error_is(failure, "hook-denied");
}

static int prepare_source(struct waker_process *self, struct error *error)
{
    const struct waker_plan *plan = &self->waker.plan;
    CLEANUP(free_ptr) char *reason = NULL;

    for (size_t i = 0; i < json_array_size(plan->methods); i++) {
        const json_t *actions = json_object_get(json_array_get(plan->methods, i), "prepare");
        const json_t *first = json_array_get(actions, 0);
        CLEANUP(free_ptr) char *answer = NULL;
        int r;

        set_method(self, (int)i);
        hook_sequence_use_key(plan->sequence, self->waker.method);
        r = first ? hook_sequence_ask(plan->sequence, first, NULL, error) : 0;
        /* Some engines crash if they are woken without need. */
        if (source_did_nothing(error))
            set_method(self, NO_METHOD);
        if (!error_is(error, "hook-missing"))
            return self->waker.method ? continue_prepare(self, actions, r, error) : r;
        answer = text_copy(error->message);
        error_done(error);
        r = profile_check_refusal(plan->profile, answer, error);
        if (r < 0)
            return r;
        if (!reason)
            reason = STEAL_PTR(answer);
    }
    hook_sequence_note_unprepared(plan->sequence, reason);
    return 0;
}

static size_t count_stopped_processes(pid_t root)
{
    CLEANUP(process_tree_done) struct process_tree tree = PROCESS_TREE_INIT;
    size_t count = 0;

    (void)process_tree_read(root, &tree, NULL);
    for (size_t i = 0; i < tree.count; i++)
        count += tree.processes[i].tracer != 0 || tree.processes[i].state == 'T';
    return count;
}

static bool source_has_ended(const struct waker *waker)
{
    pid_t pid = waker->plan.sequence->target.pid;

    return !process_alive_since(pid, waker->source_start) || process_is_ending(pid);
}

/*
 * After its owner was killed, CRIU may keep the source frozen for a while. Requests would wait in
 * its socket beyond their deadlines, and it would get each of them more than once. An owner that
 * waits learns of a source that stays stopped, and the waker goes on alone.
 */
static int await_running_source(struct waker_process *self, struct error *error)
{
    const pid_t pid = self->waker.plan.sequence->target.pid;
    const uint64_t begun = clock_now_usec();
    bool reported = false;

    while (!source_has_ended(&self->waker)) {
        if (count_stopped_processes(pid) <= self->waker.stopped_before)
            return 0;
        if (!reported && clock_seconds_since(begun) > STOPPED_REPORT_SECONDS) {
            (void)error_set(error, "source-asleep", 0,
                            "Process %d is stopped or traced, and is woken when it continues",
                            (int)pid);
            send_done(self, true, error);
            reported = true;
        }
        clock_sleep_msec(reported ? 10 * STOPPED_STEP_MSEC : STOPPED_STEP_MSEC);
    }
    return error_set(error, "process-gone", ESRCH, "Process %d has ended", (int)pid);
}

/* An engine that has declared itself broken stays so. Its answers may look like those of one that
 * is busy, so an action does not wait for another one. */
static int ask_source(struct waker_process *self, const json_t *action, json_t **ret_answer,
                      struct error *error)
{
    json_auto_t *asked = json_deep_copy(action);
    int r;

    if (self->broken) {
        (void)json_object_del(asked, "repeat");
        (void)json_object_del(asked, "repeatAlways");
    }
    r = hook_sequence_ask(self->waker.plan.sequence, asked, ret_answer, error);
    self->broken |= r == -ENOTRECOVERABLE;
    return r;
}

/* With `expected`, the action is the canary's request, and a wrong answer is a failure. */
static int ask_repeatedly(struct waker_process *self, const json_t *action, const json_t *expected,
                          struct error *error)
{
    for (unsigned tries = 1;; tries++) {
        json_auto_t *answer = NULL;
        int r = ask_source(self, action, &answer, error);

        if (r == 0 && expected)
            r = canary_compare(self->waker.plan.canary, expected, answer, error);
        if (r == 0 || tries == WAKE_TRIES || error_is(error, "hook-missing") ||
            source_has_ended(&self->waker))
            return r;
        error_done(error);
        clock_sleep_msec(WAKE_PAUSE_MSEC);
    }
}

/* An action may fail because the prepare has not come as far. So the later ones run in any case.
 * Those of a mirrored method undo its prepare in reverse order, and only as far as that came. A
 * guessed method is reset if the source refuses it: it has refused its prepare, too. */
static int run_wake_actions(struct waker_process *self, struct error *error)
{
    const json_t *actions = method_source_wake(self->waker.method);
    const bool mirrored = json_is_true(json_object_get(self->waker.method, "mirrored"));
    int result = 0;

    hook_sequence_use_key(self->waker.plan.sequence, self->waker.method);
    for (size_t i = mirrored ? self->not_begun : 0; i < json_array_size(actions); i++) {
        CLEANUP(error_done) struct error failure = ERROR_INIT;
        const json_t *action = json_array_get(actions, i);
        int r = ask_repeatedly(self, action, NULL, &failure);

        if (self->guesses && i == 0 && source_did_nothing(&failure)) {
            self->waker.method = NULL;
            break;
        }
        r = hook_sequence_excuse(self->waker.plan.sequence, action, r, &failure);
        if (r < 0 && result == 0) {
            error_move(error, &failure);
            result = r;
        }
    }
    return result;
}

int waker_recover(struct hook_sequence *sequence, const json_t *methods, struct error *error)
{
    struct waker_process self = {
        .waker = {.plan.sequence = sequence,
                  .source_start = process_start_time(sequence->target.pid)},
        .guesses = true};

    for (size_t i = 0; i < json_array_size(methods); i++) {
        int r;

        self.waker.method = json_array_get(methods, i);
        r = run_wake_actions(&self, error);
        if (json_array_size(method_source_wake(self.waker.method)) > 0)
            return r;
    }
    return 0;
}

static int ask_source_canary(struct waker_process *self, bool has_woken, struct error *error)
{
    const struct waker_plan *plan = &self->waker.plan;
    int r = 0;

    hook_sequence_use_key(plan->sequence, NULL);
    for (unsigned rank = 0; r == 0 && rank < canary_rank_count(plan->ranks); rank++) {
        json_auto_t *request = canary_request_new(plan->canary, plan->ranks, rank);

        if (self->broken && !has_woken)
            (void)json_object_set_new(request, "timeoutSeconds",
                                      json_integer(BROKEN_CANARY_SECONDS));
        r = ask_repeatedly(self, request, plan->expected, error);
        r = canary_name_rank(plan->ranks, rank, r, error);
    }
    return r;
}

/* Other requests may run beside the canary and change its roundings, unless the source is gated. */
static int report_wrong_source(const struct waker_process *self, const struct error *difference,
                               struct error *error)
{
    const struct waker_plan *plan = &self->waker.plan;

    if (plan->options->is_gated)
        return error_set(error, "canary-differs", 0, "The source is not as before: %s",
                         difference->message);
    reporter_notef(
        plan->sequence->reporter,
        "The source is not as before, so check it or start it again: %s [canary-differs]",
        difference->message);
    return 0;
}

static int report_failed_wake(const struct waker_process *self, int result, struct error *failure,
                              struct error *error)
{
    (void)crash_explain(self->waker.plan.processes, result, failure);
    if (error_is(failure, "process-gone"))
        return error_set(error, "engine-crashed", 0, "The engine has crashed: %s",
                         failure->message);
    if (error_is(failure, "engine-crashed"))
        return error_set(error, failure->code, 0, "%s", failure->message);
    return error_set(error, "source-asleep", 0, "The source could not be woken: %s",
                     failure->message);
}

static int wake_source(struct waker_process *self, struct error *error)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    const struct waker *waker = &self->waker;
    const bool has_actions = json_array_size(json_object_get(waker->method, "prepare")) > 0 ||
                             json_array_size(method_source_wake(waker->method)) > 0;
    const struct hooks_options *options = waker->plan.options;
    int r = await_running_source(self, error);

    if (r < 0 || (!has_actions && !options->is_gated))
        return r;
    if (options->on_stage)
        options->on_stage(options->context, HOOKS_WAKING, 0, 0);
    r = run_wake_actions(self, &failure);
    /* The canary shows that the source serves. A request can crash an engine that is known to
     * sleep. */
    if (waker->plan.expected && (r == 0 || !waker->prepared)) {
        error_done(&failure);
        r = ask_source_canary(self, r == 0, &failure);
    }
    set_method(self, NO_METHOD);
    if (error_is(&failure, "canary-differs"))
        return report_wrong_source(self, &failure, error);
    return r == 0 ? 0 : report_failed_wake(self, r, &failure, error);
}

/* Other children of the owner may have a copy of its socket, so its end is watched, too. */
static char receive_order(const struct waker_process *self)
{
    struct pollfd waits[] = {{.fd = self->socket, .events = POLLIN},
                             {.fd = self->owner, .events = POLLIN}};
    char order = 0;

    while (poll(waits, 2, -1) < 0 && errno == EINTR) {
    }
    if (waits[1].revents || ipc_receive(self->socket, &order, 1, NULL, 0, 0) != 1)
        return ORDER_WAKE;
    return order;
}

/* Other processes notice the end of the owner when its descriptors close. */
static void detach_from_owner(const struct waker_process *self)
{
    const struct hooks_options *options = self->waker.plan.options;
    const int null = open("/dev/null", O_RDWR | O_CLOEXEC);
    const int no_signal = eventfd(0, EFD_CLOEXEC);
    const int kept[] = {self->socket, self->owner, self->waker.plan.lock, interrupt_fd(),
                        options->kept_fd ? *options->kept_fd : -1};

    (void)prctl(PR_SET_NAME, "stasis-waker");
    (void)signal(SIGPIPE, SIG_IGN);
    (void)dup2(null, STDIN_FILENO);
    (void)dup2(null, STDOUT_FILENO);
    /* A signal for the owner must not end the actions here. */
    interrupt_forget();
    if (interrupt_fd() >= 0)
        (void)dup3(no_signal, interrupt_fd(), O_CLOEXEC);
    fd_close_others(STDERR_FILENO + 1, kept, sizeof kept / sizeof kept[0]);
}

static int run_waker(int socket, void *context)
{
    static const struct reporter_operations notes = {.note = forward_note};
    struct waker_process *self = context;
    const struct hooks_options *options = self->waker.plan.options;
    struct error error = ERROR_INIT;

    self->socket = socket;
    self->reporter.operations = &notes;
    self->waker.plan.sequence->reporter = &self->reporter;
    detach_from_owner(self);
    while (receive_order(self) == ORDER_PREPARE) {
        self->waker.prepared = prepare_source(self, &error) == 0;
        send_done(self, false, &error);
    }
    if (wake_source(self, &error) == 0 && options->on_stage)
        options->on_stage(options->context, HOOKS_AWAKE, 0, 0);
    send_done(self, false, &error);
    return 0;
}

static int start_waker_process(struct waker *waker, struct error *error)
{
    CLEANUP(close_fd) int owner = (int)syscall(SYS_pidfd_open, getpid(), 0);
    struct waker_process process = {.waker = *waker, .owner = owner};

    if (owner < 0)
        return error_set(error, "system", errno, "Can't start the process that wakes the source");
    return leaf_start(run_waker, &process, LEAF_OUTLIVES_PARENT, &waker->leaf, error);
}

int waker_start(struct waker *waker, const struct waker_plan *plan, struct error *error)
{
    const pid_t pid = plan->sequence->target.pid;

    *waker = (struct waker){.plan = *plan,
                            .leaf = LEAF_INIT,
                            .source_start = process_start_time(pid),
                            .stopped_before = count_stopped_processes(pid)};
    return start_waker_process(waker, error);
}

/* Returns a new reference, or NULL if the waker has ended. */
static json_t *receive_from_waker(const struct waker *waker)
{
    CLEANUP(free_ptr) char *text = allocate(MESSAGE_MAXIMUM);

    for (;;) {
        ssize_t length = ipc_receive(waker->leaf.socket, text, MESSAGE_MAXIMUM, NULL, 0, TICK_MSEC);

        if (length != -EAGAIN)
            return length > 0 ? json_loadb(text, (size_t)length, 0, NULL) : NULL;
        (void)interrupt_check(NULL); /* only for the display of the time */
    }
}

/* Returns the last message about an order as a new reference. NULL: the waker has ended. */
static json_t *await_done(struct waker *waker)
{
    struct hook_sequence *sequence = waker->plan.sequence;

    for (;;) {
        json_auto_t *message = receive_from_waker(waker);
        const json_t *method = json_object_get(message, "method");

        if (!message || json_object_get(message, "done")) {
            (void)json_object_update(sequence->kept, json_object_get(message, "kept"));
            return STEAL_PTR(message);
        }
        if (method)
            waker->method = json_array_get(waker->plan.methods, (size_t)json_integer_value(method));
        else
            reporter_note(sequence->reporter, json_member_text(message, "note"));
    }
}

static int result_of_order(const json_t *done, struct error *error)
{
    return json_object_get(done, "code") ? error_from_json(done, error) : 0;
}

static void send_order(const struct waker *waker, char order)
{
    (void)ipc_send(waker->leaf.socket, &order, 1, NULL, 0); /* await_done() sees a failure */
}

int waker_prepare(struct waker *waker, struct error *error)
{
    json_auto_t *done = NULL;
    int r;

    send_order(waker, ORDER_PREPARE);
    done = await_done(waker);
    r = done ? result_of_order(done, error)
             : error_set(error, "system", 0, "The process that prepares the source has ended");
    waker->prepared = r == 0;
    return r;
}

void waker_begin_wake(struct waker *waker)
{
    if (!waker->wakes)
        send_order(waker, ORDER_WAKE);
    waker->wakes = true;
}

int waker_finish(struct waker *waker, struct error *error)
{
    json_auto_t *done = NULL;

    waker_begin_wake(waker);
    done = await_done(waker);
    /* If the waker was killed, another one takes its place. */
    if (!done) {
        leaf_done(&waker->leaf);
        if (start_waker_process(waker, NULL) == 0) {
            send_order(waker, ORDER_WAKE);
            done = await_done(waker);
        }
    }
    if (json_is_true(json_object_get(done, "stays")))
        close_fd(&waker->leaf.socket);
    else
        leaf_done(&waker->leaf);
    waker->leaf = LEAF_INIT;
    return done ? result_of_order(done, error)
                : error_set(error, "source-asleep", 0,
                            "The source could not be woken: the process for that has ended");
}

void waker_dismiss(struct waker *waker)
{
    leaf_done(&waker->leaf);
}
