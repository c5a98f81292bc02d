/* SPDX-License-Identifier: Apache-2.0 */
/* Runs an action: judges the answer of each attempt, and repeats it until the deadline. */
#include "host/action/action.h"

#include <errno.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/json-member.h"
#include "base/basic/secret.h"
#include "base/basic/text.h"
#include "base/http/printable.h"
#include "base/proc/ending.h"
#include "host/action/form.h"
#include "host/action/key.h"
#include "host/action/kinds.h"

enum {
    DEFAULT_TIMEOUT_USEC = 60000000,
    FIRST_PERIOD_USEC = 10000,
    LONGEST_PERIOD_USEC = 500000,
    LISTENER_LOOK_USEC = 40000,
    /* How long the workload gets to close its connections. After a timeout it may hang. */
    CLOSING_USEC = 5000000,
    CLOSING_AFTER_TIMEOUT_USEC = 200000,
    FIRST_NOTE_USEC = 5000000,
    EXCERPT_BYTES = 300,
};

struct action_run {
    struct hook_attempt attempt;
    struct process process; /* the target */
    uint64_t timeout_usec, deadline;
    uint64_t next_note_usec; /* since the start */
    struct hook_connections connections;
    char *key;
    struct error key_problem;  /* why there is no key */
    struct hook_answer answer; /* of the last attempt */
};

static void action_run_done(struct action_run *run)
{
    close_fd(&run->attempt.process);
    process_done(&run->process);
    free(run->key);
    error_done(&run->key_problem);
    hook_answer_done(&run->answer);
}

void hook_answer_done(struct hook_answer *answer)
{
    if (answer)
        free(STEAL_PTR(answer->body));
}

static bool action_is(const json_t *action, const char *kind)
{
    return json_object_get(action, kind) != NULL;
}

/* Many routes need no key. So one that can't be read matters only when the workload asks for it. */
static void refresh_key(struct action_run *run)
{
    free(STEAL_PTR(run->key));
    error_done(&run->key_problem);
    (void)hook_key_find(&run->attempt, &run->key, &run->key_problem);
    run->attempt.key = run->key;
}

static int obtain_answer(struct action_run *run, struct error *error)
{
    struct hook_attempt *attempt = &run->attempt;
    struct hook_address address;
    int r;

    if (action_is(attempt->action, "file"))
        return hook_file_visit(attempt, &run->answer, error);
    if (action_is(attempt->action, "exec")) {
        refresh_key(run); /* the command may print it */
        return hook_command_run(attempt, &run->answer, error);
    }
    r = hook_address_find(attempt, &address, error);
    if (r < 0)
        return r;
    refresh_key(run);
    return hook_request_send(attempt, &address, &run->connections, &run->answer, error);
}

/* Returns ": " and a part of the answer, or "". A command mostly ends with its complaint. */
static char *quote_answer(const char *body, bool from_end)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(4 * HOOK_ANSWER_MAXIMUM);
    CLEANUP(free_ptr) char *shown = NULL;
    size_t skipped;

    if (secret_hide(&text, NULL, body + strspn(body, " \t\r\n")) < 0 || text.length == 0)
        return text_copy("");
    for (size_t i = 0; i < text.length; i++)
        text.data[i] = strchr("\t\r\n", text.data[i]) ? ' ' : text.data[i];
    while (text.length > 0 && text.data[text.length - 1] == ' ')
        text.length--;
    skipped = from_end && text.length > EXCERPT_BYTES ? text.length - EXCERPT_BYTES : 0;
    shown = printable_copy(text.data + skipped, text.length - skipped, EXCERPT_BYTES);
    return text_format(": %s%s", skipped ? "..." : "", shown);
}

static int report_denial(const struct action_run *run, struct error *error)
{
    return error_set(error, "hook-denied", EACCES, "The workload answered with status %d. %s",
                     run->answer.status,
                     run->key                   ? "It does not accept the key in its settings"
                     : run->key_problem.message ? run->key_problem.message
                                                : "No key was found in its settings");
}

static bool answer_means_missing(const json_t *action, const struct hook_answer *answer)
{
    const int status = answer->status;

    if (answer->body && json_member_occurs_in(action, "missingTexts", answer->body))
        return true;
    return action_lists_status(action, "missing", status) ||
           (action_is(action, "http") && (status == 404 || status == 405 || status == 501));
}

