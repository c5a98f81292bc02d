/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/agent/process/confine.h"

#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <seccomp.h>
#include <signal.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <termios.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/text.h"
#include "base/http/client.h"

enum { NOBODY = 65534 };

/* Sanitizers read /proc and trace the process at its end, which a confined process can't do. */
#if defined(__SANITIZE_ADDRESS__)
#define SANITIZED true
#else
#define SANITIZED false
#endif

/* The new root needs a mount point. Each image has this directory, and in a mount namespace of our
 * own the mount hides it from no other process. */
#define NEW_ROOT "/proc"

static int rights_error(struct error *error, int number, const char *what)
{
    return error_set(error, "agent-rights", number, "Can't %s", what);
}

/* Binds a file or directory to the same path below NEW_ROOT. Skips a path that does not exist, and
 * a file that is there already because its directory was bound. */
static int keep_in_new_root(const char *path)
{
    CLEANUP(free_ptr) char *copy = text_format(NEW_ROOT "%s", path);
    CLEANUP(free_ptr) char *parent = text_format("%.*s", (int)(strrchr(copy, '/') - copy), copy);
    struct stat st;
    int r;

    if (stat(path, &st) < 0)
        return 0;
    r = directory_create_all(S_ISDIR(st.st_mode) ? copy : parent, 0755);
    if (r == 0 && !S_ISDIR(st.st_mode)) {
        CLEANUP(close_fd) int fd = open(copy, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0444);

        if (fd < 0)
            return errno == EEXIST ? 0 : -errno;
    }
    if (r < 0)
        return r;
    return mount(path, copy, NULL, MS_BIND, NULL) < 0 ? -errno : 0;
}

static int keep_credentials(const struct kube_config *config)
{
    const char *const files[] = {config->ca_file, config->certificate_file, config->key_file};
    int r = 0;

    /* The kubelet renews a token by replacing a symbolic link beside it. So the whole directory
     * stays: a bound file would keep the old token. */
    if (config->token_file && strrchr(config->token_file, '/') > config->token_file) {
        CLEANUP(free_ptr)
        char *directory =
            text_format("%.*s", (int)(strrchr(config->token_file, '/') - config->token_file),
                        config->token_file);

        r = keep_in_new_root(directory);
    }
    for (size_t i = 0; r == 0 && i < sizeof files / sizeof files[0]; i++) {
        if (files[i] && files[i][0] == '/')
            r = keep_in_new_root(files[i]);
    }
    return r;
}

/* Makes NEW_ROOT the root of a new mount namespace. Open descriptors keep working; none of them is
 * a directory. */
static int empty_root(const struct kube_config *config)
{
    const unsigned long flags = MS_NOSUID | MS_NODEV | MS_NOEXEC;
    int r;

    if (unshare(CLONE_NEWNS) < 0 || mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) < 0 ||
        mount("stasis", NEW_ROOT, "tmpfs", flags, "mode=0755,size=64k") < 0)
        return -errno;
    r = keep_in_new_root("/etc/resolv.conf");
    if (r == 0)
        r = keep_in_new_root("/etc/hosts");
    if (r == 0 && config)
        r = keep_credentials(config);
    if (r < 0)
        return r;
    /* pivot_root(2) with "." for both paths stacks the old root on top of the new one, and the lazy
     * umount2(2) removes it with all mounts below it. chroot(2) would not do: a process with a
     * descriptor of a directory outside could leave it, and the mounts of the node would stay busy
     * here. */
    if (chdir(NEW_ROOT) < 0 || syscall(SYS_pivot_root, ".", ".") < 0 ||
        umount2(".", MNT_DETACH) < 0 || chdir("/") < 0 ||
        mount(NULL, "/", NULL, MS_REMOUNT | MS_BIND | MS_RDONLY | flags, NULL) < 0)
        return -errno;
    return 0;
}

