/* SPDX-License-Identifier: Apache-2.0 */
/* Checks kernel features by trying them. Version numbers say little, because distributions backport
 * features, and because sandboxes block them. */
#include <errno.h>
#include <fcntl.h>
#include <linux/kcmp.h>
#include <linux/sched.h>
#include <sched.h>
#include <signal.h>
#include <stdint.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/ptrace.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <sys/utsname.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/text.h"
#include "base/proc/pagemap-scan.h"
#include "base/proc/sockets.h"
#include "operations/doctor/machine.h"
#include "operations/doctor/small-file.h"
#include "operations/doctor/trial.h"

#ifndef CLONE_NEWTIME
#define CLONE_NEWTIME 0x00000080
#endif

/* linux/sched.h of 5.5 and newer. */
struct clone_request {
    uint64_t flags, pidfd, child_tid, parent_tid, exit_signal, stack, stack_size, tls;
    uint64_t set_tid, set_tid_size, cgroup;
};

static void examine_version(struct findings *findings)
{
    struct utsname name;
    unsigned major = 0, minor = 0;
    const char *c;

    if (uname(&name) < 0)
        return;
    for (c = name.release; *c >= '0' && *c <= '9'; c++)
        major = major * 10 + (unsigned)(*c - '0');
    for (c += *c == '.'; *c >= '0' && *c <= '9'; c++)
        minor = minor * 10 + (unsigned)(*c - '0');
    if (major < 5 || (major == 5 && minor < 9))
        findings_add(findings, "kernel-version", FINDING_FAILURE,
                     "Linux %s is too old; 5.9 or newer is required", name.release);
    else
        findings_add(findings, "kernel-version", FINDING_OK, "Linux %s, %s", name.release,
                     name.machine);
}

static int try_namespace(void *context)
{
    /* This runs in a child (trial_run()), so the doctor keeps its own namespaces, and the new one
     * disappears with the child. */
    return unshare(*(int *)context) < 0 ? -errno : 0;
}

static void examine_namespaces(struct findings *findings)
{
    static const struct {
        int flag;
        const char *name;
        const char *code;
        enum finding_level missing;
    } kinds[] = {
        {CLONE_NEWPID, "pid", "namespace-pid", FINDING_FAILURE},
        {CLONE_NEWNS, "mount", "namespace-mount", FINDING_FAILURE},
        {CLONE_NEWIPC, "ipc", "namespace-ipc", FINDING_WARNING},
        {CLONE_NEWNET, "network", "namespace-network", FINDING_WARNING},
        {CLONE_NEWTIME, "time", "namespace-time", FINDING_NOTE},
    };

    for (size_t i = 0; i < sizeof kinds / sizeof kinds[0]; i++) {
        int flag = kinds[i].flag;
        int r = trial_run(try_namespace, &flag);

        if (r < 0)
            findings_add(findings, kinds[i].code, kinds[i].missing,
                         "Could not create a %s namespace: %s", kinds[i].name, strerror(-r));
        else
            findings_add(findings, kinds[i].code, FINDING_OK, "New %s namespaces work",
                         kinds[i].name);
    }
}

/* A high process id that is not in use. */
static pid_t free_pid(void)
{
    /* The search starts below 32768, the kernel's default for pid_max. */
    for (pid_t pid = 32000; pid > 1000; pid -= 7) {
        if (kill(pid, 0) < 0 && errno == ESRCH)
            return pid;
    }
    return -1;
}

static int try_set_tid(void *context)
{
    pid_t wanted = free_pid();
    struct clone_request request = {
        .exit_signal = SIGCHLD, .set_tid = (uint64_t)(uintptr_t)&wanted, .set_tid_size = 1};
    long pid;

    (void)context;
    /* A restore gives each process its old id in this way. glibc has no wrapper for clone3(2). */
    pid = syscall(SYS_clone3, &request, sizeof request);
    if (pid < 0)
        return -errno;
    if (pid == 0)
        _exit(0);
    (void)child_wait((pid_t)pid, CHILD_WAIT_FOREVER, NULL);
    return pid == wanted ? 0 : -EINVAL;
}

static int try_pagemap_scan(void *context)
{
    CLEANUP(close_fd) int fd = open("/proc/self/pagemap", O_RDONLY | O_CLOEXEC);
    struct pagemap_scan request = {.size = sizeof request};

    (void)context;
    if (fd < 0)
        return -errno;
    /* An empty range is enough: a kernel without this request answers ENOTTY. */
    return ioctl(fd, PAGEMAP_SCAN_REQUEST, &request) < 0 ? -errno : 0;
}

static int read_stopped(pid_t child)
{
    uint64_t there = 0;
    struct iovec local = {&there, sizeof there}, remote = {&there, sizeof there};

    /* Like CRIU, which does not use PTRACE_ATTACH: that would send a SIGSTOP to the process. */
    if (ptrace(PTRACE_SEIZE, child, NULL, NULL) < 0 ||
        ptrace(PTRACE_INTERRUPT, child, NULL, NULL) < 0)
        return -errno;
    if (waitpid(child, NULL, __WALL) < 0)
        return -errno;
    /* The child is a fork, so this address of the stack is mapped there, too. */
    return process_vm_readv(child, &local, 1, &remote, 1, 0) < 0 ? -errno : 0;
}

