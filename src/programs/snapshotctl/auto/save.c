/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The attempt to save. Of several starts on one machine, the first that is warm saves, and has a
 * lock for that. Stores have no locks. So each start writes the name of its machine to a board, and
 * reads it again when it is warm: only the machine that has written last saves.
 */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <string.h>
#include <sys/file.h>

#include "base/basic/clock.h"
#include "base/basic/error-json.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/proc/ending.h"
#include "data/copy/sha256.h"
#include "data/format/layout.h"
#include "data/store/board.h"
#include "host/engine/client-port.h"
#include "host/engine/unsupported.h"
#include "operations/capture/capture.h"
#include "operations/hooks/source.h"
#include "programs/snapshotctl/auto/gpu-search.h"
#include "programs/snapshotctl/auto/retention.h"
#include "programs/snapshotctl/auto/stall.h"
#include "programs/snapshotctl/auto/variables.h"
#include "programs/snapshotctl/auto/work.h"

#define CLAIM_ENTRY "source"

enum { LOOK_MSEC = 50 };

struct save {
    struct attempt_child *child;
    const struct auto_work *work;
    struct store *store;
    struct sha256_hex machine;
    int lock;
    bool is_ready;
    int status; /* of the last answer before that, or 0 */
};

static struct sha256_hex name_machine(const char *state)
{
    CLEANUP(free_ptr) char *boot = NULL, *text = NULL;
    struct sha256 digest;

    (void)file_read(AT_FDCWD, "/proc/sys/kernel/random/boot_id", 4096, &boot, NULL);
    text = text_format("%s %s", boot ? boot : "", state);
    digest = sha256_of(text, strlen(text));
    return sha256_to_hex(&digest);
}

static struct board claim_board(const struct save *save)
{
    return (struct board){save->store, BOARD_GROUP, save->work->id};
}

static bool other_machine_has_claim(const struct save *save)
{
    static const char *const names[] = {CLAIM_ENTRY};
    const struct board board = claim_board(save);
    CLEANUP(free_ptr) char *machine = NULL;

    board_list(&board, names, 1, &machine);
    return machine && !text_equal(machine, save->machine.text);
}

static int admit_source(void *context, const json_t *recipe, struct error *error)
{
    struct save *save = context;
    const struct auto_work *work = save->work;
    uint64_t newest = 0;
    int r;

    (void)recipe;
    attempt_send_stage(save->child, ATTEMPT_WARM);
    r = gpu_search_check(work->request->profile, work->root, error);
    if (r < 0)
        return r;
    save->lock = history_open_lock(work->request->invocation->root, work->id);
    /* A start that looks at the lock has it for a moment, too. */
    if (save->lock >= 0 && flock(save->lock, LOCK_EX | LOCK_NB) < 0) {
        clock_sleep_msec(LOOK_MSEC);
        if (flock(save->lock, LOCK_EX | LOCK_NB) < 0 && errno == EWOULDBLOCK)
            return error_set(error, "auto-other-source", 0, "Another start is being saved");
    }
    /* In this order, because a machine withdraws its claim after its save. */
    if (other_machine_has_claim(save))
        return error_set(error, "auto-other-source", 0, "A start on another machine is saved");
    r = auto_work_find_newest(work, save->store, &newest, error);
    if (r == 0 && newest > 0 && newest != work->replaced)
        return error_set(error, "auto-other-source", 0, "Another start was saved meanwhile");
    return r;
}

static void report_source_stage(void *context, enum hooks_stage stage, pid_t pid, pid_t inner_pid)
{
    struct save *save = context;

    (void)pid;
    (void)inner_pid;
    save->is_ready = true;
    if (stage == HOOKS_WAKING)
        return;
    attempt_send_stage(save->child, stage == HOOKS_READY   ? ATTEMPT_READY
                                    : stage == HOOKS_AWAKE ? ATTEMPT_AWAKE
                                                           : ATTEMPT_PREPARED);
}