static int become_nobody(void)
{
    /* The bounding set comes first, because emptying it needs a capability. */
    for (int capability = 0; prctl(PR_CAPBSET_READ, capability) >= 0; capability++)
        (void)prctl(PR_CAPBSET_DROP, capability);
    /* The change from root clears the other sets, and PR_SET_NO_NEW_PRIVS keeps set-user-ID
     * programs from giving them back. */
    if (setgroups(0, NULL) < 0 || setresgid(NOBODY, NOBODY, NOBODY) < 0 ||
        setresuid(NOBODY, NOBODY, NOBODY) < 0 || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) < 0)
        return -errno;
    /* A change of ids clears the parent death signal, so it is set again. */
    return prctl(PR_SET_PDEATHSIG, SIGKILL) < 0 ? -errno : 0;
}

/* For network clients and servers, reading files, memory and time. */
static const int allowed_calls[] = {
    SCMP_SYS(accept),
    SCMP_SYS(accept4),
    SCMP_SYS(access),
    SCMP_SYS(bind),
    SCMP_SYS(brk),
    SCMP_SYS(clock_getres),
    SCMP_SYS(clock_gettime),
    SCMP_SYS(clock_nanosleep),
    SCMP_SYS(close),
    SCMP_SYS(close_range),
    SCMP_SYS(connect),
    SCMP_SYS(dup),
    SCMP_SYS(dup2),
    SCMP_SYS(dup3),
    SCMP_SYS(epoll_create),
    SCMP_SYS(epoll_create1),
    SCMP_SYS(epoll_ctl),
    SCMP_SYS(epoll_pwait),
    SCMP_SYS(epoll_pwait2),
    SCMP_SYS(epoll_wait),
    SCMP_SYS(eventfd2),
    SCMP_SYS(exit),
    SCMP_SYS(exit_group),
    SCMP_SYS(faccessat),
    SCMP_SYS(faccessat2),
    SCMP_SYS(fcntl),
    SCMP_SYS(fstat),
    SCMP_SYS(futex),
    SCMP_SYS(getcwd),
    SCMP_SYS(getdents64),
    SCMP_SYS(getegid),
    SCMP_SYS(geteuid),
    SCMP_SYS(getgid),
    SCMP_SYS(getpeername),
    SCMP_SYS(getpid),
    SCMP_SYS(getppid),
    SCMP_SYS(getrandom),
    SCMP_SYS(getrlimit),
    SCMP_SYS(getrusage),
    SCMP_SYS(getsockname),
    SCMP_SYS(getsockopt),
    SCMP_SYS(gettid),
    SCMP_SYS(gettimeofday),
    SCMP_SYS(getuid),
    SCMP_SYS(listen),
    SCMP_SYS(lseek),
    SCMP_SYS(lstat),
    SCMP_SYS(madvise),
    SCMP_SYS(membarrier),
    SCMP_SYS(mremap),
    SCMP_SYS(munmap),
    SCMP_SYS(nanosleep),
    SCMP_SYS(newfstatat),
    SCMP_SYS(pipe),
    SCMP_SYS(pipe2),
    SCMP_SYS(poll),
    SCMP_SYS(ppoll),
    SCMP_SYS(pread64),
    SCMP_SYS(pselect6),
    SCMP_SYS(pwrite64),
    SCMP_SYS(read),
    SCMP_SYS(readlink),
    SCMP_SYS(readv),
    SCMP_SYS(recvfrom),
    SCMP_SYS(recvmmsg),
    SCMP_SYS(recvmsg),
    SCMP_SYS(restart_syscall),
    SCMP_SYS(rseq),
    SCMP_SYS(rt_sigaction),
    SCMP_SYS(rt_sigprocmask),
    SCMP_SYS(rt_sigreturn),
    SCMP_SYS(sched_getaffinity),
    SCMP_SYS(sched_yield),
    SCMP_SYS(select),
    SCMP_SYS(sendfile),
    SCMP_SYS(sendmmsg),
    SCMP_SYS(sendmsg),
    SCMP_SYS(sendto),
    SCMP_SYS(set_robust_list),
    SCMP_SYS(setsockopt),
    SCMP_SYS(shutdown),
    SCMP_SYS(sigaltstack),
    SCMP_SYS(signalfd4),
    SCMP_SYS(socketpair),
    SCMP_SYS(stat),
    SCMP_SYS(statx),
    SCMP_SYS(sysinfo),
    SCMP_SYS(time),
    SCMP_SYS(timerfd_create),
    SCMP_SYS(timerfd_gettime),
    SCMP_SYS(timerfd_settime),
    SCMP_SYS(uname),
    SCMP_SYS(write),
    SCMP_SYS(writev),
};

