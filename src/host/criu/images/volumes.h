/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files of Secrets, ConfigMaps and other volumes that the kubelet writes. It keeps their current
 * files in a directory that is named after the time, and the link `..data` leads there:
 *
 *     tls.crt -> ..data/tls.crt    ..data -> ..2026_12_24_13_37_00.123456789
 *
 * So the name by which a process has such a file open or watches it exists in one pod only.
 */
#pragma once

#include "base/basic/error.h"

/* Returns the path that such a file has now below `root`, which is "/" as the restored processes
 * will see it. NULL: it is missing, or no such file. The caller frees the path. */
char *volume_find_current(int root, const char *path);

/* Replaces the names of such open files that are missing by the current ones. "criu-images",
 * "disk-full", "system". */
int criu_images_follow_volumes(int directory, int root, struct error *error);
