/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The interface of the program nsrestore. It is started on the host, in the control groups of the
 * target container. It enters the namespaces of the target, prepares a mount namespace for the
 * restored processes and starts CRIU in it. It gets each namespace as a descriptor, because a pid
 * may belong to another process by the time it is used.
 *
 * `nsrestore --plan FD` reads its plan from FD: a JSON object with the members below, all of them
 * required. A number is a descriptor that nsrestore inherits, -1 means none.
 *   "process"     /proc/<pid> of the target's first process
 *   "holder"      a socket that nsrestore keeps open until it ends: the target's own processes are
 *                 stopped until then (operations/restore/container/stopper.c). -1 if nsrestore is
 * one of them "namespaces"  names of the namespaces to enter, the mount namespace last "mounts"
 * [{"fd", "point"}]: detached mounts to attach in the new mount namespace "criu"        "binary",
 * "inside" and "plugins" (may be null) are paths on the host; "images", "work", "plugin", "users"
 * (a user namespace) and the list "inherited" are descriptors; "rights"
 * (host/criu/inside/confine/rights.c) is a string or null; "personality" and "least_pid" are
 * numbers "carrier"     socket over which nsrestore sends CRIU's own socket (host/criu/launch.h)
 *   "control"     SOCK_SEQPACKET socket for the requests below
 *
 * Requests are one line of text each:
 *   proc PID      CRIU has created the pid namespace, and PID is its first process in the pid
 *                 namespace of the host. Mounts a /proc of that namespace, masked as the target's.
 *   settings PID  Does the same, but leaves /proc/sys writable, as far as the rights of CRIU go,
 *                 until "protect".
 *   protect       CRIU has written its settings: protects /proc/sys like the target's.
 *   release       The restore has succeeded: nsrestore ends and leaves the processes alone.
 *
 * Each response is a struct error_packet (base/basic/error-packet.h). The first one comes without a
 * request, once CRIU has been started. If the other end of "control" is closed before "release",
 * nsrestore ends every process in the new mount namespace, and then itself.
 *
 * When it ends, it prints a JSON object: {"restored": true|false, "mount_namespace": inode,
 * "processes_ended": n} and, after a failure, "error" (base/basic/error-json.h).
 */
#pragma once

#define NSRESTORE_PROC "proc "
#define NSRESTORE_SETTINGS "settings "
#define NSRESTORE_PROTECT "protect"
#define NSRESTORE_RELEASE "release"

enum { NSRESTORE_MESSAGE_MAXIMUM = 4096, NSRESTORE_DESCRIPTORS_MAXIMUM = 256 };
