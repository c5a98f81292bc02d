/* SPDX-License-Identifier: Apache-2.0 */
#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/basic/catalogue.h"
#include "base/basic/cleanup.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/store/store.h"
#include "operations/capture/capture.h"
#include "operations/capture/preflight.h"
#include "programs/snapshotctl/capture-request.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"
#include "programs/snapshotctl/report.h"

static const char *const labels[] = {"note", "WARN", "STOP"};

static void explain_finding(const struct preflight_report *report, size_t index, bool verbose)
{
    const struct preflight_finding *finding = &report->findings[index];
    const struct catalogue_entry *entry = catalogue_find(finding->code);
    CLEANUP(free_ptr) char *line = preflight_finding_text(finding);

    print_finding(labels[finding->level], finding->code, line);
    if (!entry || !preflight_is_first_of_kind(report, index) ||
        (finding->level == PREFLIGHT_NOTE && !verbose))
        return;
    print_labelled(stdout, "    why:", entry->why);
    print_labelled(stdout, "    do: ", entry->cure);
}

static void print_report(const struct preflight_report *report, bool verbose)
{
    size_t refusals = preflight_report_count(report, PREFLIGHT_REFUSE);
    size_t warnings = preflight_report_count(report, PREFLIGHT_WARN);

    for (size_t i = 0; i < report->count; i++)
        explain_finding(report, i, verbose);
    if (report->omitted)
        (void)printf("and %zu more of the same kinds\n", report->omitted);
    if (refusals)
        (void)printf("A checkpoint would be refused: %zu reason%s, %zu warning%s.\n", refusals,
                     refusals == 1 ? "" : "s", warnings, warnings == 1 ? "" : "s");
    else
        (void)printf("A checkpoint is possible; %zu warning%s.\n", warnings,
                     warnings == 1 ? "" : "s");
}

static json_t *preflight_finding_to_json(const struct preflight_finding *finding)
{
    json_t *object =
        finding_to_json(finding->code, preflight_level_name(finding->level), finding->what);

    if (finding->pid)
        (void)json_object_set_new(object, "pid", json_integer(finding->pid));
    if (finding->command)
        (void)json_object_set_new(object, "command", json_text(finding->command));
    (void)json_object_set_new(object, "count", json_integer((json_int_t)finding->count));
    if (finding->details)
        (void)json_object_set_new(object, "details", json_text(finding->details));
    return object;
}

static void print_report_json(const struct preflight_report *report)
{
    json_t *list = json_array();

    for (size_t i = 0; i < report->count; i++)
        (void)json_array_append_new(list, preflight_finding_to_json(&report->findings[i]));
    print_json_object(stdout, json_build("{s:b, s:o, s:I}", "able",
                                         preflight_report_count(report, PREFLIGHT_REFUSE) == 0,
                                         "findings", list, "omitted", (json_int_t)report->omitted));
}

int command_preflight(const struct invocation *invocation, struct error *error)
{
    struct capture_request request = capture_request_read(invocation);
    struct preflight_report report = PREFLIGHT_REPORT_INIT;
    CLEANUP(free_store) struct store *store = NULL;
    struct container_choice choice = {0};
    int r = invocation_open_store(invocation, &store, error);

    if (r < 0)
        return r;
    capture_request_set_store(invocation, store, &request);
    r = capture_request_choose_container(invocation, &request, &choice, error);
    if (r == 0)
        r = capture_preflight(&request, &report, error);
    container_choice_done(&choice);
    if (r < 0)
        return r;
    if (invocation->json)
        print_report_json(&report);
    else
        print_report(&report, invocation->verbose);
    r = preflight_report_count(&report, PREFLIGHT_REFUSE) > 0 ? STATUS_REFUSED : STATUS_OK;
    preflight_report_done(&report);
    return r;
}
