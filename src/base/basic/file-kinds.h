/* SPDX-License-Identifier: Apache-2.0 */
/* What the path of a file says about it. Each kind has its one list here, except weights
 * (data/model/listing.h) and compile caches (host/state/compile-caches.h). */
#pragma once

#include <stdbool.h>

/* Whether the name alone shows that it is a log. */
bool file_is_log(const char *path);
bool file_is_rotated_log(const char *path);

/* Whether it is a log or other output, given that a program writes to it. Databases append to files
 * as well, for example redis to "appendonly.aof". */
bool file_may_be_log(const char *path);

bool file_is_in_log_folder(const char *path);

/* Whether it describes the machine, or changes with each run or with any new package. */
bool file_is_of_machine(const char *path);

/* Whether a checkpoint or a restore has created it beside the files of a workload. */
bool file_is_of_stasis(const char *path);

/* These are also true for the folder itself. */
bool file_is_bytecode(const char *path); /* Python's, for which its source stands */
bool file_is_in_python_packages(const char *path);
bool file_is_in_user_cache(const char *path);
bool file_is_in_hub_model(const char *path); /* a repository in a cache of Hugging Face */
