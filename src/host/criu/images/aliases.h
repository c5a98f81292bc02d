/* SPDX-License-Identifier: Apache-2.0 */
/* Files that the restored processes get by another name than their source had. */
#pragma once

#include <jansson.h>

#include "base/basic/error.h"

/* `aliases` has the new path for each old one. Deleted files keep their names. `directory` has the
 * images. "criu-images", "disk-full", "system". */
int criu_images_use_aliases(int directory, const json_t *aliases, struct error *error);
