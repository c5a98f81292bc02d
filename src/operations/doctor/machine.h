/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Checks whether this machine supports checkpoints and restores. Where possible, it tries a feature
 * instead of comparing version numbers, and leaves nothing behind.
 */
#pragma once

#include <stdbool.h>
#include <stdint.h>

#include "base/basic/reporter.h"
#include "operations/doctor/finding.h"

struct machine_request {
    const char *root;   /* directory of snapshots, which need not exist */
    bool measure_speed; /* writes and reads 256 MiB there */
    struct reporter *reporter;
};

struct machine_speed { /* in bytes per second; 0: not measured */
    double write;
    double read;
};

/* Runs all checks and adds their results to `findings`. */
void machine_examine(const struct machine_request *request, struct findings *findings,
                     struct machine_speed *ret_speed);

/* The single checks. `privileged`: the caller is root. */
void examine_kernel(struct findings *findings, bool privileged);
void examine_rights(struct findings *findings);
void examine_port_gate(struct findings *findings);
void examine_file_events(struct findings *findings);
void examine_criu(struct findings *findings);
void examine_memory(struct findings *findings);
void examine_storage(const char *root, struct findings *findings);
void examine_cache(const char *directory, uint64_t quota, struct findings *findings);
void examine_speed(const char *root, struct findings *findings, struct machine_speed *ret_speed);
void examine_gpus(struct findings *findings);
