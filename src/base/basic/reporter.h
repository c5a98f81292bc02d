/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Progress reports of long operations. A capture or a restore calls the functions below. The
 * program passes an implementation (the command line draws a progress line) or NULL, which reports
 * nothing.
 */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct reporter;

/* Every callback may be NULL. They are called from one thread, and never from a forked child. */
struct reporter_operations {
    void (*phase_begin)(struct reporter *reporter, const char *name);
    void (*phase_end)(struct reporter *reporter, double seconds);
    void (*bytes)(struct reporter *reporter, uint64_t done, uint64_t total);
    void (*note)(struct reporter *reporter, const char *message);
};

struct reporter {
    const struct reporter_operations *operations;
};

/* Begins a phase. `name` describes it in a few words ("copy device memory") and is copied. Phases
 * may nest. */
static inline void reporter_phase_begin(struct reporter *reporter, const char *name)
{
    if (reporter && reporter->operations->phase_begin)
        reporter->operations->phase_begin(reporter, name);
}

/* Ends the phase that began last. */
static inline void reporter_phase_end(struct reporter *reporter, double seconds)
{
    if (reporter && reporter->operations->phase_end)
        reporter->operations->phase_end(reporter, seconds);
}

/* Reports that `done` of `total` bytes of the current phase are finished. `total` is 0 while
 * unknown. Cheap enough to call often. */
static inline void reporter_bytes(struct reporter *reporter, uint64_t done, uint64_t total)
{
    if (reporter && reporter->operations->bytes)
        reporter->operations->bytes(reporter, done, total);
}

/* Reports one sentence that the user should know, about something that is not an error. */
static inline void reporter_note(struct reporter *reporter, const char *message)
{
    if (reporter && reporter->operations->note)
        reporter->operations->note(reporter, message);
}

void reporter_notef(struct reporter *reporter, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Notes of one kind, which become one: the first few, and the number of the others. May be zeroed.
 */
struct similar_notes {
    char *text;
    size_t count;
};

void similar_notes_add(struct similar_notes *notes, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Returns their text, or NULL without any, and empties `notes`. The caller frees it. */
char *similar_notes_take(struct similar_notes *notes);

/* Reports them with this code, if there are any, and empties `notes`. */
void similar_notes_report(struct similar_notes *notes, struct reporter *reporter, const char *code);
