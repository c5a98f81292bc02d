/* SPDX-License-Identifier: Apache-2.0 */
/* The parts of a capture that only apply to containers. Private to src/operations/capture. */
#pragma once

#include "host/criu/images/images.h"
#include "operations/capture/steps.h"

/* Sets `source->container` if the root process is the first process of a container. If a snapshot
 * was restored into that container, the restored processes become the source. Errors:
 * "container-trees", "container-traces", "mount-name" and
 * others. */
int capture_container_find(const struct capture_request *request, struct capture_source *source,
                           struct error *error);

/* Estimates the size of the files that are saved with the container. Takes 200 ms at most, and
 * returns less if that is not enough to see all files. */
uint64_t capture_container_file_bytes(const struct capture_container *container);

/* Checks that the container has no processes outside the tree. A process that was started from
 * outside (`exec`) would be missing in the snapshot, and would end with the source. Waits for short
 * ones, such as probes. Error: "container-exec". */
int capture_container_check_others(const struct capture_source *source, struct error *error);

/* Checks after CRIU's dump that all links that CRIU has created for deleted files are in saved
 * directories. Error: "volume-deleted-name". */
int capture_container_check_names(const struct capture *capture, struct error *error);

/* Saves everything of the frozen container that is not in its processes, and adapts CRIU's images
 * to a restore into another container. `files`: from criu_images_files(); those of the root file
 * system are saved whatever the request excludes. Errors: those of rootfs_save(). */
int capture_container_save(struct capture *capture, const struct criu_file *files, size_t count,
                           struct error *error);

/* Returns whether a path of the container is saved with the snapshot. It is not if it is in a
 * volume, or in a root file system whose changes are left out. */
bool capture_container_saves(const struct capture *capture, const char *path);

/* Removes the links that CRIU has created for deleted files. */
void capture_container_remove_links(int images, int root);

/* Returns a new JSON object: the member "container" of the manifest. */
json_t *capture_container_describe(const struct capture *capture);

/* Finds the mounts on which the processes have files open or mapped, run a program or have their
 * current directory. An unused tmpfs of a hook gets the role MOUNT_HOOK. `files`: from
 * criu_images_files(). */
void capture_container_find_used_mounts(struct capture_container *container,
                                        const struct criu_file *files, size_t count);