static int judge_answer(struct action_run *run, struct error *error)
{
    const json_t *action = run->attempt.action;
    bool http = action_is(action, "http");
    int status = run->answer.status, r;
    CLEANUP(free_ptr) char *quote = NULL;
    bool missing = answer_means_missing(action, &run->answer);

    if (action_is(action, "file"))
        return 0;
    if (json_object_get(action, "statuses") ? action_lists_status(action, "statuses", status)
        : http                              ? status / 100 == 2
                                            : status == 0)
        return 0;
    run->attempt.final = action_lists_status(action, "fatal", status);
    if (!run->attempt.final && !missing && http && (status == 401 || status == 403))
        return report_denial(run, error);
    quote = quote_answer(run->answer.body, !http);
    r = error_set(error, missing && !run->attempt.final ? "hook-missing" : "hook-failed", 0,
                  "%s with status %d%s", http ? "The workload answered" : "It ended", status,
                  quote);
    if (run->attempt.final)
        return -ENOTRECOVERABLE;
    return http && !missing && status >= 500 ? -EREMOTEIO : r;
}

/* Its last answer may say why. */
static int report_end(const struct action_run *run, struct error *error)
{
    CLEANUP(free_ptr) char *quote = quote_answer(run->answer.body ? run->answer.body : "", false);

    return error_set(error, "process-gone", ESRCH, "The workload has ended%s%s",
                     *quote ? ", and its last answer was" : "", quote);
}

static int make_attempt(struct action_run *run, struct error *error)
{
    uint64_t end = clock_now_usec() +
                   action_time_usec(run->attempt.action, "attemptSeconds", run->timeout_usec);
    int r;

    run->attempt.deadline = end < run->deadline ? end : run->deadline;
    hook_answer_done(&run->answer);
    r = obtain_answer(run, error);
    hook_key_hide(run->key, &run->answer.body);
    if (r == 0)
        r = judge_answer(run, error);
    hook_key_hide(run->key, &error->message);
    if (r < 0 && r != -EINTR && !process_runs(&run->process))
        return report_end(run, error);
    return r;
}

static bool may_repeat(const struct hook_attempt *attempt, const struct error *failure)
{
    static const char *const passing[] = {"hook-address", "hook-timeout", "hook-failed", NULL};
    static const char *const lasting[] = {"hook-missing", "hook-denied", NULL};
    const json_t *action = attempt->action, *file = json_object_get(action, "file");
    bool always = json_is_true(json_object_get(action, "repeatAlways"));
    bool wanted = always || json_is_true(json_object_get(action, "repeat")) ||
                  (file && !json_is_true(json_object_get(file, "create")));

    return wanted && !attempt->final &&
           (error_is_one_of(failure, passing) || (always && error_is_one_of(failure, lasting)));
}

static int report_deadline(const struct action_run *run, const struct error *last,
                           struct error *error)
{
    return error_set(error, error_is(last, "hook-address") ? "hook-address" : "hook-timeout",
                     ETIMEDOUT, "No success within %g s%s%s", (double)run->timeout_usec / 1e6,
                     last->code ? ". " : "", last->code ? last->message : "");
}

/* -ETIMEDOUT, without an error: the deadline has come. */
static int pause_before_attempt(const struct action_run *run, uint64_t usec, struct error *error)
{
    uint64_t until = clock_now_usec() + usec;
    int r = hook_wait(-1, until < run->deadline ? until : run->deadline, error);

    return r == -ETIMEDOUT && until < run->deadline ? 0 : r;
}

/* The pause ends as soon as a program listens, unless the action has a period of its own. */
static int pause_or_await_listener(const struct action_run *run, uint64_t usec,
                                   const struct error *last, struct error *error)
{
    const struct hook_attempt *attempt = &run->attempt;
    int r;

    if (!error_is(last, "hook-address") || json_object_get(attempt->action, "periodSeconds") ||
        !hook_address_is_silent(attempt))
        return pause_before_attempt(run, usec, error);
    do {
        const uint64_t part = usec < LISTENER_LOOK_USEC ? usec : LISTENER_LOOK_USEC;

        r = pause_before_attempt(run, part, error);
        usec -= part;
    } while (r == 0 && usec > 0 && hook_address_is_silent(attempt));
    return r;
}

