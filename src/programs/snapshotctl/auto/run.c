/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/run.h"

#include <errno.h>
#include <linux/magic.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/statfs.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/clock.h"
#include "base/basic/json-member.h"
#include "host/engine/client-port.h"
#include "host/reads/recorder.h"
#include "host/workload/stop.h"
#include "programs/snapshotctl/auto/notify.h"
#include "programs/snapshotctl/auto/outcome.h"
#include "programs/snapshotctl/auto/rights.h"
#include "programs/snapshotctl/auto/stall.h"
#include "programs/snapshotctl/auto/watch.h"
#include "programs/snapshotctl/auto/work.h"
#include "programs/snapshotctl/launch.h"

struct auto_start {
    const struct auto_request *request;
    const char *state;
    uint64_t begun_usec;
    struct auto_identity identity;
    struct history history;
    struct history_run run;
    struct foreground foreground;
    uint16_t port;
    struct port_gate gate;
    int tracing; /* from recorder_keep_tracing() */
    struct auto_outcome outcome;
    struct auto_work work;
};

static void auto_start_done(struct auto_start *start)
{
    port_gate_open(&start->gate);
    auto_outcome_done(&start->outcome);
    auto_identity_done(&start->identity);
}

static void start_attempt(struct auto_start *start, struct attempt *attempt, unsigned flags,
                          attempt_function *function)
{
    attempt->foreground = &start->foreground;
    attempt->gate = &start->gate;
    attempt->notes = start->outcome.notes;
    attempt_start(attempt, flags, function, &start->work);
}

static uint64_t attempt_number(const struct attempt *attempt, const char *name)
{
    return (uint64_t)json_integer_value(json_object_get(attempt->values, name));
}

/* Returns NULL if it is missing. The caller frees it. */
static char *attempt_text(const struct attempt *attempt, const char *name)
{
    return text_copy_or_null(json_string_value(json_object_get(attempt->values, name)));
}

static char *format_outcome(struct auto_start *start)
{
    struct auto_outcome *outcome = &start->outcome;

    /* The line names the options once. */
    outcome->blames_unit = rights_name_unit_options(&outcome->not_restored);
    if (outcome->blames_unit)
        error_done(&outcome->not_saved);
    else
        outcome->blames_unit = rights_name_unit_options(&outcome->not_saved);
    outcome->earlier = &start->history.reason;
    return auto_outcome_format(outcome, start->state, start->request->invocation->verbose);
}

/* Frees the line. Does nothing for NULL. */
static void print_line(struct auto_start *start, char *line)
{
    if (!line)
        return;
    foreground_print(&start->foreground, line);
    notify_status(line);
    free(line);
}

static bool is_worth_saving(struct auto_start *start, const struct attempt *failed_restore)
{
    const uint64_t version = attempt_number(failed_restore, "version"); /* 0: there was none */
    struct auto_outcome *outcome = &start->outcome;
    struct history_siblings siblings = history_read_siblings(start->state, &start->identity);
    const int64_t now = time(NULL);
    const bool is_new = start->history.version == 0;
    /* A cold start meets these, too. */
    const bool is_taken =
        error_is(&outcome->not_restored, "workload-exists") ||
        (error_is(&outcome->not_restored, "address-taken") && start->gate.foreign_count > 0);
    bool saves = !is_taken &&
                 history_note_failed_restore(&start->history, version, &outcome->not_restored, now);

    history_note_files(&start->history, (int64_t)attempt_number(failed_restore, "files"));
    if (error_is(&outcome->not_restored, "auto-backoff") &&
        history_has_retired(&start->history, version))
        (void)error_set(&outcome->not_restored, "auto-copies-ended", 0, "%s",
                        start->history.reason.message);
    /* Without this, the line would not help a user whose command differs each time. */
    if (saves && version == 0 && is_new && siblings.differences)
        (void)error_set(&outcome->not_restored, outcome->not_restored.code, 0,
                        "The saved start differs in %s", siblings.differences);
    saves = saves && history_check_save(&start->history, &siblings, now, &outcome->not_saved) == 0;
    free(siblings.differences);
    start->history.why_cold =
        auto_problem_of(outcome->not_restored.code, outcome->not_restored.message);
    history_write(start->state, &start->identity, &start->history);
    start->work.replaced = version;
    start->work.shares_nothing = is_tainted_snapshot(outcome->not_restored.code);
    return saves;
}

