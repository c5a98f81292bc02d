/* SPDX-License-Identifier: Apache-2.0 */
/* Names and restart policies of Docker and podman containers. Only the engines know them: the OCI
 * runtimes below them, whose files host/container/runtime.h reads, know only ids. */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"

struct engine_container {
    char *id, *name;
    char *image; /* as the user wrote it; NULL: unknown */
    char *image_id;
    char *state; /* directory with the state of a container without root rights; else NULL */
    bool running, paused;
    bool removed_at_end;   /* `--rm` */
    bool restarted_at_end; /* `--restart` with another value than "no" */
};

#define ENGINE_CONTAINER_INIT ((struct engine_container){0})

/*
 * Asks the installed engines, by their command lines, for the container that `name` means to them,
 * and podman also as the user who has called sudo: that user's containers are unknown to root.
 * Returns 1 if one knows it, and 0 if none does or none is installed.
 * "container-ambiguous": several engines know different containers of this name.
 */
int container_engine_find(const char *name, struct engine_container *ret, struct error *error);

void engine_container_done(struct engine_container *container);