static void report_ready_attempt(void *context, const char *name, const struct error *last,
                                 int status)
{
    struct save *save = context;
    CLEANUP(free_ptr) char *action = text_to_utf8(name);
    json_t *wait = json_build("{ss si}", "action", action, "status", status);

    save->status = status;
    if (last->code)
        error_to_json(last, wait);
    attempt_send_values(save->child, json_build("{so}", "wait", wait));
}

/* `*ret_recipe` stays NULL as long as a script may still start the engine with another port. */
static int look_for_engine(const struct auto_work *work, json_t **ret_recipe, struct error *error)
{
    const struct hooks_options options = auto_work_hooks(work);
    json_auto_t *profile = NULL, *recipe = NULL, *arguments = NULL;
    struct hook_target target;
    uint16_t port = 0;
    int r = hooks_find_profile(&options, work->root, &target, &profile, error);

    if (r == 0)
        r = profile_check_arguments(profile, &target, error);
    if (r < 0)
        return r;
    recipe = profile_recipe(profile, &target, true);
    arguments = profile_arguments(profile, &target);
    (void)recipe_client_port(recipe, &port, NULL);
    if (arguments || !json_object_get(profile, "commands") || tree_listens_on(work->root, port))
        *ret_recipe = STEAL_PTR(recipe);
    return 0;
}

static int await_engine(const struct auto_work *work, json_t **ret_recipe, struct error *error)
{
    const uint64_t begun = clock_now_usec();
    int r;

    while ((r = look_for_engine(work, ret_recipe, error)) == 0 && !*ret_recipe) {
        if (process_is_ending(work->root))
            return error_set(error, "workload-ended", 0, "The workload has ended");
        if (clock_seconds_since(begun) > AUTO_READY_SECONDS)
            return error_set(error, "source-not-ready", 0, "The workload has not started %s",
                             profile_name(work->request->profile));
        clock_sleep_msec(LOOK_MSEC);
        r = interrupt_check(error);
        if (r < 0)
            break;
    }
    return r;
}

void auto_await_ready(struct attempt_child *child)
{
    const struct auto_work *work = child->context;
    struct hooks_options options = auto_work_hooks(work);
    struct save save = {.child = child};
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    CLEANUP(phases_done) struct phases phases = {0};
    struct source_hooks *hooks = source_hooks_new(&options, work->root, -1, &phases);
    json_auto_t *recipe = NULL;

    options.on_ready_attempt = report_ready_attempt;
    options.context = &save;
    phases_begin(&phases, NULL);
    if (await_engine(work, &recipe, &failure) == 0)
        (void)source_hooks_await_ready(hooks, &failure);
    source_hooks_free(hooks);
    attempt_send_end(child, &failure);
}

/* An engine may compile its kernels for longer than the hook `ready` waits, and such a start gains
 * most from a snapshot. No client loses by a longer wait, because the program serves nobody yet. */
static int capture_slow_start(struct save *save, const json_t *recipe,
                              const struct capture_request *request,
                              struct capture_result *ret_result, struct error *error)
{
    uint16_t port = 0;

    (void)recipe_client_port(recipe, &port, NULL);
    for (unsigned round = 1;; round++) {
        const uint64_t begun = clock_now_usec();
        int r = capture_run(request, ret_result, error);

        if (r == 0 || save->is_ready ||
            !stall_has_run_out(error, save->status, clock_seconds_since(begun)) ||
            (save->status == 0 && tree_listens_on(save->work->root, port)) ||
            !stall_finds_busy(save->work->root))
            return r;
        if (round == AUTO_READY_ROUNDS)
            return error_set(error, "source-not-ready", 0,
                             "The program is still busy with its start after %u minutes",
                             round * AUTO_READY_SECONDS / 60);
        error_done(error);
    }
}

