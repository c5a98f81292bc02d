/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Records that a copy has continued the TCP connections of a snapshot on this machine. Their peers
 * are then ahead of the snapshot. The record outlasts a crash, after which the peers have not even
 * been notified.
 */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"

/* `key` is the same for all restores of a snapshot, and a valid name of a file. */
bool connections_were_continued(const char *state, const char *key);

/* Keeps the newest 1000 records. Errors: those of state_directory_open(). */
int connections_record_continued(const char *state, const char *key, struct error *error);
