/* SPDX-License-Identifier: Apache-2.0 */
/* Describes the source to preflight, and reports what that finds. */
#include "base/basic/cleanup.h"
#include "base/basic/fault.h"
#include "base/basic/text.h"
#include "data/store/store.h"
#include "host/engine/hub-port.h"
#include "host/state/file-identity.h"
#include "operations/capture/container.h"
#include "operations/capture/large-reads.h"
#include "operations/capture/preflight.h"
#include "operations/capture/services.h"
#include "operations/capture/start-check.h"
#include "operations/capture/steps.h"

/* An object store compresses chunks instead. */
enum compression capture_shard_compression(const struct capture_request *request)
{
    return store_directory(request->store) ? request->compression : COMPRESSION_NONE;
}

/* An engine has these connections also if the checkpoint runs no hooks. */
static uint16_t find_hub_port(const struct capture *capture)
{
    const struct hooks_options *options = &capture->request->hooks;
    const struct hook_target target = {.pid = capture->source.root,
                                       .arguments = options->arguments,
                                       .environment = options->environment};
    struct engine_choice choice = options->engine;
    json_auto_t *commands = hook_target_commands(&target), *profile = NULL;

    choice.name = choice.name ? choice.name : ENGINE_AUTO;
    (void)profile_find(&choice, commands, &profile, NULL);
    return json_object_get(profile, "model") || capture->request->refuses_services
               ? hub_port_of(&target)
               : 0;
}

int capture_run_preflight(struct capture *capture, struct preflight_report *ret_report,
                          struct error *error)
{
    const struct capture_request *request = capture->request;
    const struct capture_source *source = &capture->source;
    const struct file_identities_request files = capture_describe_files(capture, -1, NULL);
    struct preflight_request preflight = {
        .root = source->root,
        .main = capture_source_main(source)->pid,
        .supervisor = source->workload ? source->workload->supervisor : 0,
        .lasting_only = capture->before_hooks,
        .leave_running = request->leave_running,
        .criu_version = capture->criu.version,
        .tcp = request->tcp,
        .skip_in_flight = request->skip_in_flight,
        .hub_port = find_hub_port(capture),
        .ghost_limit = capture_ghost_limit(request),
        .rehearsal = request->rehearse != NULL,
        .compression = capture_shard_compression(request),
        .private_shm = source->container || capture_source_has_private_shm(source),
        .contained = source->container != NULL,
        .container_mounts = source->container ? &source->container->view.mounts : NULL,
        .container_files = source->container ? &source->container->no_upper : NULL,
        .container_removed = request->container_removed,
        .container_restarted = request->container_restarted,
        .service = request->service,
        .connections = &source->connections,
        .created = &capture->created,
        .is_saved = files.is_saved,
        .context = files.context,
        .entered = source->namespace_pid ? capture_criu_location(source).kinds : 0,
        .store = store_staging_directory(request->store),
        .streams = !store_directory(request->store),
        .awake_free_memory =
            capture->series ? capture->series->awake_free_memory : (struct memory_left){0},
        .container_file_bytes = source->container && !request->exclusions
                                    ? capture_container_file_bytes(source->container)
                                    : 0,
    };
    int r = capture_gpus_describe(&capture->gpus, source, &preflight, error);

    preflight.hub_connections = capture->hub_connections = json_array();
    capture_find_created_files(capture);
    return r < 0 ? r : preflight_run(&preflight, ret_report, error);
}

/* Each code gets one note. `snapshotctl preflight` lists all findings. */
static void report_warnings(const struct capture_request *request,
                            const struct preflight_report *report)
{
    for (size_t i = 0; i < report->count; i++) {
        const char *code = report->findings[i].code;
        struct similar_notes notes = {0};

        /* A group finds out later which connections lead to its members. */
        if (report->findings[i].level != PREFLIGHT_WARN || !preflight_is_first_of_kind(report, i) ||
            (request->group && text_equal(code, "tcp-outside")))
            continue;
        for (size_t k = i; k < report->count && report->findings[k].level == PREFLIGHT_WARN; k++) {
            CLEANUP(free_ptr) char *text = preflight_finding_text(&report->findings[k]);

            if (text_equal(report->findings[k].code, code))
                similar_notes_add(&notes, "%s", text);
        }
        similar_notes_report(&notes, request->reporter, code);
    }
}

int capture_check_source(struct capture *capture, struct error *error)
{
    CLEANUP(preflight_report_done) struct preflight_report report = PREFLIGHT_REPORT_INIT;
    int r;

    phases_next(&capture->phases, "preflight");
    r = fault_point("capture-check", error);
    if (r == 0)
        r = capture_check_services(capture->request, &capture->source, error);
    if (r == 0)
        r = capture_run_preflight(capture, &report, error);
    if (r == 0)
        r = preflight_report_error(&report, error);
    capture->spare_memory = report.spare_memory;
    if (r == 0)
        r = capture_check_own_files(capture, error);
    if (r == 0)
        r = capture_models_open(capture, error);
    if (r == 0)
        r = capture_complete_large_reads(capture, error);
    if (r == 0)
        r = capture_start_record_check(capture, error);
    if (r == 0)
        report_warnings(capture->request, &report);
    return r;
}
