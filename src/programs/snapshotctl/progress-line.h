/* SPDX-License-Identifier: Apache-2.0 */
/* Shows the progress of an operation (base/basic/reporter.h) on a stream. Notes are shown in every
 * mode: they warn of what can happen to the workload and its data. */
#pragma once

#include <jansson.h>
#include <stdio.h>

#include "base/basic/reporter.h"

enum progress_mode {
    PROGRESS_NONE,
    PROGRESS_LINE,  /* one line, redrawn at most ten times a second */
    PROGRESS_PLAIN, /* one line for each completed phase */
    PROGRESS_JSON,  /* one JSON object per line */
};

/* `value`: that of --progress. "auto" depends on whether the stream is a terminal. */
enum progress_mode progress_mode_parse(const char *value, FILE *stream);

struct progress_line;

struct progress_line *progress_line_new(enum progress_mode mode, FILE *stream);

/* To be passed to the operation. It lives as long as `line`. */
struct reporter *progress_line_reporter(struct progress_line *line);

/* Returns an array with the notes so far. It belongs to `line`. */
json_t *progress_line_notes(const struct progress_line *line);

/* Removes the line from the terminal, so that something else can be printed. */
void progress_line_clear(struct progress_line *line);

/* Also clears the line. Accepts NULL. */
void progress_line_free(struct progress_line *line);
