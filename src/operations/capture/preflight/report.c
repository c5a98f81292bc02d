/* SPDX-License-Identifier: Apache-2.0 */
#include <errno.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "operations/capture/preflight/inspection.h"

/* A hundred workers with the same descriptor need only a few findings. */
#define FINDINGS_PER_CODE 16
#define REFUSALS_IN_MESSAGE 8

const char *preflight_level_name(enum preflight_level level)
{
    switch (level) {
    case PREFLIGHT_REFUSE:
        return "refuse";
    case PREFLIGHT_WARN:
        return "warn";
    default:
        return "note";
    }
}

void preflight_report_done(struct preflight_report *report)
{
    for (size_t i = 0; i < report->count; i++) {
        free(report->findings[i].command);
        free(report->findings[i].name);
        free(report->findings[i].what);
        free(report->findings[i].details);
    }
    free(report->findings);
    *report = PREFLIGHT_REPORT_INIT;
}

static size_t count_of_code(const struct preflight_report *report, const char *code,
                            enum preflight_level level)
{
    size_t count = 0;

    for (size_t i = 0; i < report->count; i++)
        count += text_equal(report->findings[i].code, code) && report->findings[i].level == level;
    return count;
}

/* Returns the text without the descriptor or mapping that it begins with. */
static const char *skip_subject(const char *what)
{
    static const char descriptor[] = "descriptor ", mapping[] = "a memory mapping";

    if (text_starts_with(what, mapping))
        return what + strlen(mapping);
    if (!text_starts_with(what, descriptor))
        return what;
    what += strlen(descriptor);
    return what + strspn(what, "0123456789");
}

/* Returns the finding that says the same of another descriptor or process, or NULL. */
static struct preflight_finding *find_similar(const struct preflight_report *report,
                                              const struct preflight_finding *finding)
{
    for (size_t i = 0; i < report->count; i++) {
        struct preflight_finding *other = &report->findings[i];

        if (other->level == finding->level && text_equal(other->code, finding->code) &&
            text_equal(other->details, finding->details) &&
            text_equal(skip_subject(other->what), skip_subject(finding->what)))
            return other;
    }
    return NULL;
}

/* Inserts an empty finding before all those of a lower level. */
static struct preflight_finding *insert_finding(struct preflight_report *report,
                                                enum preflight_level level)
{
    size_t index = report->count;
    struct preflight_finding *grown =
        realloc(report->findings, (report->count + 1) * sizeof *grown);

    if (!grown)
        abort(); /* limited by the number of codes times FINDINGS_PER_CODE */
    report->findings = grown;
    while (index > 0 && grown[index - 1].level < level)
        index--;
    memmove(&grown[index + 1], &grown[index], (report->count - index) * sizeof *grown);
    report->count++;
    return &grown[index];
}

void finding_add(struct inspection *inspection, const char *code, enum preflight_level level,
                 const struct process *process, char *details, const char *format, ...)
{
    struct preflight_report *report = &inspection->report;
    struct preflight_finding finding = {
        .code = code, .level = level, .details = details, .count = 1};
    struct preflight_finding *similar;
    va_list arguments;

    va_start(arguments, format);
    finding.what = text_vformat(format, arguments);
    va_end(arguments);
    similar = find_similar(report, &finding);
    if (similar || count_of_code(report, code, level) >= FINDINGS_PER_CODE) {
        if (similar)
            similar->count++;
        else
            report->omitted++;
        free(finding.what);
        free(details);
        return;
    }
    if (process) {
        finding.pid = process->pid;
        finding.command = text_copy(process->command);
        finding.name = inspection->request->contained ? process_name(process) : NULL;
    }
    *insert_finding(report, level) = finding;
}

char *preflight_finding_text(const struct preflight_finding *finding)
{
    CLEANUP(buffer_done) struct buffer text = BUFFER_INIT(65536);
    const char *shown = finding->name ? finding->name : finding->command;

    if (finding->pid)
        (void)buffer_printf(&text, "process %d (%.60s): ", (int)finding->pid, shown ? shown : "?");
    (void)buffer_printf(&text, "%s", finding->what);
    if (finding->details)
        (void)buffer_printf(&text, " (%s)", finding->details);
    if (finding->count > 1)
        (void)buffer_printf(&text, ", and %zu more like it", finding->count - 1);
    return text_copy(text.data ? text.data : "");
}

bool preflight_is_first_of_kind(const struct preflight_report *report, size_t index)
{
    const struct preflight_report before = {.findings = report->findings, .count = index};

    return count_of_code(&before, report->findings[index].code, report->findings[index].level) == 0;
}

size_t preflight_report_count(const struct preflight_report *report, enum preflight_level level)
{
    size_t count = 0;

    for (size_t i = 0; i < report->count; i++)
        count += report->findings[i].level == level;
    return count;
}

static void append_refusal(struct buffer *message, const struct preflight_finding *finding)
{
    CLEANUP(free_ptr) char *text = preflight_finding_text(finding);

    (void)buffer_printf(message, "%s%s [%s]", message->length ? "; " : "", text, finding->code);
}

int preflight_report_error(const struct preflight_report *report, struct error *error)
{
    size_t refusals = preflight_report_count(report, PREFLIGHT_REFUSE);
    CLEANUP(buffer_done) struct buffer message = BUFFER_INIT(65536);

    if (refusals == 0)
        return 0;
    /* Findings are sorted by level, so the refusals come first. */
    for (size_t i = 0; i < refusals && i < REFUSALS_IN_MESSAGE; i++)
        append_refusal(&message, &report->findings[i]);
    if (refusals > REFUSALS_IN_MESSAGE)
        (void)buffer_printf(&message, "; and %zu more", refusals - REFUSALS_IN_MESSAGE);
    return error_set(error, report->findings[0].code, EOPNOTSUPP, "%s",
                     message.data ? message.data : "");
}
