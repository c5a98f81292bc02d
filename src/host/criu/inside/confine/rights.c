/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/confine/rights.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <linux/magic.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "host/criu/inside/core/inside.h"
#include "host/criu/launch.h"

enum { GROUPS_MAXIMUM = 65536, SETTING_FDS = 1024, TERMINALS_MAXIMUM = 8 };

#define BIT(capability) (UINT64_C(1) << (capability))

/* Capabilities that CRIU keeps even if the target lacks them. It needs them to create processes and
 * to give them their users, limits, memory, namespaces and connections. */
static const uint64_t needed = BIT(CAP_SETUID) | BIT(CAP_SETGID) | BIT(CAP_SETPCAP) |
                               BIT(CAP_SYS_ADMIN) | BIT(CAP_SYS_PTRACE) | BIT(CAP_SYS_RESOURCE) |
                               BIT(CAP_SYS_NICE) | BIT(CAP_NET_ADMIN) | BIT(CAP_NET_BIND_SERVICE) |
                               BIT(CAP_NET_RAW) | BIT(CAP_IPC_LOCK) | BIT(CAP_KILL) |
                               BIT(CAP_CHECKPOINT_RESTORE) | BIT(CAP_SYS_TIME);

/* A target that may become any user can do with a file whatever its owner can. */
static const uint64_t of_files = BIT(CAP_CHOWN) | BIT(CAP_DAC_OVERRIDE) | BIT(CAP_DAC_READ_SEARCH) |
                                 BIT(CAP_FOWNER) | BIT(CAP_FSETID);

struct file_id {
    dev_t device;
    ino_t inode;
};

static struct {
    bool reduced;
    uid_t user, group;
    struct __user_cap_data_struct capabilities[2];
    uint64_t target; /* the target's capabilities */
    /* Directories of CRIU: its images, `parent` among them, and its work directory. */
    struct file_id own[3];
    struct file_id terminals[TERMINALS_MAXIMUM]; /* terminals that the target had open */
    size_t terminal_count;
    bool is_setting[SETTING_FDS]; /* descriptors of kernel settings that are open for writing */
} rights;

/* Checks the result of a raw system call. The functions of the C library would change the
 * credentials of all threads, and need not: CRIU has one. */
static void exit_on_failure(long result)
{
    if (result < 0)
        _exit(INSIDE_FAILED);
}

static void set_capabilities(void)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};

    exit_on_failure(syscall(SYS_capset, &header, rights.capabilities));
}

/* Limits the effective capabilities to the target's and `more`, until restore_capabilities(). */
static void set_target_capabilities(uint64_t more)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[2] = {rights.capabilities[0], rights.capabilities[1]};

    data[0].effective &= (uint32_t)(rights.target | more);
    data[1].effective &= (uint32_t)((rights.target | more) >> 32);
    exit_on_failure(syscall(SYS_capset, &header, data));
}

static void choose_capabilities(uint64_t target)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct *data = rights.capabilities;
    uint64_t kept = needed | target | (target & BIT(CAP_SETUID) ? of_files : 0), had;

    exit_on_failure(syscall(SYS_capget, &header, data));
    had = ((uint64_t)data[1].permitted << 32 | data[0].permitted) & kept;
    data[0].permitted = data[0].effective = (uint32_t)had;
    data[1].permitted = data[1].effective = (uint32_t)(had >> 32);
    data[0].inheritable &= data[0].permitted;
    data[1].inheritable &= data[1].permitted;
}

/* Parses "USER GROUP CAPABILITIES GROUP…" and takes over these credentials. The ids are those of
 * CRIU's user namespace, the capabilities are hexadecimal. */
static void set_users(const char *text)
{
    gid_t *groups = calloc(GROUPS_MAXIMUM, sizeof *groups);
    char *rest = NULL;
    uint64_t capabilities;
    size_t count = 0;

    rights.user = (uid_t)strtoul(text, &rest, 10);
    rights.group = (gid_t)strtoul(rest, &rest, 10);
    capabilities = strtoull(rest, &rest, 16);
    while (*rest && count < GROUPS_MAXIMUM)
        groups[count++] = (gid_t)strtoul(rest, &rest, 10);
    exit_on_failure(groups ? 0 : -1);
    /* The groups come first: a process that is not root any more may not change them. */
    exit_on_failure(syscall(SYS_setgroups, count, groups));
    free(groups);
    exit_on_failure(syscall(SYS_setresgid, -1, rights.group, -1));
    /* The real and the saved user stay root. So other processes of the target's user can't send
     * signals to CRIU, and CRIU can become root again for its own files. */
    exit_on_failure(syscall(SYS_setresuid, -1, rights.user, -1));
    rights.target = capabilities;
    choose_capabilities(capabilities);
    set_capabilities();
}

