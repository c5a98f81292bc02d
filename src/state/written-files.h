/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Files that a workload keeps its data in, but does not have open at the checkpoint. An idle
 * database closes its files and remembers their contents. If they change after the checkpoint, for
 * example by an earlier restore of the same snapshot, the restored database overwrites newer data.
 *
 * Databases enter their data directory. So these are files in directories that processes have
 * entered, or one level below, that were written to while the workload ran. Programs, settings and
 * other data that the workload only reads are not among them.
 */
#pragma once

#include <jansson.h>

#include "criu/images/images.h"
#include "proc/tree.h"

/* Lists the files while the processes are stopped. `opened`: from criu_images_files(); these are
 * omitted, because file_identities_read() judges them. The number of files and the time are
 * limited. The list has the form of file_identities_read(), and file_identities_check() compares
 * it. The caller releases it. */
json_t *written_files_read(const struct process_tree *tree, const struct criu_file *opened,
                           size_t opened_count);
