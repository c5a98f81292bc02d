/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Device paths: the ways in which device memory leaves a process and returns. Each process of a
 * tree uses one. The manifest names it ("memory_path"), and a restore uses the same. "staged" works
 * for any CUDA process: the driver copies device memory into the process's own memory, which CRIU
 * saves. Other paths are in host/gpu/memory/.
 *
 * The functions run in a leaf process that serves one path (worker/leaf.h) and may keep state
 * between calls. They work on a group: all processes of the tree that use the path or, while CRIU
 * has stopped the tree, the one whose thread may run. `quiesce` and `save` succeed for the whole
 * group or change nothing. After a failed `load` only `abort` may follow.
 *
 *     capture   quiesce, save, then release (the source has ended), or load and resume
 *     restore   load, resume
 *     abort     at any time: does what is necessary to let the processes run as before
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

#include "host/gpu/driver/action.h"

enum { DEVICE_PATH_FALLBACK = 0 }; /* the number of the path that works for any process */

/* A process that has CUDA state. */
struct cuda_process {
    /* Id in the pid namespace of this process, the host's, unless stated otherwise. */
    pid_t pid;
    pid_t restore_tid; /* the thread that has to run while the memory moves; likewise */
    unsigned path;     /* number for device_path_at() */
    /* Number of the process's main GPU among those of the tree; each GPU has a leaf. */
    unsigned gpu;
};

/* The processes for which a step is taken. */
struct device_group {
    struct cuda_driver *driver;
    const struct cuda_process *processes;
    size_t count;
};

struct device_path_ops {
    const char *name; /* as in manifests */

    /* Optional: a capture chooses the path only if this environment variable is "1". */
    const char *opt_in;

    /* Checks whether a process can use this path, and which thread has to run while its memory
     * moves. -ENODATA: it can't. */
    int (*inspect)(const struct cuda_driver *driver, pid_t pid, pid_t *ret_thread,
                   struct error *error);

    /* Optional, before `quiesce`, for processes whose GPUs may wait for each other
     * (worker/rendezvous.h). Keeps each process from submitting work after the next `values[i]`
     * calls, and sets `values[i]` to 1 if it is idle, and to 0 if not. `quiesce`, `resume` or
     * `abort` has to follow. -EPROTO: a process can't do that. */
    int (*admit_calls)(const struct device_group *group, int *values, struct error *error);

    /* Keeps the processes from submitting work, in the order of the group, and waits until
     * submitted work is done. `timeout_msec` is for all of them together (0: no limit).
     * -ETIMEDOUT. */
    int (*quiesce)(const struct device_group *group, unsigned timeout_msec, struct error *error);

    /* Optional, for paths whose memory leaves the process already with `quiesce`: returns a
     * descriptor of it for the process that copies it (host/gpu/memory/save.h). The caller closes
     * it. */
    int (*get_memory_fd)(pid_t pid, int *ret_fd, struct error *error);

    /* With `get_memory_fd`: the copying process has the descriptor, so the process may close its
     * own. */
    int (*confirm_receipt)(pid_t pid, struct error *error);

    /* With `get_memory_fd` or `saves_to_sink`: registers a process that another leaf has quiesced,
     * and that this one may have to recover. `fd`: the descriptor of the memory (-1: not handed
     * over yet), or of the sink; it stays the caller's. */
    void (*track_process)(pid_t pid, int fd);

    /* With `get_memory_fd`: recovers the tracked processes, as soon as possible. Called when the
     * leaf that has quiesced them is gone. */
    void (*recover_all)(void);

    /* Optional: memory with the same content, for a process whose memory was released. The process
     * gets it with `resume` or `abort`. `fd` stays the caller's. */
    int (*hand_back)(pid_t pid, int fd, struct error *error);

    /* Moves device memory out of the processes. `sink`: the directory of the snapshot, for files of
     * this path; -1: none. */
    int (*save)(const struct device_group *group, int sink, struct error *error);

    /* Releases what was kept to recover the processes. Called when they have ended. */
    int (*release)(const struct device_group *group, struct error *error);

    /* Moves device memory back, to the GPUs in `map`. `source`: like `sink`. The processes are
     * quiesced afterwards. */
    int (*load)(const struct device_group *group, int source, const struct cuda_device_map *map,
                struct error *error);

    /* Lets quiesced processes continue. An error of one does not affect the others. */
    int (*resume)(const struct device_group *group, struct error *error);

    /* Lets the processes run again with their memory, whatever state they are in. An error of one
     * does not affect the others. A process that has ended is a success. */
    int (*abort)(const struct device_group *group, struct error *error);

    /* Optional, before a load, when there are no processes yet. `check` finds out whether the
     * driver supports the path. `warm_up` then starts what takes time; its errors show in
     * `load`. */
    int (*check)(const struct cuda_driver *driver, struct error *error);
    void (*warm_up)(void);

    /* The driver copies the memory into host memory of the process. */
    bool stages;

    /* The process has the GPU memory library, and hands its memory over (`get_memory_fd`). The
     * operation itself copies it (host/gpu/memory/save.h, host/gpu/memory/load.h). */
    bool hands_over;

    /* `save` writes shards to the sink, with which another leaf can recover the process. */
    bool saves_to_sink;

    /* One leaf serves all GPUs. */
    bool one_leaf;

    /* `resume` and `abort` need threads of the process. While it is stopped they fail with the
     * error "process-stopped", and `abort` is repeated when CRIU has let the threads run. */
    bool resume_needs_threads;
};

/* Returns a path by its number, or NULL behind the last. */
const struct device_path_ops *device_path_at(size_t index);

/* Returns the number of a path by its name in a manifest, or -ENOENT "cuda-path-unknown". */
int device_path_find(const char *name, struct error *error);

/* Sets the table of paths, before the first group is created (host/gpu/memory/paths.h). It begins
 * with "staged" and ends with NULL. A process gets the last path that it can use. */
void device_paths_set(const struct device_path_ops *const *table);

extern const struct device_path_ops device_path_staged;
