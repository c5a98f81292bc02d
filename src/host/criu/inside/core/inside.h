/* SPDX-License-Identifier: Apache-2.0 */
/*
 * What the parts of criu-inside.so share, and how host/criu/launch.c tells it what to do: by
 * environment variables of CRIU. A variable that is not set asks for nothing.
 */
#pragma once

/* Number of a descriptor of the mount namespace that CRIU enters before its first request. */
#define INSIDE_MOUNTS_VARIABLE "STASIS_MOUNT_NAMESPACE_FD"

/* The same for a user namespace, which CRIU enters afterwards and whose root it becomes. */
#define INSIDE_USERS_VARIABLE "STASIS_USER_NAMESPACE_FD"

/* User, groups and capabilities of the target of a restore, which CRIU takes for files (rights.h).
 * In a container, CRIU then has a /proc of its own, too (own-proc.h). */
#define INSIDE_RIGHTS_VARIABLE "STASIS_TARGET_RIGHTS"

/* Set to anything where CRIU saves processes. */
#define INSIDE_SAVES_VARIABLE "STASIS_SAVES"

/* The processes with CUDA state among those that CRIU saves (forked-devices.h). */
#define INSIDE_CUDA_VARIABLE "STASIS_CUDA_PROCESSES"

/* Number of a descriptor of the directory for images with plain contents (bulk.h). */
#define INSIDE_BULK_VARIABLE "STASIS_BULK_FD"

/* The name of this CRIU among others on the machine (criu_identify() in launch.h). */
#define INSIDE_IDENTITY_VARIABLE "STASIS_CRIU_IDENTITY"

/* Number of a descriptor of CRIU's cache of kernel features (kernel-cache.h). */
#define INSIDE_KERNEL_CACHE_VARIABLE "STASIS_KERNEL_CACHE_FD"

/* Number of a descriptor of the memory that CRIU shares with its guard (undo-log.h). */
#define INSIDE_UNDO_LOG_VARIABLE "STASIS_UNDO_LOG_FD"

/* Number of a descriptor of the memory in which hooks are counted (hooks.h). */
#define INSIDE_HOOKS_VARIABLE "STASIS_HOOKS_FD"

/* Marks a function that CRIU calls instead of the C library's. */
#define EXPORTED __attribute__((visibility("default")))

/* Writes to CRIU's log, which host/criu/log.c reads to explain a failure. A function of CRIU: NULL
 * in other programs. */
__attribute__((weak)) extern void print_on_level(unsigned level, const char *format, ...);

/* CRIU's exit status when this library can't do what was asked for. */
enum { INSIDE_FAILED = 126 };
