/* SPDX-License-Identifier: Apache-2.0 */
/* The flag and the label save a start only if a later one can use the snapshot. */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"

struct capture;

/* Whether the flag or the label has asked for the checkpoint. */
bool capture_start_record_is_required(const struct capture *capture);

/* Compares the record as a restore will, and notes the names of the machine that it depends on.
 * Errors: "reads-unknown", "file-changed", and those of capture_reads_compare(). */
int capture_start_record_check(struct capture *capture, struct error *error);