static struct file_id file_id_of(int fd)
{
    struct stat st;

    exit_on_failure(fstat(fd, &st));
    return (struct file_id){st.st_dev, st.st_ino};
}

static void stay_dumpable(void)
{
    /* The kernel makes a process undumpable whenever it changes its user. Then its /proc/self
     * belongs to root, and CRIU could not open its own files there. */
    exit_on_failure(syscall(SYS_prctl, PR_SET_DUMPABLE, 1, 0, 0, 0));
}

/* The target's terminals are among the descriptors that restored processes inherit. Those have
 * consecutive numbers. */
static void find_terminals(void)
{
    struct stat st;

    for (int fd = CRIU_FIRST_INHERITED_FD; fstat(fd, &st) == 0; fd++) {
        if (isatty(fd) && rights.terminal_count < TERMINALS_MAXIMUM)
            rights.terminals[rights.terminal_count++] = (struct file_id){st.st_dev, st.st_ino};
    }
}

void rights_reduce(void)
{
    const char *text = getenv(INSIDE_RIGHTS_VARIABLE);
    struct stat parent;

    if (!text)
        return;
    rights.own[0] = file_id_of(CRIU_IMAGES_FD);
    rights.own[1] = file_id_of(CRIU_WORK_FD);
    if (syscall(SYS_newfstatat, CRIU_IMAGES_FD, "parent", &parent, AT_SYMLINK_NOFOLLOW) == 0)
        rights.own[2] = (struct file_id){parent.st_dev, parent.st_ino};
    find_terminals();
    set_users(text);
    stay_dumpable();
    (void)unsetenv(INSIDE_RIGHTS_VARIABLE);
    rights.reduced = true;
}

static bool is_own(int directory, const char *path)
{
    struct stat st;

    if (syscall(SYS_newfstatat, directory, path, &st, AT_EMPTY_PATH) < 0)
        return false;
    for (size_t i = 0; i < sizeof rights.own / sizeof rights.own[0]; i++) {
        if (st.st_dev == rights.own[i].device && st.st_ino == rights.own[i].inode)
            return true;
    }
    return false;
}

/* Whether a name is in one of CRIU's own directories, or leads to one ("/proc/<pid>/fd/<number>").
 * Only root may look there. */
static bool leads_to_own(int directory, const char *path)
{
    return path[0] == '/' ? is_own(AT_FDCWD, path)
                          : is_own(directory, directory == AT_FDCWD ? "." : "");
}

static bool may_be_own(const char *path)
{
    return rights.reduced && rights.user != 0 &&
           (path[0] == '/' ? strncmp(path, "/proc/", strlen("/proc/")) == 0 : !strchr(path, '/'));
}

static void become_root(void)
{
    exit_on_failure(syscall(SYS_setresuid, -1, 0, -1));
    /* The change of user has made CRIU undumpable. In a user namespace its /proc/self would belong
     * to the root of the machine, which is another user. */
    stay_dumpable();
}

static void become_target_user(void)
{
    int saved = errno;

    exit_on_failure(syscall(SYS_setresuid, -1, rights.user, -1));
    set_capabilities(); /* the change to a user other than root has cleared the effective ones */
    stay_dumpable();
    errno = saved;
}

/* Becomes root if a name is in one of CRIU's own directories, and returns whether it is. Then
 * become_target_user() has to follow. */
static bool begin_own(int directory, const char *path)
{
    if (!may_be_own(path))
        return false;
    become_root();
    if (leads_to_own(directory, path))
        return true;
    become_target_user();
    return false;
}

static void restore_capabilities(void)
{
    int saved = errno;

    set_capabilities();
    errno = saved;
}

/* Monitors read these files of other processes. They can't be opened without CAP_SYS_PTRACE while
 * those still have CRIU's capabilities. They show no contents of memory, and can't be written. */
static bool is_list_of_mappings(const char *path)
{
    static const char *const names[] = {"/maps", "/numa_maps", "/smaps", "/smaps_rollup"};

    if (strncmp(path, "proc/", strlen("proc/")) != 0)
        return false;
    path += strlen("proc/");
    path += strspn(path, "0123456789");
    if (strncmp(path, "/task/", strlen("/task/")) == 0)
        path += strlen("/task/") + strspn(path + strlen("/task/"), "0123456789");
    for (size_t i = 0; i < sizeof names / sizeof names[0]; i++) {
        if (strcmp(path, names[i]) == 0)
            return true;
    }
    return false;
}

