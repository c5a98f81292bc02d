/* SPDX-License-Identifier: Apache-2.0 */
/*
 * People copy models to /dev/shm so that they load faster. A workload has its own /dev/shm, because
 * its shared memory is part of its snapshot. So entries of the machine's are mounted into that one
 * by one. They stay files of the machine: a snapshot compares them, and does not contain them.
 *
 * Objects of shm_open(3) stay hidden. Their names often have a process id, which is not unique
 * among workloads, and a program could not remove a mounted one to create its own.
 */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"

/* Member of the manifest: a sorted array with the paths of these entries. Absent if it is empty. */
#define MACHINE_SHM_MEMBER "machine_shm"

/* The functions take and return sets of paths, as own_files_contain() does. */

/* Adds the folders and links of the machine's /dev/shm, the files with endings of models and their
 * settings, and the files that one of `texts` names. That ends with NULL, or is NULL. */
void machine_shm_choose(json_t *paths, const char *const *texts);

/* Returns a new set with those that are mounted into the own /dev/shm of a process. */
json_t *machine_shm_find_mounted(pid_t pid);

/* Returns a new set with the valid paths of MACHINE_SHM_MEMBER. */
json_t *machine_shm_read_saved(const json_t *manifest);

/* Removes their mount points from a restored /dev/shm. */
void machine_shm_remove_points(int own, json_t *paths);

/* Mounts those that the open directory `machine` has, unless the name is taken in `own`. Error:
 * "namespace-setup". */
int machine_shm_mount(int machine, int own, json_t *paths, struct error *error);
