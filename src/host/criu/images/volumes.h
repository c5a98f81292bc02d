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

/*
 * Replaces names of such files that are missing below `root` ("/" as the restored processes will
 * see it) by those of the target's current files. A watch of inotify on a file that the target does
 * not have is removed, because CRIU would fail. `*ret_lost` gets the names of these files,
 * separated by ", ", or NULL; the caller frees it. "criu-images", "disk-full", "system".
 */
int criu_images_follow_volumes(int directory, int root, char **ret_lost, struct error *error);
