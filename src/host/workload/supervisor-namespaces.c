/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/supervisor-namespaces.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <net/if.h>
#include <sched.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/mount.h"
#include "base/basic/text.h"
#include "base/proc/mounts.h"
#include "host/workload/private-view.h"
#include "host/workload/supervisor-identity.h"

unsigned long supervisor_namespace_flags(const struct supervisor_plan *plan)
{
    unsigned long flags = 0;

    /* The new pid namespace needs its own /proc, and for that its own mount namespace. */
    if (plan->mode == WORKLOAD_OWN_PIDS)
        flags |= CLONE_NEWPID | CLONE_NEWNS;
    if (plan->mode == WORKLOAD_OWN_PIDS && plan->own_ipc)
        flags |= CLONE_NEWIPC;
    if (plan->own_network)
        flags |= CLONE_NEWNET;
    return flags;
}

static int mount_step(const char *source, const char *target, const char *type, unsigned long flags,
                      const char *data, struct error *error)
{
    if (mount(source, target, type, flags, data) < 0)
        return error_set(error, "namespace-setup", errno, "Can't mount %s on %s",
                         type ? type : source, target);
    return 0;
}

int supervisor_make_shm(struct error *error)
{
    CLEANUP(free_ptr) char *size = NULL;
    struct statfs old;
    int shm;

    if (statfs("/dev/shm", &old) < 0)
        return error_set(error, "namespace-setup", errno, "Can't get the size of /dev/shm");
    size = text_format("%" PRIu64, (uint64_t)old.f_blocks * (uint64_t)old.f_bsize);
    shm = mount_make_tmpfs(SUPERVISOR_SHM, size, "1777", MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV);
    return shm < 0 ? error_set(error, "namespace-setup", shm, "Can't create a tmpfs") : shm;
}

static int mount_private_shm(const struct supervisor_plan *plan, struct error *error)
{
    CLEANUP(close_fd) int empty = plan->shm ? -1 : supervisor_make_shm(error);
    int shm = plan->shm ? *plan->shm : empty;

    if (shm < 0)
        return shm;
    if (syscall(SYS_move_mount, shm, "", AT_FDCWD, "/dev/shm",
                MOVE_MOUNT_F_EMPTY_PATH | MOVE_MOUNT_T_SYMLINKS) < 0)
        return error_set(error, "namespace-setup", errno, "Can't mount a tmpfs on /dev/shm");
    return 0;
}

/* Copies a program into the workload's own tmpfs. It becomes part of every snapshot, so it must not
 * depend on where Stasis is installed. */
static int copy_program(int from, const char *path, struct error *error)
{
    CLEANUP(close_fd) int to = open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0755);
    char piece[65536];
    off_t position = 0;
    ssize_t n;

    if (to < 0)
        return error_set(error, "namespace-setup", errno, "Can't create %s", path);
    while ((n = pread(from, piece, sizeof piece, position)) > 0) {
        int r = file_write_all(to, piece, (size_t)n);

        if (r < 0)
            return error_set(error, "namespace-setup", r, "Can't write %s", path);
        position += n;
    }
    if (n < 0)
        return error_set(error, "namespace-setup", errno, "Can't read the original of %s", path);
    return 0;
}

/* Mounts the log into the workload's tmpfs. The workload writes to a file in its own mounts, which
 * CRIU can save, and the log on the machine still receives everything. */
static int bind_log(const char *log_path, struct error *error)
{
    CLEANUP(close_fd) int target = open(SUPERVISOR_LOG, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);

    if (target < 0)
        return error_set(error, "namespace-setup", errno, "Can't create " SUPERVISOR_LOG);
    return mount_step(log_path, SUPERVISOR_LOG, NULL, MS_BIND, NULL, error);
}

