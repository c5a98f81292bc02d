/* SPDX-License-Identifier: Apache-2.0 */
#include <jansson.h>
#include <stdio.h>

#include "base/basic/catalogue.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "data/store/store.h"
#include "operations/doctor/machine.h"
#include "programs/snapshotctl/invocation.h"
#include "programs/snapshotctl/output.h"
#include "programs/snapshotctl/report.h"

static const char *const labels[] = {"ok  ", "note", "WARN", "FAIL"};

static void explain_finding(const struct finding *finding, bool verbose)
{
    const struct catalogue_entry *entry = catalogue_find(finding->code);

    print_finding(labels[finding->level], finding->code, finding->message);
    if (!entry || (finding->level < FINDING_WARNING && !verbose))
        return;
    print_labelled(stdout, "    why:", entry->why);
    if (finding->level > FINDING_OK)
        print_labelled(stdout, "    do: ", entry->cure);
}

static void print_findings(const struct findings *findings, bool verbose)
{
    size_t failures = findings_count(findings, FINDING_FAILURE);
    size_t warnings = findings_count(findings, FINDING_WARNING);

    for (size_t i = 0; i < findings->count; i++)
        explain_finding(&findings->list[i], verbose);
    (void)fputc('\n', stdout);
    if (failures)
        (void)printf("Snapshots can't work here yet: %zu failure%s, %zu warning%s.\n", failures,
                     failures == 1 ? "" : "s", warnings, warnings == 1 ? "" : "s");
    else
        (void)printf("This machine can take and restore snapshots; %zu warning%s.\n", warnings,
                     warnings == 1 ? "" : "s");
}

static void print_findings_json(const struct findings *findings, const struct machine_speed *speed)
{
    json_t *list = json_array(), *report;

    for (size_t i = 0; i < findings->count; i++) {
        const struct finding *finding = &findings->list[i];

        (void)json_array_append_new(
            list,
            finding_to_json(finding->code, finding_level_name(finding->level), finding->message));
    }
    report = json_build("{s:b, s:o}", "able", findings_count(findings, FINDING_FAILURE) == 0,
                        "findings", list);
    if (speed->write > 0)
        (void)json_object_set_new(report, "speed",
                                  json_build("{s:f, s:f}", "write_bytes_per_second", speed->write,
                                             "read_bytes_per_second", speed->read));
    print_json_object(stdout, report);
}

int command_doctor(const struct invocation *invocation, struct error *error)
{
    CLEANUP(free_store) struct store *store = NULL;
    struct machine_request request = {.root = invocation->root,
                                      .measure_speed = option_flag(invocation, "speed"),
                                      .reporter = invocation->reporter};
    struct findings findings = FINDINGS_INIT;
    struct machine_speed speed;
    int status, r = invocation_open_store(invocation, &store, error);

    if (r < 0)
        return r;
    request.root = store_staging_directory(store);
    machine_examine(&request, &findings, &speed);
    if (invocation->json)
        print_findings_json(&findings, &speed);
    else
        print_findings(&findings, invocation->verbose);
    status = findings_count(&findings, FINDING_FAILURE) ? STATUS_UNABLE : STATUS_OK;
    findings_done(&findings);
    return status;
}
