/* SPDX-License-Identifier: Apache-2.0 */
/* What the checks of an object store share. */
#pragma once

#include "data/remote/transfer.h"
#include "operations/doctor/object-store.h"

/* As much as a restore asks for in one request. */
enum { SAMPLE_BYTES = 8 << 20 };

struct probe {
    struct store *store;
    struct transfer *transfer;
    struct findings *findings;
    struct location location;
    bool thorough;
    struct transfer_listing tags;
    struct object sample; /* for reads: our own, or one of a snapshot; 0 bytes: not available */
    struct object_store_speed speed;
};

/* Adds a finding for a failed request: with `code` if the store has refused it, else a failure with
 * the code of the error. */
void probe_report(struct probe *probe, const char *code, enum finding_level level, const char *what,
                  const struct error *error);

/* Tries to write and to delete. Returns whether the sample is a new object, which the caller has to
 * pass to probe_remove_sample(). `refusal` gets the reason if nothing may be written. */
bool probe_writes(struct probe *probe, struct error *refusal);
void probe_remove_sample(struct probe *probe);

/* Tries to read, with ranges, and measures the rates. Returns false if reading has failed. */
bool probe_reads(struct probe *probe);
