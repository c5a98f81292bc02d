/* SPDX-License-Identifier: Apache-2.0 */
/* Checks which namespaces the images let CRIU create. CRIU works in them with all its rights. In a
 * new mount namespace it mounts what the images say, and for a new network namespace it runs
 * programs that it finds in the container. */
#pragma once

#include <stdbool.h>

#include "base/basic/error.h"

/* Checks that CRIU creates only pid, time and IPC namespaces, and one of each for all processes. It
 * must create an IPC namespace exactly if `system_v` is true. `directory`: the directory of the
 * images. "criu-images". */
int criu_images_check_namespaces(int directory, bool system_v, struct error *error);
