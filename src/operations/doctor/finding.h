/* SPDX-License-Identifier: Apache-2.0 */
/* The results of the checks of this machine. */
#pragma once

#include <stddef.h>

enum finding_level {
    FINDING_OK,
    FINDING_NOTE,    /* information only */
    FINDING_WARNING, /* slower, or does not work for all workloads */
    FINDING_FAILURE, /* checkpoints and restores do not work */
};

struct finding {
    const char *code; /* a row of the catalogue (base/basic/catalogue.h) */
    enum finding_level level;
    char *message;
};

struct findings {
    struct finding *list; /* in the order of the checks */
    size_t count;
};

#define FINDINGS_INIT ((struct findings){0})

/* "ok", "note", "warning", "failure". */
const char *finding_level_name(enum finding_level level);

void findings_add(struct findings *findings, const char *code, enum finding_level level,
                  const char *format, ...) __attribute__((format(printf, 4, 5)));

size_t findings_count(const struct findings *findings, enum finding_level level);

void findings_done(struct findings *findings);