static int wait_for_signal(void *context)
{
    (void)context;
    return pause();
}

static int try_ptrace(void *context)
{
    CLEANUP(child_kill)
    pid_t child = child_start(CHILD_DIES_WITH_PARENT, wait_for_signal, NULL);

    (void)context;
    return child < 0 ? child : read_stopped(child);
}

static int try_kcmp(void *context)
{
    (void)context;
    /* The result of the comparison does not matter. Kernels can be built without kcmp(2), and
     * seccomp profiles can block it. */
    return syscall(SYS_kcmp, getpid(), getpid(), KCMP_FILE, 0L, 0L) < 0 ? -errno : 0;
}

static int try_map_files(void *context)
{
    CLEANUP(close_directory) DIR *directory = opendir("/proc/self/map_files");
    struct dirent *entry;

    (void)context;
    while (directory && (entry = readdir(directory))) {
        CLEANUP(close_fd) int fd = -1;

        if (entry->d_name[0] == '.')
            continue;
        /* Any process can list its entries, but opening one needs CAP_CHECKPOINT_RESTORE or
         * CAP_SYS_ADMIN. */
        fd = openat(dirfd(directory), entry->d_name, O_RDONLY | O_CLOEXEC);
        return fd < 0 ? -errno : 0;
    }
    return directory ? -ENOENT : -errno;
}

static int try_socket_diagnosis(void *context)
{
    CLEANUP(socket_table_done) struct socket_table table = SOCKET_TABLE_INIT;
    int r = socket_table_read(getpid(), &table, NULL);

    (void)context;
    /* Each kind of socket has a module. If one is missing, the table comes from /proc. */
    return r < 0 || table.peers_known ? r : -EPROTONOSUPPORT;
}

struct feature {
    const char *code;
    const char *works;
    const char *missing;
    int (*attempt)(void *context);
    enum finding_level level;
    bool needs_privilege;
};

static const struct feature features[] = {
    {"set-tid", "Process ids can be chosen (clone3 set_tid)",
     "Process ids can't be chosen (clone3 set_tid)", try_set_tid, FINDING_FAILURE, true},
    {"ptrace", "Other processes can be stopped and read (ptrace, process_vm_readv)",
     "Other processes can't be stopped and read (ptrace, process_vm_readv)", try_ptrace,
     FINDING_FAILURE, false},
    {"kcmp", "Shared open files can be detected (kcmp)",
     "Shared open files can't be detected (kcmp)", try_kcmp, FINDING_FAILURE, false},
    {"map-files", "Mapped files can be opened (/proc/PID/map_files)",
     "Mapped files can't be opened (/proc/PID/map_files)", try_map_files, FINDING_FAILURE, true},
    {"socket-diagnosis", "Sockets can be listed (sock_diag)", "Sockets can't be listed (sock_diag)",
     try_socket_diagnosis, FINDING_WARNING, false},
    {"pagemap-scan", "Used memory can be found quickly (PAGEMAP_SCAN)",
     "Used memory is found page by page (no PAGEMAP_SCAN)", try_pagemap_scan, FINDING_NOTE, false},
};

static void examine_features(struct findings *findings, bool privileged)
{
    for (size_t i = 0; i < sizeof features / sizeof features[0]; i++) {
        const struct feature *feature = &features[i];
        int r;

        /* The trial would fail for lack of rights, and wrongly blame the kernel. */
        if (feature->needs_privilege && !privileged)
            continue;
        r = trial_run(feature->attempt, NULL);
        if (r < 0)
            findings_add(findings, feature->code, feature->level, "%s: %s", feature->missing,
                         strerror(-r));
        else
            findings_add(findings, feature->code, FINDING_OK, "%s", feature->works);
    }
}

static void examine_yama(struct findings *findings)
{
    CLEANUP(free_ptr) char *scope = small_file_line("/proc/sys/kernel/yama/ptrace_scope");

    /* Scopes 0 to 2 allow ptrace with CAP_SYS_PTRACE. Only 3 forbids it to everybody. */
    if (!scope)
        findings_add(findings, "yama", FINDING_OK, "Yama does not restrict ptrace");
    else if (text_equal(scope, "3"))
        findings_add(findings, "yama", FINDING_FAILURE, "Yama forbids ptrace (ptrace_scope is 3)");
    else
        findings_add(findings, "yama", FINDING_OK,
                     "Yama allows ptrace to root (ptrace_scope is %s)", scope);
}

static void examine_io_uring(struct findings *findings)
{
    CLEANUP(free_ptr) char *disabled = small_file_line("/proc/sys/kernel/io_uring_disabled");

    /* The value 1 is not enough: it leaves io_uring to privileged processes and to one group. */
    if (text_equal(disabled, "2"))
        findings_add(findings, "io-uring", FINDING_OK, "io_uring is off on this machine");
    else
        findings_add(findings, "io-uring", FINDING_NOTE,
                     "io_uring is on; `snapshotctl run` turns it off for workloads");
}

void examine_kernel(struct findings *findings, bool privileged)
{
    examine_version(findings);
    if (privileged)
        examine_namespaces(findings);
    examine_features(findings, privileged);
    examine_yama(findings);
    examine_io_uring(findings);
}