static void load_own_history(struct auto_start *start)
{
    struct auto_identity *identity = &start->identity;
    const struct history former =
        identity->former_id ? history_read(start->state, identity->former_id) : (struct history){0};

    if (former.processors > 0 && former.processors == identity->processors)
        auto_identity_take_former(identity);
    start->outcome.id = start->work.id = identity->id;
    start->history = history_read(start->state, identity->id);
    /* An upgrade does not end the pause after saves that have failed. */
    if (!start->history.known && former.version == 0)
        start->history = former;
    watch_note_end(start->state, &start->history.detached, false, &start->history);
    start->history.detached = (struct history_run){0};
}

static void attempt_restore(struct auto_start *start, struct attempt *attempt)
{
    load_own_history(start);
    start_attempt(start, attempt, CHILD_DIES_WITH_PARENT, auto_restore);
    attempt_await_result(attempt);
}

/* Returns whether the program runs. Otherwise `*ret_saves` says whether its cold start is saved. */
static bool try_restore(struct auto_start *start, bool *ret_saves)
{
    CLEANUP(attempt_done) struct attempt attempt = ATTEMPT_INIT;
    struct auto_outcome *outcome = &start->outcome;
    const char *name;

    attempt_restore(start, &attempt);
    if (json_is_true(json_object_get(attempt.values, "former")) && !start->foreground.ending) {
        attempt_await_exit(&attempt);
        attempt_done(&attempt);
        attempt = ATTEMPT_INIT;
        auto_identity_take_former(&start->identity);
        attempt_restore(start, &attempt);
    }
    name = json_member_text(attempt.values, "name");
    if (!*name) {
        attempt_await_exit(&attempt);
        /* The processes of the copy may still have the port and the GPU. */
        if (error_is(&attempt.failure, "operation-lost"))
            foreground_await_orphans(&start->foreground);
        error_move(&outcome->not_restored, &attempt.failure);
        (void)json_array_clear(outcome->notes);
        *ret_saves = !start->foreground.ending && is_worth_saving(start, &attempt);
        return false;
    }
    port_gate_open(&start->gate);
    notify_ready();
    outcome->seconds = clock_seconds_since(start->begun_usec);
    foreground_follow(&start->foreground, name, (pid_t)attempt_number(&attempt, "supervisor"));
    outcome->version = attempt_number(&attempt, "version");
    start->run = watch_begin(start->state, name, outcome->version);
    outcome->cold_seconds = start->history.cold_seconds;
    outcome->age = attempt_text(&attempt, "age");
    outcome->services = attempt_text(&attempt, "services");
    print_line(start, format_outcome(start));
    history_note_restore(&start->history, outcome->version);
    history_write(start->state, &start->identity, &start->history);
    attempt_await_exit(&attempt);
    return true;
}