/* These calls are allowed with some arguments only: no local sockets, no writing to files, no
 * executable memory, and signals only to this process. */
static int allow_some_uses(scmp_filter_ctx filter)
{
    const struct {
        int call;
        struct scmp_arg_cmp argument;
    } uses[] = {
        {SCMP_SYS(socket), SCMP_A0(SCMP_CMP_EQ, AF_INET, 0)},
        {SCMP_SYS(socket), SCMP_A0(SCMP_CMP_EQ, AF_INET6, 0)},
        {SCMP_SYS(open), SCMP_A1(SCMP_CMP_MASKED_EQ, O_ACCMODE, O_RDONLY)},
        {SCMP_SYS(openat), SCMP_A2(SCMP_CMP_MASKED_EQ, O_ACCMODE, O_RDONLY)},
        {SCMP_SYS(mmap), SCMP_A2(SCMP_CMP_MASKED_EQ, PROT_EXEC, 0)},
        {SCMP_SYS(mprotect), SCMP_A2(SCMP_CMP_MASKED_EQ, PROT_EXEC, 0)},
        {SCMP_SYS(ioctl), SCMP_A1(SCMP_CMP_EQ, FIONBIO, 0)},
        {SCMP_SYS(ioctl), SCMP_A1(SCMP_CMP_EQ, FIONREAD, 0)},
        {SCMP_SYS(ioctl), SCMP_A1(SCMP_CMP_EQ, TCGETS, 0)},
        {SCMP_SYS(tgkill), SCMP_A0(SCMP_CMP_EQ, (scmp_datum_t)getpid(), 0)},
        {SCMP_SYS(prlimit64), SCMP_A2(SCMP_CMP_EQ, 0, 0)},
    };
    int r = 0;

    for (size_t i = 0; r == 0 && i < sizeof uses / sizeof uses[0]; i++)
        r = seccomp_rule_add_array(filter, SCMP_ACT_ALLOW, uses[i].call, 1, &uses[i].argument);
    return r;
}

static int filter_calls(void)
{
    /* Other calls fail with ENOSYS, as in a kernel that does not have them. Libraries then use an
     * older call, or do without; a signal would end the process. */
    scmp_filter_ctx filter = seccomp_init(SCMP_ACT_ERRNO(ENOSYS));
    int r = filter ? 0 : -ENOMEM;

    for (size_t i = 0; r == 0 && i < sizeof allowed_calls / sizeof allowed_calls[0]; i++)
        r = seccomp_rule_add(filter, SCMP_ACT_ALLOW, allowed_calls[i], 0);
    if (r == 0)
        r = allow_some_uses(filter);
    if (r == 0)
        r = seccomp_load(filter);
    seccomp_release(filter);
    return r;
}

int confine(const struct kube_config *config, struct error *error)
{
    int r;

    http_library_load(); /* dlopen(3) can't find it later */
    r = SANITIZED ? 0 : empty_root(config);
    if (r < 0)
        return rights_error(error, r, "leave the file system");
    r = become_nobody();
    if (r < 0)
        return rights_error(error, r, "give up the rights of root");
    r = SANITIZED ? 0 : filter_calls();
    if (r < 0)
        return rights_error(error, r, "load a filter of system calls");
    /* The token is renewed within an hour. A file for root alone could not be read then. */
    if (config && config->token_file && access(config->token_file, R_OK) < 0)
        return error_set(error, "agent-token", errno, "User nobody can't read '%s'",
                         config->token_file);
    return 0;
}
