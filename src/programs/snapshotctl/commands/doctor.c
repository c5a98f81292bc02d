/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/commands/doctor.h"

#include <jansson.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/basic/catalogue.h"
#include "base/basic/clock.h"
#include "base/basic/interrupt.h"
#include "base/basic/json-build.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "data/store/store.h"
#include "operations/doctor/machine.h"
#include "operations/doctor/object-store.h"
#include "programs/snapshotctl/bug-report.h"
#include "programs/snapshotctl/cluster/doctor-node.h"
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

static bool can_only_restore(const struct findings *findings)
{
    for (size_t i = 0; i < findings->count; i++) {
        if (text_equal(findings->list[i].code, "store-read-only"))
            return true;
    }
    return false;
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
        (void)printf("This machine can %srestore snapshots; %zu warning%s.\n",
                     can_only_restore(findings) ? "" : "take and ", warnings,
                     warnings == 1 ? "" : "s");
}

static json_t *measured_or_null(double value)
{
    return value > 0 ? json_real(value) : json_null();
}

static json_t *store_speed_to_json(const struct object_store_speed *speed)
{
    return json_build("{s:o, s:o, s:o, s:o}", "latency_seconds",
                      measured_or_null(speed->latency_seconds), "write_bytes_per_second",
                      measured_or_null(speed->write), "read_bytes_per_second",
                      measured_or_null(speed->read), "parallel_read_bytes_per_second",
                      measured_or_null(speed->parallel_read));
}

static void print_findings_json(const struct findings *findings, const struct machine_speed *speed,
                                const struct object_store_speed *store_speed)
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
    if (store_speed->latency_seconds > 0)
        (void)json_object_set_new(report, "store_speed", store_speed_to_json(store_speed));
    print_json_object(stdout, report);
}

static int try_object_store(const struct invocation *invocation, struct store *store,
                            struct findings *findings, struct object_store_speed *ret_speed,
                            struct error *error)
{
    uint64_t start = clock_now_usec();
    int r;

    interrupt_catch();
    reporter_phase_begin(invocation->reporter, "try the store");
    r = object_store_examine(store, option_flag(invocation, "speed"), findings, ret_speed, error);
    reporter_phase_end(invocation->reporter, clock_seconds_since(start));
    return r;
}

int doctor_examine_machine(const struct invocation *invocation, struct error *error)
{
    CLEANUP(free_store) struct store *store = NULL;
    struct machine_request request = {.root = invocation->root,
                                      .measure_speed = option_flag(invocation, "speed"),
                                      .reporter = invocation->reporter};
    CLEANUP(findings_done) struct findings findings = FINDINGS_INIT;
    struct object_store_speed store_speed = {0};
    struct machine_speed speed;
    int r = invocation_open_store(invocation, &store, error);

    if (r < 0)
        return r;
    request.root = store_staging_directory(store);
    if (invocation->verbose)
        log_set_level("debug");
    machine_examine(&request, &findings, &speed);
    examine_node(&findings);
    if (!store_directory(store))
        r = try_object_store(invocation, store, &findings, &store_speed, error);
    if (r < 0)
        return r;
    if (invocation->json)
        print_findings_json(&findings, &speed, &store_speed);
    else
        print_findings(&findings, invocation->verbose);
    return findings_count(&findings, FINDING_FAILURE) ? STATUS_UNABLE : STATUS_OK;
}

int command_doctor(const struct invocation *invocation, struct error *error)
{
    const char *timeout = getenv("STASIS_STORE_TIMEOUT");

    /* An operation outlasts a short failure of the store, but here a person waits for the news. */
    if (!timeout || !*timeout)
        (void)setenv("STASIS_STORE_TIMEOUT", "10", 1);
    return option_given(invocation, "report")
               ? bug_report_make(invocation, bug_report_collect_machine, error)
               : doctor_examine_machine(invocation, error);
}