static int start_cold(struct auto_start *start, bool saves, struct error *error)
{
    struct workload_request request = *start->request->workload;
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    CLEANUP(supervisor_done) struct supervisor supervisor = SUPERVISOR_INIT;
    struct timespec now;
    int r;

    (void)clock_gettime(CLOCK_REALTIME, &now);
    start->work.started_usec = (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
    start->outcome.seconds = clock_seconds_since(start->begun_usec);
    request.owner = start->work.owner;
    request.traces_start = saves;
    r = launch_workload(start->request->invocation, &request, &workload, &supervisor, error);
    if (r < 0)
        return r;
    if (saves)
        start->tracing = recorder_keep_tracing(start->state, workload.name);
    foreground_follow(&start->foreground, workload.name, supervisor.pid);
    start->run = watch_begin(start->state, workload.name, 0);
    start->work.name = start->foreground.name;
    start->work.root = workload.root;
    return 0;
}

/* Returns 0 if the profile and the command name none. */
static uint16_t find_client_port(const struct auto_request *request)
{
    const struct hook_target target = {.arguments = request->command,
                                       .environment = request->environment};
    json_auto_t *recipe = request->profile ? profile_recipe(request->profile, &target, true) : NULL;
    uint16_t port = 0;

    (void)recipe_client_port(recipe, &port, NULL);
    return port;
}

/* A program may listen within milliseconds. The attempt corrects the port if a script changes it,
 * and reports a port that is not known. */
static int close_gate_before_start(struct auto_start *start, struct error *error)
{
    return start->port > 0 ? port_gate_close(&start->gate, start->port, error) : 0;
}

static int report_ending(const struct auto_start *start, struct error *error)
{
    return error_set(error, "interrupted", EINTR, "Stopped by signal %d (%s)",
                     start->foreground.ending, strsignal(start->foreground.ending));
}

static bool program_has_ended(const struct error *failure)
{
    static const char *const codes[] = {"workload-ended", "process-gone", NULL};

    return error_is_one_of(failure, codes);
}

/* A failure that has cost no time, or that is the program's own, is no reason to back off. */
static bool failure_counts(const struct auto_start *start, const struct attempt *attempt)
{
    static const char *const excused[] = {
        "auto-other-source",  "interrupted", "auto-connected", "file-changed", "host-memory",
        "engine-unsupported", NULL};
    const struct error *failure = &attempt->failure;
    const bool is_excused = program_has_ended(failure) || error_is_one_of(failure, excused);

    return !start->foreground.ending &&
           (attempt->stage == ATTEMPT_PREPARED || (attempt->stage != ATTEMPT_BEGUN && !is_excused));
}

static void record_save(struct auto_start *start, struct attempt *attempt)
{
    struct auto_outcome *outcome = &start->outcome;

    if (!attempt->failure.code) {
        outcome->version = attempt_number(attempt, "version");
        outcome->bytes = attempt_number(attempt, "bytes");
        outcome->displaced = (unsigned)attempt_number(attempt, "displaced");
        history_note_save(&start->history, outcome->version, (unsigned)(outcome->seconds + 0.5),
                          time(NULL));
    } else if (failure_counts(start, attempt)) {
        history_note_failed_save(&start->history, &attempt->failure, time(NULL));
    }
    if (!attempt->failure.code || failure_counts(start, attempt))
        history_write(start->state, &start->identity, &start->history);
    error_move(&outcome->not_saved, &attempt->failure);
    /* The step that has noticed these does not matter. */
    if (outcome->not_saved.code && start->foreground.ending)
        (void)report_ending(start, &outcome->not_saved);
    else if (program_has_ended(&outcome->not_saved))
        (void)error_set(&outcome->not_saved, "workload-ended", 0, "The program has ended");
    /* The signal kills a child that has no handler yet. */
    else if (start->gate.has_leaked && (error_is(&outcome->not_saved, "interrupted") ||
                                        error_is(&outcome->not_saved, "operation-lost")))
        (void)error_set(&outcome->not_saved, "source-no-gate", 0,
                        "Another program shares port %u, so this one may have had clients",
                        start->gate.port);
}

/* Returns whether the attempt has left the program unfit to serve. The child outlives this process
 * if that is killed, to complete the snapshot of a program that has served already. */
static bool try_save(struct auto_start *start, struct attempt *attempt)
{
    uint64_t released;
    bool is_lost;

    attempt->saves = true;
    start->gate.has_leaked = false; /* to a copy that has failed */
    start_attempt(start, attempt, 0, auto_save);
    print_line(start, stall_watch(attempt, &start->work, start->port));
    attempt_await_result(attempt);
    (void)shutdown(start->tracing, SHUT_RDWR); /* the child has the socket, too */
    close_fd(&start->tracing);
    /* Without a gate, the program may have done work that must not be done twice. */
    is_lost = start->gate.packets >= 0
                  ? attempt->stage == ATTEMPT_PREPARED || is_lost_source(attempt->failure.code)
                  : error_is(&attempt->failure, "source-asleep");
    if (!is_lost)
        port_gate_open(&start->gate);
    start->outcome.includes_load = attempt->stage >= ATTEMPT_WARM && !is_lost;
    released = attempt->stage == ATTEMPT_AWAKE ? attempt->awake_usec : clock_now_usec();
    if (start->outcome.includes_load)
        start->outcome.seconds = (double)(released - start->begun_usec) / 1e6;
    record_save(start, attempt);
    return is_lost;
}

static int replace_lost_source(struct auto_start *start, struct error *error)
{
    struct foreground *foreground = &start->foreground;
    int r = 0;

    /* One that was asked to end gets its time for that. */
    if (!foreground->ending)
        (void)workload_stop(start->state, foreground->name, 0, NULL);
    foreground_await_end(foreground);
    if (!foreground->ending) {
        start->outcome.was_restarted = true;
        r = start_cold(start, false, error);
    }
    port_gate_open(&start->gate);
    return r;
}

static int start_cold_and_save(struct auto_start *start, bool saves, struct error *error)
{
    CLEANUP(attempt_done) struct attempt attempt = ATTEMPT_INIT;
    int r;

    /* Also without a save: a workload whose record can't be written is killed again. */
    if (close_gate_before_start(start, saves ? &start->outcome.not_saved : NULL) < 0)
        saves = false;
    /* The clients of another program on the port must not wait for this start. */
    if (!saves && start->gate.foreign_count > 0)
        port_gate_open(&start->gate);
    r = start_cold(start, saves, error);
    if (!saves)
        port_gate_open(&start->gate);
    if (r == 0 && saves && try_save(start, &attempt))
        r = replace_lost_source(start, error);
    if (r == 0) {
        print_line(start, format_outcome(start));
        notify_when_ready(&start->foreground, &start->work, &start->outcome.not_saved);
    }
    attempt_await_exit(&attempt);
    return r;
}

/* Programs open /dev/stdout by its name. Only an unnamed pipe is nobody else's concern. */
static void give_pipes_to_user(const struct supervisor_owner *owner,
                               const struct workload_user *user)
{
    struct statfs status;

    for (int fd = STDOUT_FILENO; owner && user && fd <= STDERR_FILENO; fd++) {
        if (fstatfs(fd, &status) == 0 && status.f_type == PIPEFS_MAGIC)
            (void)!fchown(fd, user->credentials.users[0], (gid_t)-1);
    }
}

/* Returns 0 when the program runs as a workload, or when a signal has prevented that. */
static int restore_or_start(struct auto_start *start, struct error *error)
{
    bool saves = false;

    start->work.owner = foreground_owner(&start->foreground);
    give_pipes_to_user(start->work.owner, start->request->workload->user);
    if (!start->outcome.not_restored.code) {
        start->identity = auto_identity_read(start->request);
        if (try_restore(start, &saves))
            return 0;
    }
    return start->foreground.ending ? 0 : start_cold_and_save(start, saves, error);
}

/* Returns false if the program has ended instead. */
static bool await_unsaved_program(struct auto_start *start)
{
    CLEANUP(attempt_done) struct attempt attempt = ATTEMPT_INIT;

    start_attempt(start, &attempt, CHILD_DIES_WITH_PARENT, auto_await_ready);
    print_line(start, stall_watch(&attempt, &start->work, start->port));
    attempt_await_result(&attempt);
    return !program_has_ended(&attempt.failure);
}

static int announce_detached(struct auto_start *start, struct error *error)
{
    CLEANUP(workload_done) struct workload workload = WORKLOAD_INIT;
    const struct foreground *foreground = &start->foreground;
    const bool may_load = start->outcome.version == 0 && !start->outcome.includes_load;
    const bool runs =
        foreground->ending || !may_load || !start->request->profile || await_unsaved_program(start);
    int r;

    if (foreground->ending)
        return report_ending(start, error);
    if (!runs)
        return error_set(error, "workload-ended", 0, "The workload '%s' has ended",
                         foreground->name);
    r = workload_load_living(start->state, foreground->name, &workload, error);
    if (r == 0)
        launch_announce(start->request->invocation, &workload);
    return r;
}

/* Nobody sees the end of a detached workload, so the next start looks for it. */
static void record_run(struct auto_start *start)
{
    const struct foreground *foreground = &start->foreground;
    /* A signal to all processes may have ended the program before it has arrived here. */
    const bool stopped = foreground->stopped || (foreground->ending && foreground->status == 0);
    struct history history;

    if (!start->outcome.id)
        return;
    history = history_read(start->state, start->identity.id);
    if (!history.known)
        return;
    if (foreground->attached)
        watch_note_end(start->state, &start->run, stopped, &history);
    else
        history.detached = start->run;
    history_write(start->state, &start->identity, &history);
}

static int run_as_workload(struct auto_start *start, bool attached, struct error *error)
{
    struct foreground *foreground = &start->foreground;
    int r;

    /* The workload of a killed start may still have its port and its GPU. */
    workloads_await_ending(start->state);
    r = foreground_begin(foreground, start->state, attached, error);
    if (r == 0)
        r = restore_or_start(start, error);
    port_gate_open(&start->gate);
    if (r == 0 && attached && foreground->name)
        foreground_await_end(foreground);
    if (r == 0)
        record_run(start);
    foreground_flush(foreground);
    if (r == 0)
        r = attached ? foreground_exit_status(foreground) : announce_detached(start, error);
    foreground_done(foreground);
    return r;
}

/* The last resort needs no rights and no disk. Takes `reason`. */
static int run_as_plain_program(struct auto_start *start, struct error *reason, struct error *error)
{
    const struct invocation *invocation = start->request->invocation;
    struct workload_request request = *start->request->workload;
    struct auto_outcome *outcome = &start->outcome;
    CLEANUP(free_ptr) char *line = NULL;
    size_t count;

    if (!outcome->not_restored.code || error_is(&outcome->not_restored, reason->code))
        error_move(&outcome->not_restored, reason);
    else
        error_move(&outcome->not_saved, reason);
    outcome->seconds = clock_seconds_since(start->begun_usec);
    line = format_outcome(start);
    (void)fprintf(stderr, "%s\n", line);
    notify_status(line);
    notify_for_plain_program(start->request);
    /* Without what only a checkpoint needs. */
    request.environment = option_texts(invocation, "env", &count);
    request.preload_gpu_library = false;
    return workload_execute(&request, error);
}

int auto_run(const struct auto_request *request, const struct error *obstacle, struct error *error)
{
    static const char *const of_command[] = {"command-not-found", "command-not-executable",
                                             "directory-missing", "workload-exists", NULL};
    const bool attached = !option_flag(request->invocation, "detach");
    CLEANUP(auto_start_done)
    struct auto_start start = {
        .request = request,
        .state = request->invocation->root,
        .begun_usec = clock_now_usec(),
        .port = find_client_port(request),
        .gate = PORT_GATE_INIT,
        .tracing = -1,
        .outcome.notes = json_array(),
        .work = {.request = request, .identity = &start.identity, .history = &start.history}};
    struct error failure = ERROR_INIT;
    int r;

    if (attached)
        notify_begin();
    if (obstacle->code)
        (void)error_set(&start.outcome.not_restored, obstacle->code, 0, "%s", obstacle->message);
    r = rights_check_root(&failure);
    /* A filter may kill a process that creates namespaces. But only a workload can be detached. */
    if (r == 0 && attached)
        r = rights_check_restrictions(start.port > 0, &failure);
    else if (r == 0)
        (void)rights_check_restrictions(start.port > 0, &start.outcome.not_restored);
    if (r == 0)
        r = run_as_workload(&start, attached, &failure);
    if (r < 0 && attached && !start.foreground.ending && !error_is_one_of(&failure, of_command))
        return run_as_plain_program(&start, &failure, error);
    error_move(r < 0 ? error : NULL, &failure);
    return r;
}