static int make_runtime_directory(const struct supervisor_plan *plan, struct error *error)
{
    int r = directory_create_all(SUPERVISOR_DIRECTORY, 0755);

    if (r < 0)
        return error_set(error, "namespace-setup", r, "Can't create " SUPERVISOR_DIRECTORY);
    r = mount_step("stasis", SUPERVISOR_DIRECTORY, "tmpfs", MS_NOSUID | MS_NODEV,
                   "mode=0755,size=16m", error);
    if (r == 0 && plan->root_process >= 0)
        r = copy_program(plan->root_process, SUPERVISOR_ROOT_PROCESS, error);
    if (r == 0 && plan->gpu_library >= 0)
        r = copy_program(plan->gpu_library, SUPERVISOR_GPU_LIBRARY, error);
    if (r == 0)
        r = bind_log(plan->log_path, error);
    return r;
}

static bool has_terminal(void)
{
    return isatty(STDIN_FILENO) || isatty(STDOUT_FILENO) || isatty(STDERR_FILENO);
}

/* Mounts a devpts of the workload's own. */
static int mount_terminals(const struct supervisor_plan *plan, struct error *error)
{
    /* A process that uses the caller's terminal must find it by name, so it stays in the devpts of
     * the machine. */
    if ((plan->stdio == STDIO_INHERIT && has_terminal()) || access("/dev/pts/ptmx", F_OK) < 0)
        return 0;
    /* CRIU restores a terminal under its old number, which another process may have taken in a
     * shared devpts. /dev/ptmx follows, because it refers to the devpts that is mounted beside
     * it. */
    return mount_step("stasis-pts", "/dev/pts", "devpts", MS_NOSUID | MS_NOEXEC,
                      "newinstance,gid=5,mode=620,ptmxmode=666", error);
}

static int raise_loopback(struct error *error)
{
    CLEANUP(close_fd) int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    struct ifreq request = {.ifr_flags = IFF_UP | IFF_RUNNING};

    (void)snprintf(request.ifr_name, sizeof request.ifr_name, "lo");
    if (fd < 0 || ioctl(fd, SIOCSIFFLAGS, &request) < 0)
        return error_set(error, "namespace-setup", errno, "Can't start the loopback device");
    return 0;
}

/* Records the mounts. The preflight of a checkpoint compares them, and refuses mounts that a
 * restore would not create again. */
static int record_mounts(struct error *error)
{
    CLEANUP(free_ptr) char *text = NULL;
    CLEANUP(close_fd)
    int directory = open(SUPERVISOR_DIRECTORY, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    size_t length = 0;
    int r = directory < 0
                ? -errno
                : file_read(AT_FDCWD, "/proc/self/mountinfo", MOUNT_TEXT_MAXIMUM, &text, &length);

    if (r == 0)
        r = file_write_atomic(directory, SUPERVISOR_MOUNTS, text, length);
    return r < 0 ? error_set(error, "namespace-setup", r, "Can't record the mounts") : 0;
}

int supervisor_prepare_namespaces(const struct supervisor_plan *plan, struct error *error)
{
    int r = 0;

    /* The loopback device of a new network namespace is down. */
    if (plan->own_network)
        r = raise_loopback(error);
    if (r < 0 || plan->mode != WORKLOAD_OWN_PIDS)
        return r;
    /* MS_SLAVE: later mounts of the machine still appear here, but ours don't appear there. */
    r = plan->view ? private_view_enter(plan->view, error)
                   : mount_step("none", "/", NULL, MS_REC | MS_SLAVE, NULL, error);
    /* The /proc of the machine shows the process ids of the machine. */
    if (r == 0)
        r = mount_step("proc", "/proc", "proc", MS_NOSUID | MS_NODEV | MS_NOEXEC, NULL, error);
    if (r == 0)
        r = mount_terminals(plan, error);
    if (r == 0)
        r = make_runtime_directory(plan, error);
    if (r == 0 && plan->identity)
        r = supervisor_prepare_identity(error);
    /* This comes last: the log may be below the /dev/shm that this mount covers. */
    if (r == 0 && plan->private_shm)
        r = mount_private_shm(plan, error);
    return r < 0 ? r : record_mounts(error);
}
