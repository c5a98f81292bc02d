/* SPDX-License-Identifier: Apache-2.0 */
/*
 * A bucket without conditional writes, and the machines that use it, in virtual time. It replaces
 * the transfer, the clock and the child that renews a reservation (--wrap, ld(1)). Each process is
 * a thread, and only one runs at a time, so a seed decides all that happens.
 *
 * Requests stall, fail, lose their answers, and arrive after their senders have given up. Listings
 * come in pages of different times. Machines die, and lose their network for minutes.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>

#include "data/remote/transfer.h"

struct bucket {
    json_t *tags;    /* documents by name */
    json_t *objects; /* dates by hexadecimal digest */
    bool has_faults;

    /* Called before a change. `document` NULL: the tag is deleted. */
    void (*on_tag)(const char *tag, const char *document);
    void (*on_removal)(const char *digest);
};

extern struct bucket bucket;

/* Empties the bucket. */
void simulation_reset(uint64_t seed);

/* Adds a process on a machine of its own. */
void simulation_add(void (*work)(void *context), void *context);

/* Runs until all processes have ended. */
void simulation_run(void);

/* For processes. */
void simulation_sleep(uint64_t msec);
unsigned simulation_random(unsigned below);

/* Sends an object unless the bucket has it. */
int simulation_send(struct transfer *transfer, const struct object *object, struct error *error);
