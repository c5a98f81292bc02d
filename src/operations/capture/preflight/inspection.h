/* SPDX-License-Identifier: Apache-2.0 */
/* Everything that preflight reads of a process tree, once, and the functions that the checks share.
 * Private to this folder. */
#pragma once

#include <jansson.h>

#include "base/proc/descriptors.h"
#include "base/proc/maps.h"
#include "base/proc/mounts.h"
#include "base/proc/namespaces.h"
#include "base/proc/sockets.h"
#include "operations/capture/preflight.h"

struct inspected {
    const struct process *process;
    int directory; /* open /proc/<pid> */
    struct namespaces namespaces;
    struct descriptor_table descriptors;
    struct mapping_table mappings;
};

struct inspected_mounts {
    uint64_t inode; /* inode of the mount namespace */
    struct mount_table table;
};

struct inspected_inode {
    uint64_t inode;
    const struct inspected *owner;       /* the first process that has it open */
    const struct descriptor *descriptor; /* the first one of that process */
};

struct inspection {
    const struct preflight_request *request;
    struct preflight_report report;
    struct process_tree tree;
    struct inspected *processes; /* live processes; processes[0] is the root */
    size_t count;
    struct namespaces criu; /* the namespaces that CRIU works in */
    unsigned own_kinds;     /* 1 << kind for each namespace of the root that differs from CRIU's */

    struct inspected_mounts *mounts;
    size_t mounts_count;

    struct socket_table sockets; /* sockets in the root's network namespace */
    /* sockets that the tree has open, each once, in ascending order */
    struct inspected_inode *socket_inodes;
    size_t socket_count;

    json_t *temporary_files;     /* temporary files that were checked, by path */
    uint64_t temporary_bytes;    /* their size on disk */
    json_t *deleted_directories; /* directories of deleted files that were checked */
};

/* Loops that declare `one` as a pointer to each process, and to each descriptor of a process. */
#define FOR_EACH_PROCESS(one, inspection)                       \
    for (const struct inspected *one = (inspection)->processes; \
         one != (inspection)->processes + (inspection)->count; one++)
#define FOR_EACH_DESCRIPTOR(one, inspected)                                                     \
    for (const struct descriptor *one = (inspected)->descriptors.descriptors;                   \
         (size_t)(one - (inspected)->descriptors.descriptors) < (inspected)->descriptors.count; \
         one++)

/* Reads the tree. The caller frees `ret` with inspection_done(), also after a failure. */
int inspection_read(const struct preflight_request *request, struct inspection *ret,
                    struct error *error);
void inspection_done(struct inspection *inspection);

/* Counts the descriptors of a kind in all processes. */
size_t inspection_count(const struct inspection *inspection, enum descriptor_kind kind);

/* Returns a number from the fdinfo of a descriptor, or -1. */
long inspected_fdinfo(const struct inspected *inspected, int fd, const char *key);

/* Finds a socket that the tree has open, or returns NULL. */
const struct inspected_inode *inspection_socket(const struct inspection *inspection,
                                                uint64_t inode);

/* Returns the mounts that a process sees, or NULL if they could not be read. */
const struct mount_table *inspection_mounts(const struct inspection *inspection,
                                            const struct inspected *inspected);

/* Returns whether a process has the root directory of its mount namespace. */
bool inspected_has_plain_root(const struct inspected *inspected);

/* Returns whether the process is known to have CUDA state. */
bool inspection_has_cuda(const struct inspection *inspection, pid_t pid);

/* Returns whether the directory of the store is in a tmpfs (check-space.c). */
bool store_is_in_memory(const struct preflight_request *request);

/* Returns "1234 (bash)", or "1234" if the process has ended. The caller frees it. */
char *describe_process_id(pid_t pid);

/* Adds a finding. `process` NULL means that it concerns the whole tree. The function takes
 * ownership of `details`, which may be NULL. */
void finding_add(struct inspection *inspection, const char *code, enum preflight_level level,
                 const struct process *process, char *details, const char *format, ...)
    __attribute__((format(printf, 6, 7)));

/* The checks. preflight.c has the order in which they run. */
void check_machine(struct inspection *inspection);
void check_processes(struct inspection *inspection);
void check_threads(struct inspection *inspection);
void check_writes(struct inspection *inspection);
void check_uprobes(struct inspection *inspection);
void check_guard_pages(struct inspection *inspection);
void check_counts(struct inspection *inspection);
void check_limits(struct inspection *inspection);
void check_container_end(struct inspection *inspection);
void check_container_files(struct inspection *inspection);
void check_namespaces(struct inspection *inspection);
void check_mounts(struct inspection *inspection);
void check_queues(struct inspection *inspection);
void check_descriptors(struct inspection *inspection);
void check_epolls(struct inspection *inspection);
void check_devices(struct inspection *inspection);
void check_mappings(struct inspection *inspection);
void check_files(struct inspection *inspection);
void check_sockets(struct inspection *inspection);
void check_unix_sockets(struct inspection *inspection);
void check_socket_files(struct inspection *inspection);
void check_lost_state(struct inspection *inspection);
void check_resources(struct inspection *inspection);
void check_outside(struct inspection *inspection);
void check_gpus(struct inspection *inspection);
void check_space(struct inspection *inspection);
void check_memory(struct inspection *inspection);
void check_labels(struct inspection *inspection);
void check_user_mapping(struct inspection *inspection);

/* Refuses write leases, and returns whether there are any. Then no other check may run: some open
 * files of the tree, and the kernel would signal the owner of the lease. */
bool refuse_write_leases(struct inspection *inspection);

/* Adds a finding with `code` if a restore could not create the file `path` in its directory.
 * `where` says how the process uses it, such as "descriptor 3". */
void check_directory_of(struct inspection *inspection, const struct inspected *inspected,
                        const char *code, const char *where, const char *path);

/* Returns whether a copy has a file for itself, so that it does not matter what a source that
 * continues does with it. */
bool is_private_file(const struct inspection *inspection, const char *path);

/* Returns whether a container has created a file in its /dev. `mount`: the id of its mount. */
bool is_own_file_in_dev(const struct inspection *inspection, int mount, uint64_t inode);

/* Refuses a kernel object that CRIU can't save. `name` is what the kernel calls it, such as
 * "anon_inode:[io_uring]". check_descriptors() and check_mappings() share this. */
void refuse_kernel_object(struct inspection *inspection, const struct inspected *inspected,
                          const char *name, const char *where);