/* Whether the owner of an open file could have opened it in this way. An owner may change the mode,
 * except on a read-only mount and for files of the kernel. */
static bool owner_may_open(int fd, int flags)
{
    mode_t wanted = (flags & O_ACCMODE) == O_RDONLY   ? S_IRUSR
                    : (flags & O_ACCMODE) == O_WRONLY ? S_IWUSR
                                                      : S_IRUSR | S_IWUSR;
    struct statfs fs;
    struct stat st;

    if (fstat(fd, &st) < 0 || syscall(SYS_fstatfs, fd, &fs) < 0)
        return false;
    return flags & O_PATH || (st.st_mode & wanted) == wanted ||
           (!(fs.f_flags & ST_RDONLY) && fs.f_type != PROC_SUPER_MAGIC);
}

/* A server that starts as root without CAP_DAC_OVERRIDE can't open the files of its workers. But it
 * can become their user, so the target gains nothing if CRIU opens them. */
static int open_as_any_user(rights_opener *opener, int directory, const char *path, int flags,
                            mode_t mode)
{
    int fd;

    set_target_capabilities(BIT(CAP_DAC_OVERRIDE));
    fd = opener(directory, path, flags, mode);
    if (fd < 0 || owner_may_open(fd, flags))
        return fd;
    (void)close(fd);
    errno = EACCES;
    return -1;
}

int rights_open(rights_opener *opener, enum rights_path kind, int directory, const char *path,
                int flags, mode_t mode)
{
    bool own = kind == RIGHTS_KERNEL && rights.reduced && rights.user != 0, as_target;
    int fd;

    if (own)
        become_root();
    else
        own = begin_own(directory, path);
    as_target = rights.reduced && !own && kind == RIGHTS_FILE && strncmp(path, "/proc/", 6) != 0;
    if (as_target && is_list_of_mappings(path)) {
        set_target_capabilities(BIT(CAP_SYS_PTRACE));
        flags |= O_NOFOLLOW; /* or it could lead to the memory itself */
    } else if (as_target) {
        set_target_capabilities(0);
    }
    fd = opener(directory, path, flags, mode);
    if (fd < 0 && errno == EACCES && as_target && rights.target & BIT(CAP_SETUID))
        fd = open_as_any_user(opener, directory, path, flags, mode);
    if (own)
        become_target_user();
    if (as_target)
        restore_capabilities();
    if (fd >= 0 && fd < SETTING_FDS)
        rights.is_setting[fd] = own && kind == RIGHTS_KERNEL && flags & O_ACCMODE;
    return fd;
}

ssize_t rights_write(int fd, const void *data, size_t size)
{
    bool own = fd >= 0 && fd < SETTING_FDS && rights.is_setting[fd];
    ssize_t n;

    if (own)
        become_root();
    n = syscall(SYS_write, fd, data, size);
    if (own)
        become_target_user();
    return n;
}

int rights_change_directory(const char *path)
{
    bool own = begin_own(AT_FDCWD, path);
    int r = (int)syscall(SYS_chdir, path);

    if (own)
        become_target_user();
    return r;
}

int rights_enter(int directory)
{
    bool own = begin_own(directory, "");
    int r = (int)syscall(SYS_fchdir, directory);

    if (own)
        become_target_user();
    return r;
}

int rights_stat(int directory, const char *path, struct stat *ret, int flags)
{
    bool own = begin_own(directory, path);
    int r = (int)syscall(SYS_newfstatat, directory, path, ret, flags);

    if (own)
        become_target_user();
    return r;
}

long rights_call(long number, int fd, uintptr_t first, uintptr_t second)
{
    long r;

    if (!rights.reduced)
        return syscall(number, fd, first, second);
    set_target_capabilities(0);
    r = syscall(number, fd, first, second);
    restore_capabilities();
    return r;
}

static bool is_own_terminal(int fd)
{
    struct stat st;

    if (fstat(fd, &st) < 0)
        return false;
    for (size_t i = 0; i < rights.terminal_count; i++) {
        if (rights.terminals[i].device == st.st_dev && rights.terminals[i].inode == st.st_ino)
            return true;
    }
    return false;
}

int rights_take_terminal(int fd, uintptr_t by_force)
{
    return is_own_terminal(fd) ? (int)syscall(SYS_ioctl, fd, TIOCSCTTY, by_force)
                               : (int)rights_call(SYS_ioctl, fd, TIOCSCTTY, by_force);
}

uid_t rights_shown_user(void)
{
    return rights.reduced ? 0 : (uid_t)syscall(SYS_geteuid);
}