/* A wrong port looks like a model that is still loading, so only the user can tell them apart. */
static void note_long_wait(struct action_run *run, const struct error *failure)
{
    uint64_t waited = clock_now_usec() + run->timeout_usec - run->deadline;
    CLEANUP(free_ptr) char *name = NULL;

    if (!run->attempt.target->waits || waited < run->next_note_usec)
        return;
    run->next_note_usec = 4 * waited;
    name = hook_action_name(run->attempt.action);
    reporter_notef(run->attempt.target->waits, "Waiting up to %g s for %s: %s [%s]",
                   (double)run->timeout_usec / 1e6, name, failure->message, failure->code);
}

static void announce_attempt(const struct action_run *run, const struct error *last)
{
    const struct hook_target *target = run->attempt.target;
    const bool has_status = run->answer.body && action_is(run->attempt.action, "http");
    CLEANUP(free_ptr) char *name = hook_action_name(run->attempt.action);

    if (target->on_attempt)
        target->on_attempt(target->context, name, last, has_status ? run->answer.status : 0);
}

static int repeat_attempts(struct action_run *run, struct error *error)
{
    const json_t *action = run->attempt.action;
    json_int_t needed = json_integer_value(json_object_get(action, "successThreshold"));
    json_int_t successes = 0;
    uint64_t pause = action_time_usec(action, "initialDelaySeconds", 0);
    uint64_t period = FIRST_PERIOD_USEC;
    CLEANUP(error_done) struct error last = ERROR_INIT;
    int r;

    while ((r = pause_or_await_listener(run, pause, &last, error)) == 0) {
        CLEANUP(error_done) struct error failure = ERROR_INIT;

        announce_attempt(run, &last);
        r = make_attempt(run, &failure);
        successes = r == 0 ? successes + 1 : 0;
        if (r == 0 && successes >= needed)
            return 0;
        /* An attempt that the deadline has cut short says less than the one before it. */
        if (error_is(&failure, "hook-timeout") && clock_now_usec() >= run->deadline)
            return report_deadline(run, &last, error);
        if (r < 0 && !may_repeat(&run->attempt, &failure)) {
            error_move(error, &failure);
            return r;
        }
        if (r < 0)
            note_long_wait(run, &failure);
        error_done(&last);
        error_move(&last, &failure);
        pause = action_time_usec(action, "periodSeconds", period);
        period = 2 * period < LONGEST_PERIOD_USEC ? 2 * period : LONGEST_PERIOD_USEC;
    }
    return r == -ETIMEDOUT ? report_deadline(run, &last, error) : r;
}

static int check_run_arguments(const struct hook_target *target, const json_t *action,
                               struct error *error)
{
    int r = hook_action_check(action, error);

    if (r == 0 && target->port > UINT16_MAX)
        return error_set(error, "hook-invalid", EINVAL, "%u is not a port", target->port);
    return r == 0 && target->api_key ? hook_key_check(target->api_key, error) : r;
}

int hook_action_run(const struct hook_target *target, const json_t *action,
                    struct hook_answer *ret_answer, struct error *error)
{
    CLEANUP(action_run_done)
    struct action_run run = {.attempt = {.target = target, .action = action, .process = -1},
                             .next_note_usec = FIRST_NOTE_USEC,
                             .connections = {.root = target->pid}};
    CLEANUP(free_ptr) char *name = hook_action_name(action);
    int r = check_run_arguments(target, action, error);

    if (r < 0)
        return r;
    run.timeout_usec = action_time_usec(action, "timeoutSeconds", DEFAULT_TIMEOUT_USEC);
    run.deadline = clock_now_usec() + run.timeout_usec;
    r = process_open(target->pid, &run.attempt.process, error);
    if (r == 0)
        r = process_read_at(run.attempt.process, &run.process, error);
    if (r == 0)
        r = repeat_attempts(&run, error);
    /* A connection that remains is no failure of the action. A checkpoint reports it. */
    hook_connections_finish(&run.connections,
                            clock_now_usec() +
                                (r == -ETIMEDOUT ? CLOSING_AFTER_TIMEOUT_USEC : CLOSING_USEC));
    if (r == 0 && ret_answer)
        *ret_answer = (struct hook_answer){run.answer.status, STEAL_PTR(run.answer.body)};
    return r < 0 ? error_wrap(error, r, "%s", name) : 0;
}
