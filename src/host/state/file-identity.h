/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Describes the files that the processes have open or mapped, so that a restore can compare them
 * (host/compare/opened.h). The memory of the processes depends on their contents: with an older
 * copy a process would overwrite newer data, and with another version of a library it would
 * continue in the middle of a different function. CRIU only compares sizes and build ids.
 *
 * A download gives the same contents another time, and times can be set. So files are described by
 * their contents. Small ones are read while the tree is frozen (`digest`). Others only get their
 * inode and times then, and a `checksum` that was calculated outside the freeze, if the file had
 * the same inode and times meanwhile. Of a huge file that is not mapped, only samples are read.
 *
 * Log files that are opened for appending are meant to grow, and are not compared, unless they are
 * also read. Neither are the statistics of a JVM in /tmp/hsperfdata_USER. Other temporary files
 * that are only mapped for writing mostly have the same purpose, so their changes only give a note.
 *
 * Only the size and the time are compared of these files, which have no checksum:
 * - with a source that continues, files above 4 MiB that it changes before the checkpoint is
 *   complete, and those that it has mapped for writing, beyond 256 MiB in all;
 * - files that the processes only write to, unless they own them or all users may read them;
 * - large files in snapshots of releases before 0.3.0.
 *
 * A sampled file also needs its former time, unless it is only read and was replaced by a new copy.
 * Of a log that is also read, the last MiB before its former end is compared. A missing log that
 * was too large for the snapshot is created empty.
 *
 * Files of a pod that are only read may differ with a note, at the same size: those of up to 1 MiB
 * that are not mapped, or are in a Secret, a ConfigMap, /etc or /run/secrets, and libraries that
 * are mounted one by one or belong to NVIDIA's driver.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <sys/stat.h>

#include "base/proc/credentials.h"
#include "base/proc/mounts.h"
#include "host/criu/images/images.h"
#include "host/state/file-digests.h"

/* A data set can have terabytes, of which the processes may never read much. */
enum { FILE_READ_WHOLE_MAXIMUM_GIB = 16 };

struct file_identities_request {
    const struct criu_file *files; /* from criu_images_files() */
    size_t count;
    const json_t *uses;               /* file-uses.h */
    bool continues;                   /* the source does not end */
    const struct mount_table *mounts; /* of the container; NULL outside a container */
    const struct credentials *user;   /* of the main process; NULL: unknown */
    int root;                         /* "/" as the processes see it */
    /* whether a path is saved with the snapshot */
    bool (*is_saved)(const char *path, const void *context);
    const void *context;
};

/* Whether a path names the file in which a JVM publishes its counters. */
bool file_is_jvm_statistics(const char *path);

/* Whether a snapshot would have a checksum of the file, if it is large and may be read. Does not
 * use `request->files`, so it can be called before the freeze. */
bool file_needs_checksum(const struct file_identities_request *request, const char *path);

/* Whether the checksum of a file with these uses (file-uses.h) is that of samples. */
bool file_is_sampled(unsigned uses, off_t size);

/* Returns how the file of an entry of the list `opened` is read for its checksum. */
enum file_reading file_identity_reading(const json_t *identity);

/* Whether the processes could open the file for reading. A snapshot must not reveal anything about
 * other contents. */
bool file_is_readable(const struct file_identities_request *request, const struct stat *st);

/* Returns an entry of the list `opened` with name, size and time. The caller releases it. */
json_t *file_identity_new(const char *path, const struct stat *st);

/* Adds the file system, inode and time of the last change. `fd` is on that file system. */
void file_identity_add_inode(json_t *identity, int fd, const struct stat *st);

/* Whether an entry with these members describes a file with this status. */
bool file_identity_matches(const json_t *identity, const struct stat *st);

/* An entry that waits for its checksum has the member with the value null. This sets it and returns
 * true, if `file` was read while it was as the entry describes it. */
bool file_identity_set_checksum(json_t *identity, const struct file_digest *file);

/* Sets `member` to the XXH3-128 of a part of a file, if that can be read. `handle` is from
 * file_find_regular(). */
void file_identity_add_digest(json_t *identity, const char *member, int handle, off_t start,
                              off_t end);

/* Sets the member `tail`: the digest of what a log has just before the offset `end`. */
void file_identity_add_tail(json_t *identity, int handle, off_t end);
