/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What a manifest says about the source of its snapshot (docs/internals/snapshot-format.md). A
 * member that is missing or has the wrong type is read as 0, false or NULL, so that any manifest
 * can be displayed. Texts and JSON values point into the manifest.
 */
#pragma once

#include <jansson.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/personality.h>
#include <sys/types.h>

/* The personality(2) flags that a restore sets again. Other flags change how memory is mapped, and
 * would change what CRIU itself maps. */
#define PERSONALITY_CARRIED                                                               \
    (UNAME26 | ADDR_NO_RANDOMIZE | ADDR_COMPAT_LAYOUT | STICKY_TIMEOUTS | WHOLE_SECONDS | \
     SHORT_INODE)

struct saved_process {
    uint64_t pid, ppid, threads, rss_bytes;
    const json_t *command;
    bool cuda;
};

/* An external file, whose other end was outside the source. A restore replaces it. */
struct replacement {
    const char *key; /* CRIU's key of the file */
    bool terminal, writes;
    int stdio; /* the standard descriptor (0 to 2) that it was; -1: none */
};

/* The texts of these two are "" if missing. */
struct saved_mount {
    const char *point, *type;
    bool volume, used, directory;
};

/* The changed files of a container, or one of its tmpfs mounts. */
struct saved_archive {
    const char *name, *point, *options, *super_options;
    uint64_t files, bytes, removed;
};

struct saved_container {
    const char *image, *image_digest, *image_id;
    bool system_v;        /* the images have its IPC namespace */
    bool without_runtime; /* `rootfs` lacks the files that the runtime has added */
    const json_t *addresses, *template;
    struct saved_archive rootfs; /* its name is NULL if the files were not saved */
    struct saved_archive *tmpfs;
    struct saved_mount *mounts;
    size_t tmpfs_count, mount_count;
};

struct saved_gpu {
    const char *uuid, *name;
    uint64_t memory;
    uint64_t awake_memory; /* of the workload before its hook `prepare`; 0: unknown */
    bool used;
};

struct saved_cuda_process {
    uint64_t pid;
    const char *memory_path;
    const json_t *memory;  /* [{"gpu", "bytes"}] */
    const json_t *objects; /* host/gpu/memory/objects.h */
};

struct saved_cuda {
    const char *driver; /* "": unknown */
    struct saved_gpu *gpus;
    struct saved_cuda_process *processes;
    size_t gpu_count, process_count;
};

struct description {
    const char *invalid; /* the part that rules out a restore, or NULL */
    const char *architecture, *cpu_features;
    time_t date;
    const char *name;
    const json_t *command;
    bool is_container, own_pids, shell_job, private_shm, closed_tcp;
    pid_t root, main;
    unsigned personality;
    struct saved_process *processes;
    struct replacement *replacements;
    size_t process_count, replacement_count;
    bool needs_terminal, needs_pipe; /* as replacements */
    unsigned terminal;               /* its number in the source */
    struct saved_container container;
    struct saved_cuda cuda;
};

/* The caller frees the result with description_done(). The record of a suspension has the member
 * "cuda", too. */
struct description description_read(const json_t *manifest);
void description_done(struct description *saved);
