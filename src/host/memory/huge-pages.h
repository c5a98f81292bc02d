/* SPDX-License-Identifier: Apache-2.0 */
/* Huge pages for memory of a restored process (data/copy/collapse.h). */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

#include "data/copy/collapse.h"

/* Whether the machine gives huge pages only on request. With its other settings, every process gets
 * them by itself, or none does. */
bool huge_pages_on_request(void);

/* Gives huge pages to the part of a range that consists of whole ones. The process is stopped, and
 * does not have this memory yet. Changes single bytes of the range. `pidfd` refers to `pid`.
 * Returns a negative errno if the process has to keep small pages, for example because it wanted
 * that (MADV_NOHUGEPAGE). */
int huge_pages_provide(struct collapse_pace *pace, pid_t pid, int pidfd, uint64_t start,
                       uint64_t end);
