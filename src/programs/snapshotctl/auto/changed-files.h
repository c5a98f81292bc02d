/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Shows whether two starts that can't use a snapshot have found the same files. It looks at the
 * files that the refusal names, because that is all that the comparers of a restore have in common.
 * The result only decides whether a save is worth its time (history.h), and never a restore.
 */
#pragma once

#include <stdint.h>

/* Returns a positive number that stands for the absolute paths in a message, and for what is at
 * them now. It reads files, so it may block. */
int64_t changed_files_digest(const char *message);