static int save_when_ready(struct save *save, struct capture_result *ret_result,
                           struct error *error)
{
    const struct auto_work *work = save->work;
    const struct board board = claim_board(save);
    const bool is_local = store_directory(save->store) != NULL;
    json_auto_t *recipe = NULL;
    struct capture_request request = {
        .store = save->store,
        .state = work->request->invocation->root,
        .name = work->name,
        .id = work->id,
        .leave_running = true,
        .needs_own_files = true,
        .refuses_services = true,
        .tcp = TCP_KEEP,
        .compression = is_local ? COMPRESSION_NONE : COMPRESSION_AUTO,
        /* A new machine would lack a model that this start has downloaded. */
        .models_before_usec = is_local ? 0 : work->started_usec,
        .hooks = auto_work_hooks(work),
        .reporter = &save->child->reporter};
    int r = await_engine(work, &recipe, error);

    if (r == 0)
        r = attempt_close_gate(save->child, recipe, error);
    if (r < 0)
        return r;
    request.hooks.is_gated = true;
    /* The author of a profile knows when the program has loaded. */
    request.hooks.awaits_idle = option_text(work->request->invocation, "ready") &&
                                !option_text(work->request->invocation, "profile");
    request.hooks.on_stage = report_source_stage;
    request.hooks.on_ready_attempt = report_ready_attempt;
    request.hooks.admit = admit_source;
    request.hooks.context = save;
    request.hooks.kept_fd = &save->child->socket;
    /* If this fails, two machines may save, which does no harm. */
    (void)board_put(&board, CLAIM_ENTRY, save->machine.text);
    /* What this machine has learned of a version must not apply to another with its number. */
    store_skip_versions(save->store, work->history->version);
    attempt_send_stage(save->child, ATTEMPT_WAITING);
    r = fault_point("auto-waiting", error);
    return r < 0 ? r : capture_slow_start(save, recipe, &request, ret_result, error);
}

static void finish_save(const struct save *save, const struct capture_result *result,
                        uint64_t quota)
{
    uint64_t version = 0;
    unsigned displaced;

    (void)snapshot_version_parse(result->version, &version);
    auto_retention_mark_used(save->store, result->id);
    displaced = auto_retention_apply(save->store, result->id, quota, &save->child->reporter);
    attempt_send_values(save->child,
                        json_build("{sI sI si}", "version", (json_int_t)version, "bytes",
                                   (json_int_t)result->bytes, "displaced", (int)displaced));
}

/* A version that is of no use must not take the room of its successor for good. */
static void remove_replaced_version(const struct save *save)
{
    CLEANUP(free_ptr)
    char *reference = text_format("%s@%" PRIu64, save->work->id, save->work->replaced);

    if (save->work->replaced > 0 && store_directory(save->store))
        (void)store_delete(save->store, reference, NULL);
}

static void withdraw_claim(const struct save *save)
{
    const struct board board = claim_board(save);

    store_limit_wait(save->store, STORE_GLANCE_SECONDS);
    if (!other_machine_has_claim(save))
        (void)board_put(&board, CLAIM_ENTRY, NULL);
}

void auto_save(struct attempt_child *child)
{
    const struct auto_work *work = child->context;
    struct save save = {.child = child,
                        .work = work,
                        .machine = name_machine(work->request->invocation->root),
                        .lock = -1};
    CLEANUP(capture_result_done) struct capture_result result = {0};
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    uint64_t quota = 0;
    int r = auto_work_open_store(work, &save.store, &quota, &failure);

    auto_variables_note_shared_keys(work->request, &child->reporter);
    if (r == 0)
        r = save_when_ready(&save, &result, &failure);
    /* Closing would not release the lock while a child has a copy of the descriptor. */
    (void)flock(save.lock, LOCK_UN);
    close_fd(&save.lock);
    if (r == 0)
        finish_save(&save, &result, quota);
    if (error_is(&failure, "disk-full"))
        remove_replaced_version(&save);
    attempt_send_end(child, &failure);
    if (save.store && !error_is(&failure, "auto-other-source"))
        withdraw_claim(&save);
    store_free(save.store);
}
