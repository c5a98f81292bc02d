/* SPDX-License-Identifier: Apache-2.0 */
/* Reads and corrects CRIU's images. An image has two magic numbers, then protobuf messages with
 * their length before them (https://criu.org/Images). CRIU has written the images, and they are
 * checked all the same. `directory` is always the directory of the images. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>
#include <time.h>

#include "base/basic/error.h"

/* The names of all regular files in files.img, as the processes see them ("/tmp/log").
 * NULL-terminated; the caller frees array and names with criu_names_free(). "criu-protocol". */
int criu_images_file_names(int directory, char ***ret_names, struct error *error);
void criu_names_free(char **names);

/* A file or unix socket that processes have open, have mapped, or use as a directory. */
struct criu_file {
    char *name;
    bool written;      /* opened for writing; CRIU does not set it for mappings */
    bool opened;       /* not by O_PATH alone, which does not need the right to read it */
    bool read;         /* opened for reading, or mapped */
    bool has_build_id; /* a program or library; CRIU compares its build id at a restore */
    bool socket;
    bool appended; /* a log, to which processes only append; they may read it */
    bool updated;  /* opened for reading and for writing in place */
    bool output;   /* processes only write to it, and were at its end, as with `command > FILE` */
};

/* All files with an absolute name, sorted, each name once. The caller frees them with
 * criu_files_free(). "criu-protocol". */
int criu_images_files(int directory, struct criu_file **ret_files, size_t *ret_count,
                      struct error *error);
void criu_files_free(struct criu_file *files, size_t count);

/* Returns the file with this name, or NULL. */
const struct criu_file *criu_files_find(const struct criu_file *files, size_t count,
                                        const char *name);

/* The name of the program that a process runs; the caller frees it. `process`: its id in the
 * snapshot's pid namespace. "criu-images". */
int criu_images_program(int directory, pid_t process, char **ret_name, struct error *error);

/* A file that processes have open and whose name is deleted. CRIU creates it again. */
struct criu_deleted_file {
    uint32_t user, group, mode; /* `mode` includes the file type */
};

/* Lists the deleted files. The caller frees the array. "criu-images". */
int criu_images_deleted_files(int directory, struct criu_deleted_file **ret_files,
                              size_t *ret_count, struct error *error);

struct criu_threads;

/* Checks after a dump that the processes may know the contents of their deleted files: they could
 * read the file, or have it open for reading. CRIU has saved the contents also where a process has
 * the file open by O_PATH alone. `contents`: the directory of the images with the contents.
 * "deleted-file-unreadable", "criu-images". */
int criu_images_check_deleted(int directory, int contents, const struct criu_threads *threads,
                              struct error *error);

/*
 * Changes the names of deleted files before a restore. CRIU creates each again beside its old name,
 * and adds an ending to that. So the names of earlier restores would grow until they are too long;
 * they lose their endings. With `unique`, they get a new one: several restores that share a volume
 * would otherwise use and remove each other's files. So does a name that exists again on this
 * machine. "criu-images", "disk-full", "system".
 */
int criu_images_rename_deleted(int directory, bool unique, struct error *error);

/* The names that CRIU gives to deleted files while it restores them ("/tmp/log.cr.1.ghost"). It
 * creates each beside the old name, opens it and removes it. The caller frees them with
 * criu_names_free(). "criu-protocol". */
int criu_images_ghost_names(int directory, char ***ret_names, struct error *error);

/*
 * Corrects how CRIU 4.2 restores timer descriptors. `saved`: the date of the checkpoint in seconds,
 * or 0 if it is unknown.
 *
 * - A periodic timer with an unread tick would never tick again, because the kernel shows no
 *   remaining time for it until it is read. It gets its interval as remaining time.
 * - A timer that was set to an absolute time would tick up to a second too early, and also if it is
 *   disarmed. It gets its remaining time.
 * - One that was set to a date would be late by the age of the snapshot. It keeps its date, rounded
 *   up to a second.
 *
 * "criu-images", "disk-full", "system".
 */
int criu_images_fix_timers(int directory, time_t saved, struct error *error);

/* The signals that were pending for a process or its main thread when it was frozen. Its copy will
 * receive them. A bit for each signal, bit 0 is signal 1, as in proc_pid_status(5). `pid`: the
 * process id in CRIU's pid namespace. "criu-protocol". */
int criu_images_pending_signals(int directory, pid_t pid, uint64_t *ret_mask, struct error *error);

/*
 * Finds ids for CRIU and its helpers when they work in the pid namespace that the processes return
 * to. No process, thread, group or session of the images has one of the `wanted` ids after
 * `*ret_before`. If there is no gap as large, it is the largest one. `end`: the limit of this
 * machine; all its ids are lower. It does not count if the images have higher ones, because each
 * pid namespace has a limit of its own since Linux 6.14. "criu-images".
 */
int criu_images_free_ids(int directory, pid_t end, pid_t wanted, pid_t *ret_before,
                         struct error *error);

/* Counts the processes, also those that had ended, and the threads of the others. "criu-images". */
int criu_images_count(int directory, uint32_t *ret_processes, uint32_t *ret_threads,
                      struct error *error);

/* The highest id of a process, thread, group or session in the images. "criu-images". */
int criu_images_highest_id(int directory, pid_t *ret_id, struct error *error);

/*
 * For processes that were in CRIU's pid namespace and are restored with a pid namespace of their
 * own, below CRIU's. They stay in CRIU's user namespace, whatever theirs was. CRIU creates a
 * namespace where the numbers of itself and the root process differ, so these numbers in the images
 * are changed. "criu-protocol", "disk-full".
 */
int criu_images_choose_namespaces(int directory, struct error *error);

/* Removes the plugins of the capture from the images. A restore then works without them. The
 * processes lack the state that the plugins have saved, and can't run on. "criu-protocol",
 * "disk-full". */
int criu_images_forget_plugins(int directory, struct error *error);

/* Sets the module to which the security labels in the images belong (enum security_module).
 * `ret_before` may be NULL. "criu-protocol", "disk-full". */
int criu_images_swap_module(int directory, unsigned module, unsigned *ret_before,
                            struct error *error);
