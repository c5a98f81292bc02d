/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Asks fanotify(7) for the files that a workload closes. The marks are on its mounts, which no
 * other mount namespace has, so other programs cause no events and are not slowed down.
 */
#pragma once

#include "base/proc/mounts.h"

typedef bool mount_filter(const struct mount *mount, const void *context);

/* The mounts that have stored files and pass `filter`, which may be NULL. All is borrowed. */
struct mount_choice {
    const struct mount_table *mounts;
    bool shm; /* those of /dev/shm count, too */
    mount_filter *filter;
    const void *context;
};

bool mount_choice_includes(const struct mount_choice *choice, const struct mount *mount);

/* Marks the chosen mounts below `root`. A file server that does not answer within seconds stays
 * unmarked. */
void read_marks_add(int events, int root, const struct mount_choice *choice);

/* Whether a marked mount also reports the files that were open for writing. */
bool read_marks_report_writes(const struct mount *mount);
