/* SPDX-License-Identifier: Apache-2.0 */
/* The container that this program itself runs in, for a restore from inside. */
#pragma once

#include <stdbool.h>
#include <sys/types.h>

#include "base/basic/error.h"

/* pid of its first process */
enum { OWN_CONTAINER_FIRST = 1 };

/* Moves this program to a new mount namespace, which still receives new mounts of the container. In
 * it, `scratch` (a directory that is created if it is missing) is an empty tmpfs. So temporary
 * files of the restore never get into the files of the container. Errors: "target-unfit" outside a
 * container, or if its first process isn't visible; "own-privileges" if the program lacks the
 * rights. */
int own_container_prepare(const char *scratch, struct error *error);

/* Returns whether `pid` is the first process of the container that own_container_prepare() was
 * called in. */
bool own_container_is_first(pid_t pid);
