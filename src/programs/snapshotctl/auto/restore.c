/* SPDX-License-Identifier: Apache-2.0 */
/* The attempt to restore. */
#include <errno.h>
#include <inttypes.h>
#include <sys/file.h>
#include <sys/stat.h>

#include "base/basic/clock.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "data/snapshot/snapshot.h"
#include "host/criu/find.h"
#include "host/memory/reseed.h"
#include "host/state/resources.h"
#include "kube/auto/origin.h"
#include "operations/restore/restore.h"
#include "programs/snapshotctl/auto/changed-files.h"
#include "programs/snapshotctl/auto/retention.h"
#include "programs/snapshotctl/auto/variables.h"
#include "programs/snapshotctl/auto/work.h"
#include "programs/snapshotctl/launch.h"

enum { LOOK_MSEC = 20, RESTORE_SECONDS = 600, CRIU_LOG_LEVEL = 2, NAMES_MAXIMUM = 4096 };

/* Without these, a save would fail only when the program is ready. */
static int check_machine_can_save(const struct store *store, struct error *error)
{
    struct criu_installation criu;
    int r = criu_find(&criu, error);

    if (r < 0)
        return r;
    criu_installation_done(&criu);
    return store_check_keys(store, error);
}

/* The caller has chosen the owner and the group of the store as its writers, as with a bucket. */
static int check_writers_of_store(const struct store *store, struct error *error)
{
    const char *directory = store_directory(store);
    struct stat st;

    if (directory && stat(directory, &st) == 0 && st.st_mode & S_IWOTH)
        return error_set(error, "storage", 0, "Everybody may write to the store %s", directory);
    return 0;
}

static int await_running_save(const struct auto_work *work, struct error *error)
{
    CLEANUP(close_fd) int lock = history_open_lock(work->request->invocation->root, work->id);
    const uint64_t begun = clock_now_usec();
    int r = 0;

    while (r == 0 && lock >= 0 && flock(lock, LOCK_SH | LOCK_NB) < 0 && errno == EWOULDBLOCK &&
           clock_seconds_since(begun) < AUTO_WAIT_SECONDS) {
        clock_sleep_msec(LOOK_MSEC);
        r = interrupt_check(error);
    }
    return r;
}

static int admit_copy(void *child, const json_t *recipe, struct error *error)
{
    return attempt_close_gate(child, recipe, error);
}

/* Without the flag, each start would have numbers of its own. */
static void note_shared_generators(const json_t *list, struct reporter *reporter)
{
    CLEANUP(buffer_done) struct buffer names = BUFFER_INIT(NAMES_MAXIMUM);

    for (size_t i = 0; i < json_array_size(list); i++) {
        const char *name = json_string_value(json_array_get(list, i));

        if (name)
            (void)buffer_printf(&names, "%s%s", names.length ? "; " : "", name);
    }
    if (names.length > 0)
        reporter_notef(reporter,
                       "Each restore repeats the random numbers of %s [randomness-shared]",
                       names.data);
}

static void send_origin(const struct attempt_child *child, const json_t *manifest)
{
    CLEANUP(free_ptr) char *age = auto_origin_age(manifest, time(NULL));
    CLEANUP(free_ptr) char *services = auto_origin_services(manifest);

    attempt_send_values(child, json_build("{ss* ss*}", "age", age, "services", services));
}

static int restore_version(struct attempt_child *child, struct store *store, uint64_t version,
                           struct error *error)
{
    const struct auto_work *work = child->context;
    const struct invocation *invocation = work->request->invocation;
    CLEANUP(free_ptr) char *reference = text_format("%s@%" PRIu64, work->id, version);
    CLEANUP(free_ptr) char *name = launch_name_of(work->request->workload->command[0]);
    struct workload_request cold = *work->request->workload;
    const struct restore_request request = {
        .options = {.store = store,
                    .state = invocation->root,
                    .reference = reference,
                    .replaces_start = true,
                    .timeout_seconds = RESTORE_SECONDS,
                    .log_level = CRIU_LOG_LEVEL,
                    .hooks = {.arguments = work->request->command,
                              .environment = work->request->environment,
                              .admit = admit_copy,
                              .context = child},
                    .reporter = &child->reporter},
        .name = option_text(invocation, "name"),
        /* The source has continued, and written more to the logs that it had open. */
        .append_output = true,
        .owner = work->owner,
        .instead_of = &cold};
    CLEANUP(restore_result_done) struct restore_result result = {0};
    CLEANUP(supervisor_done) struct supervisor supervisor = SUPERVISOR_INIT;
    int r;

    cold.name = name;
    r = restore_run(&request, &result, &supervisor, error);
    if (r < 0)
        return r;
    note_shared_generators(json_object_get(result.manifest, RESEED_SHARED_MEMBER),
                           &child->reporter);
    auto_variables_note_former_keys(work->request, result.workload.root, &child->reporter);
    auto_variables_note_shared_keys(work->request, &child->reporter);
    send_origin(child, result.manifest);
    attempt_send_values(child, json_build("{ss si}", "name", result.workload.name, "supervisor",
                                          (int)supervisor.pid));
    return 0;
}

/* Snapshots of release 0.6.0 show the number of processors only in their manifest. */
static bool former_snapshot_fits(const struct auto_identity *identity, struct store *store)
{
    CLEANUP(free_snapshot) struct snapshot *snapshot = NULL;

    return identity->former_id &&
           snapshot_open(store, identity->former_id, SNAPSHOT_DESCRIBE, &snapshot, NULL) == 0 &&
           resources_count_processors(json_object_get(snapshot_manifest(snapshot), "resources")) ==
               identity->processors;
}

static int restore_newest(struct attempt_child *child, struct store *store, struct error *error)
{
    const struct auto_work *work = child->context;
    const struct history *history = work->history;
    uint64_t version = 0;
    int r = await_running_save(work, error);

    if (r == 0)
        r = auto_work_find_newest(work, store, &version, error);
    if (r == 0 && version == 0)
        r = check_machine_can_save(store, error);
    if (r < 0)
        return r;
    if (version == 0 && former_snapshot_fits(work->identity, store))
        attempt_send_values(child, json_build("{sb}", "former", 1));
    if (version == 0)
        return error_set(error, "snapshot-missing", ENOENT, "It had no snapshot yet");
    attempt_send_values(child, json_build("{sI}", "version", (json_int_t)version));
    if (version == history->version && history->faults == AUTO_FAULTS)
        return error_set(error, "auto-backoff", 0,
                         "The last %d restores of version %" PRIu64 " have failed", AUTO_FAULTS,
                         version);
    return restore_version(child, store, version, error);
}

void auto_restore(struct attempt_child *child)
{
    const struct auto_work *work = child->context;
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    CLEANUP(free_store) struct store *store = NULL;
    int r = auto_work_open_store(work, &store, NULL, &failure);

    if (r == 0)
        r = check_writers_of_store(store, &failure);
    if (r == 0)
        r = restore_newest(child, store, &failure);
    if (is_edited_workload(failure.code))
        attempt_send_values(
            child, json_build("{sI}", "files", (json_int_t)changed_files_digest(failure.message)));
    attempt_send_end(child, &failure);
    if (r < 0)
        return;
    store_limit_wait(store, STORE_GLANCE_SECONDS);
    auto_retention_mark_used(store, work->id);
}
