/* SPDX-License-Identifier: Apache-2.0 */
/* Checks which files the images let CRIU open and remove. CRIU does both with all its rights, and
 * restored processes keep what is open. `directory`: the directory of the images. */
#pragma once

#include <stdint.h>

#include "base/basic/error.h"

/* Checks that a process with `capabilities` (a bit for each) could have opened every file and
 * socket of the images. "target-privileges", "criu-images". */
int criu_images_check_files(int directory, uint64_t capabilities, struct error *error);

/* Checks that no process has a file in /proc/sys open. "kernel-setting-open", "criu-images". */
int criu_images_check_settings(int directory, struct error *error);

/* Checks which files CRIU removes. If a process had a file open whose name was deleted, CRIU has
 * given the file a temporary name. It may only remove such names. "criu-images". */
int criu_images_check_removed(int directory, struct error *error);
