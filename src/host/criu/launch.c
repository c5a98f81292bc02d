/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/launch.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <linux/sched.h>
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/personality.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/text.h"
#include "base/proc/file-limit.h"
#include "base/protocol/broker.h"
#include "host/criu/guard.h"
#include "host/criu/inside/core/hooks.h"
#include "host/criu/inside/core/inside.h"

/* SAFE_FD is above every fixed number, so that moving descriptors to their numbers never overwrites
 * one. */
enum { SAFE_FD = 300, SAVING_PRIORITY = -10 };

/* Lets later forks in this pid namespace get ids above `least`. */
static void set_next_pid(pid_t least)
{
    CLEANUP(free_ptr) char *text = text_format("%d", (int)least);
    CLEANUP(close_fd) int fd = open("/proc/sys/kernel/ns_last_pid", O_WRONLY | O_CLOEXEC);

    /* Where the file can't be written, CRIU reports a clash of ids itself. */
    if (fd >= 0)
        (void)!write(fd, text, strlen(text));
}

/* If the kernel killed CRIU while it works in a process, that process would be lost with it. */
static void disable_oom_kill(void)
{
    CLEANUP(close_fd) int fd = open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC);

    if (fd >= 0)
        (void)!write(fd, "-1000", 5);
}

/* Duplicates `fd` to `number`, which stays open across exec. Does nothing for -1. */
static int install_fd(int fd, int number)
{
    if (fd < 0)
        return 0;
    return dup3(fd, number, 0) < 0 ? -errno : 0;
}

static int copy_fd_up(int fd)
{
    return fd < 0 ? -1 : fd_duplicate(fd, SAFE_FD);
}

/* For members of struct criu_launch in which 0 means none. */
static int copy_optional_fd_up(int fd)
{
    return fd > 0 ? copy_fd_up(fd) : -1;
}

/* CRIU gets its descriptors at fixed numbers, which may still be in use here. So all are copied
 * above these numbers before the first is put in its position. `null`, `socket` and `hooks` are
 * such copies already. */
static int install_fds(const struct criu_launch *launch, int null, int socket, int hooks)
{
    const size_t count = launch->inherited_count;
    const struct {
        int fd, number;
    } fixed[] = {
        {null, STDIN_FILENO},
        {null, STDOUT_FILENO},
        {null, STDERR_FILENO},
        {socket, CRIU_SOCKET_FD},
        {hooks, CRIU_HOOKS_FD},
        {copy_fd_up(launch->images_directory), CRIU_IMAGES_FD},
        {copy_fd_up(launch->work_directory), CRIU_WORK_FD},
        {copy_fd_up(launch->plugin_socket), CRIU_PLUGIN_FD},
        {copy_optional_fd_up(launch->mount_namespace), CRIU_MOUNT_NAMESPACE_FD},
        {copy_optional_fd_up(launch->user_namespace), CRIU_USER_NAMESPACE_FD},
        {copy_optional_fd_up(launch->bulk_directory), CRIU_BULK_FD},
        {copy_optional_fd_up(launch->kernel_cache), CRIU_KERNEL_CACHE_FD},
        {copy_optional_fd_up(launch->undo_log), CRIU_UNDO_LOG_FD},
        {copy_optional_fd_up(launch->lock), CRIU_FIRST_INHERITED_FD + (int)count},
    };
    CLEANUP(free_ptr) int *inherited = allocate((count + 1) * sizeof *inherited);
    int r = 0;

    for (size_t i = 0; i < count; i++)
        inherited[i] = copy_fd_up(launch->inherited[i]);
    for (size_t i = 0; r == 0 && i < sizeof fixed / sizeof fixed[0]; i++)
        r = install_fd(fixed[i].fd, fixed[i].number);
    for (size_t i = 0; r == 0 && i < count; i++)
        r = install_fd(inherited[i], CRIU_FIRST_INHERITED_FD + (int)i);
    return r;
}

char *criu_identify(const char *path)
{
    struct stat st;

    return stat(path, &st) < 0
               ? NULL
               : text_format("%" PRIu64 "-%" PRIu64 "-%" PRIu64, (uint64_t)st.st_ino,
                             (uint64_t)st.st_size, (uint64_t)st.st_mtim.tv_sec);
}

/* Sets the variables by which CRIU, our plugin and the preloaded library (criu/inside/) learn their
 * descriptors and tasks. */
static int set_environment(const struct criu_launch *launch)
{
    /* CRIU loads every plugin of its default directory, and a stock plugin could handle processes
     * that belong to Stasis. If Stasis has no plugin for this run, CRIU therefore gets a directory
     * that always exists and never contains any. */
    const char *plugins = launch->plugin_directory ? launch->plugin_directory : "/proc/self/ns";
    CLEANUP(free_ptr) char *identity = criu_identify(launch->binary);
    const struct {
        const char *name, *text; /* `text` NULL: not set */
    } texts[] = {
        {"CRIU_LIBS_DIR", plugins},
        {INSIDE_SAVES_VARIABLE, launch->revocable ? "1" : NULL},
        {INSIDE_RIGHTS_VARIABLE, launch->rights},
        {INSIDE_CUDA_VARIABLE, launch->cuda_processes},
        {INSIDE_IDENTITY_VARIABLE, identity},
    };
    const struct {
        const char *name;
        bool given;
        int fd;
    } descriptors[] = {
        {BROKER_SOCKET_VARIABLE, launch->plugin_socket >= 0, CRIU_PLUGIN_FD},
        {INSIDE_HOOKS_VARIABLE, true, CRIU_HOOKS_FD},
        {INSIDE_MOUNTS_VARIABLE, launch->mount_namespace > 0, CRIU_MOUNT_NAMESPACE_FD},
        {INSIDE_USERS_VARIABLE, launch->user_namespace > 0, CRIU_USER_NAMESPACE_FD},
        {INSIDE_BULK_VARIABLE, launch->bulk_directory > 0, CRIU_BULK_FD},
        {INSIDE_KERNEL_CACHE_VARIABLE, launch->kernel_cache > 0, CRIU_KERNEL_CACHE_FD},
        {INSIDE_UNDO_LOG_VARIABLE, launch->undo_log > 0, CRIU_UNDO_LOG_FD},
    };

    /* CRIU reads this file even with --no-default-config, and its options could contradict the
     * request. A library that was preloaded into this program must not run in CRIU, either. */
    (void)unsetenv("CRIU_CONFIG_FILE");
    (void)unsetenv("LD_PRELOAD");
    for (size_t i = 0; i < sizeof texts / sizeof texts[0]; i++) {
        if (texts[i].text && setenv(texts[i].name, texts[i].text, 1) < 0)
            return -errno;
    }
    for (size_t i = 0; i < sizeof descriptors / sizeof descriptors[0]; i++) {
        CLEANUP(free_ptr) char *number = text_format("%d", descriptors[i].fd);

        if (descriptors[i].given && setenv(descriptors[i].name, number, 1) < 0)
            return -errno;
    }
    return 0;
}

/* Executes the private copy of CRIU by its own loader. Returns when the copy is of another kind. */
static void exec_private_copy(const struct criu_launch *launch, const char *preloaded,
                              char *socket_number)
{
    CLEANUP(free_ptr) char *directory = text_copy(launch->binary);
    CLEANUP(free_ptr) char *loader = NULL, *libraries = NULL, *program = NULL;
    char *slash = strrchr(directory, '/');
    char *arguments[12];
    size_t count = 0;

    if (slash)
        *slash = 0;
    loader = text_format("%s/lib/loader", directory);
    libraries = text_format("%s/lib", directory);
    program = text_format("%s/criu.bin", directory);
    if (access(loader, X_OK) < 0 || access(program, R_OK) < 0)
        return;
    /* The loader splits --preload at spaces, but not --library-path. */
    if (preloaded && *preloaded == '/' && strchr(preloaded, ' ')) {
        const char *name = strrchr(preloaded, '/');

        free(libraries);
        libraries = text_format("%s/lib:%.*s", directory, (int)(name - preloaded), preloaded);
        preloaded = name + 1;
    }
    /* The script beside the copy is for people: it needs a shell, which not every image has, and
     * the library would be preloaded into that shell. */
    arguments[count++] = loader;
    arguments[count++] = (char *)"--library-path";
    arguments[count++] = libraries;
    if (preloaded) {
        arguments[count++] = (char *)"--preload";
        arguments[count++] = (char *)(uintptr_t)preloaded;
    }
    arguments[count++] = program;
    arguments[count++] = (char *)"--no-default-config";
    arguments[count++] = (char *)"swrk";
    arguments[count++] = socket_number;
    arguments[count] = NULL;
    (void)execv(loader, arguments);
}

static void exec_criu(const struct criu_launch *launch, char *socket_number)
{
    /* Options in /etc/criu/default.conf could contradict the request, too. */
    char *const arguments[] = {(char *)"criu", (char *)"--no-default-config", (char *)"swrk",
                               socket_number, NULL};
    const char *preloaded = launch->inside;

    exec_private_copy(launch, preloaded, socket_number);
    if (!preloaded || setenv("LD_PRELOAD", preloaded, 1) == 0)
        (void)execv(launch->binary, arguments);
}

_Noreturn static void become_criu(const struct criu_launch *launch, int sender)
{
    char socket_number[16];
    sigset_t none;
    /* `own`: the socket for the caller, a pidfd by which it notices CRIU's end, and the hooks */
    int own[3], far, hooks, null;

    /* Ctrl-C in a terminal must not end CRIU in the middle of its work. This program receives it
     * and undoes everything in order. */
    (void)setsid();
    /* Signals that this program blocks or ignores would stay blocked and ignored in CRIU
     * (execve(2)). */
    (void)sigemptyset(&none);
    (void)sigprocmask(SIG_SETMASK, &none, NULL);
    (void)signal(SIGPIPE, SIG_DFL);
    if (launch->revocable)
        /* A capture is cancelled by a limit for the size of files (session_revoke). CRIU has to see
         * an error then, and not be killed. */
        (void)signal(SIGXFSZ, SIG_IGN);
    /* CRIU needs as many descriptors as the processes have, but raises its limit only if it has
     * CAP_SYS_RESOURCE. The code that Stasis adds to it uses high ones even before that. */
    (void)file_limit_raise();
    if (launch->load_namespace > 0 && setns(launch->load_namespace, CLONE_NEWNS) < 0)
        _exit(127);
    if (launch->personality)
        (void)personality(launch->personality);
    if (launch->oom_protected)
        disable_oom_kill();
    /* All saved processes are stopped while CRIU's single thread works, and threads that copy
     * memory compete with it for the processors. */
    if (launch->revocable)
        (void)setpriority(PRIO_PROCESS, 0, SAVING_PRIORITY);
    if (launch->least_pid > 0)
        set_next_pid(launch->least_pid + 1);
    /* CRIU's own end of the socket pair stays in this process, so that its peer is itself
     * (launch.h). The caller gets the other end, and a pidfd. */
    own[1] = (int)syscall(SYS_pidfd_open, getpid(), 0);
    own[2] = memfd_create("stasis-hooks", MFD_CLOEXEC);
    if (own[1] < 0 || own[2] < 0 || ftruncate(own[2], sizeof(struct hook_page)) < 0 ||
        ipc_pair(&own[0], &far) < 0 || ipc_send(sender, "", 1, own, 3) < 0)
        _exit(127);
    /* Their numbers may be among those that install_fds() fills. */
    far = fd_duplicate(far, SAFE_FD);
    hooks = fd_duplicate(own[2], SAFE_FD);
    null = copy_fd_up(open("/dev/null", O_RDWR | O_CLOEXEC));
    if (far < 0 || hooks < 0 || null < 0 || install_fds(launch, null, far, hooks) < 0 ||
        set_environment(launch) < 0)
        _exit(127);
    (void)snprintf(socket_number, sizeof socket_number, "%d", CRIU_SOCKET_FD);
    /* CRIU would keep the locks and pipes of this program open until its end. */
    (void)close_range(CRIU_FIRST_INHERITED_FD + (unsigned)launch->inherited_count +
                          (launch->lock > 0),
                      ~0U, CLOSE_RANGE_CLOEXEC);
    exec_criu(launch, socket_number);
    _exit(127);
}

/* Forks with a process id above `least_pid`, which no restored process needs. */
static pid_t fork_above(pid_t least_pid)
{
    pid_t wanted = least_pid + 1;
    struct clone_args arguments = {.exit_signal = SIGCHLD};
    pid_t pid;

    if (least_pid <= 0)
        return fork();
    for (int attempt = 0; attempt < 50; attempt++, wanted++) {
        arguments.set_tid = (uint64_t)(uintptr_t)&wanted;
        arguments.set_tid_size = 1;
        pid = (pid_t)syscall(SYS_clone3, &arguments, sizeof arguments);
        if (pid >= 0 || errno != EEXIST)
            return pid;
    }
    return -1;
}

int criu_start_here(const struct criu_launch *launch, int sender, pid_t *ret_pid,
                    struct error *error)
{
    pid_t pid = fork_above(launch->least_pid);

    /* clone3(2) refuses ids above kernel.pid_max in this way. */
    if (pid < 0 && launch->least_pid > 0 && errno == EINVAL)
        return error_set(
            error, "pid-limit", 0,
            "The snapshot has processes with ids up to %d, and the limit is lower here",
            (int)launch->least_pid);
    if (pid < 0)
        return error_set(error, "criu-start", errno, "Can't start a process for CRIU");
    if (pid == 0)
        become_criu(launch, sender);
    *ret_pid = pid;
    return 0;
}

/* The mount namespace comes last: until then /proc belongs to this process. */
static const enum namespace_kind entered_kinds[] = {
    NAMESPACE_CGROUP,  NAMESPACE_IPC, NAMESPACE_UTS,
    NAMESPACE_NETWORK, NAMESPACE_PID, NAMESPACE_MOUNT,
};

enum { ENTERED_KINDS = sizeof entered_kinds / sizeof entered_kinds[0] };

static int open_namespaces(const struct criu_location *location, int fds[ENTERED_KINDS])
{
    int r = 0;

    /* All are opened before the first is entered, because the paths in /proc may mean something
     * else afterwards. */
    for (size_t i = 0; i < ENTERED_KINDS; i++) {
        CLEANUP(free_ptr)
        char *path =
            text_format("/proc/%d/ns/%s", (int)location->pid, namespace_name(entered_kinds[i]));

        fds[i] = -1;
        if (!(location->kinds & 1U << entered_kinds[i]))
            continue;
        fds[i] = open(path, O_RDONLY | O_CLOEXEC);
        if (fds[i] < 0)
            r = -errno;
    }
    return r;
}

/* Enters the namespaces. A foreign mount namespace is left to CRIU: `ret_mounts` becomes its
 * descriptor. */
static int enter_target_namespaces(const struct criu_location *location, int *ret_mounts)
{
    int fds[ENTERED_KINDS];
    int r = open_namespaces(location, fds);

    for (size_t i = 0; i < ENTERED_KINDS; i++) {
        if (location->foreign && entered_kinds[i] == NAMESPACE_MOUNT)
            *ret_mounts = steal_fd(&fds[i]);
        else if (r == 0 && fds[i] >= 0 && setns(fds[i], 0) < 0)
            r = -errno;
        close_fd(&fds[i]);
    }
    return r;
}

int criu_reap(pid_t pid)
{
    siginfo_t end = {0};
    int status = 0;

    child_await_end(pid);
    /* CRIU leads a process group. Until CRIU is reaped, no other group can get its id, so the
     * signal reaches only CRIU's helpers. */
    while (waitid(P_PID, (id_t)pid, &end, WEXITED | WNOWAIT) < 0 && errno == EINTR) {
    }
    if (end.si_code == CLD_KILLED || end.si_code == CLD_DUMPED)
        (void)kill(-pid, SIGKILL);
    while (waitpid(pid, &status, 0) < 0 && errno == EINTR) {
    }
    return status;
}

/* The child of criu_start(): enters the namespaces, starts CRIU, and ends with its exit status. */
_Noreturn static void run_in_target(const struct criu_launch *launch,
                                    const struct criu_location *location, int sender)
{
    struct criu_guard guard = launch->guard ? *launch->guard : CRIU_GUARD_INIT;
    struct criu_launch inside = *launch;
    const int kept[] = {sender, launch->images_directory, location->root};
    int status;
    pid_t pid;

    /* Like CRIU itself, this process must outlive Ctrl-C: it cleans up after a CRIU that has
     * failed. */
    (void)setsid();
    if ((location->pid > 0 && enter_target_namespaces(location, &inside.mount_namespace) < 0) ||
        (launch->revocable && criu_guard_start(&guard) < 0))
        _exit(127);
    inside.undo_log = guard.memory;
    if (criu_start_here(&inside, sender, &pid, NULL) < 0)
        _exit(127);
    /* Another process may wait for the other end of a pipe or socket to close, and would take an
     * open copy here for a sign of life. */
    fd_close_others(STDERR_FILENO + 1, kept, location->clean_up ? 3 : 1);
    status = criu_reap(pid);
    (void)ipc_send(sender, &status, sizeof status, NULL, 0);
    criu_guard_finish(&guard);
    if (location->clean_up && status != 0)
        location->clean_up(launch->images_directory, location->root);
    _exit(WIFEXITED(status) ? WEXITSTATUS(status) : 128);
}

int criu_start(const struct criu_launch *launch, const struct criu_location *location, int sender,
               pid_t *ret_pid, struct error *error)
{
    pid_t pid;

    if (location->pid == 0 && !launch->revocable)
        return criu_start_here(launch, sender, ret_pid, error);
    /* The caller has to stay in its own namespaces, so a child enters those of the target. It also
     * starts the guard, which has to trace the same processes as CRIU. */
    pid = fork();
    if (pid < 0)
        return error_set(error, "criu-start", errno, "Can't start a process for CRIU");
    if (pid == 0)
        run_in_target(launch, location, sender);
    *ret_pid = pid;
    return 0;
}

void criu_unset_login_user(void)
{
    static const char unset[] = "4294967295";
    CLEANUP(close_fd) int fd = open("/proc/self/loginuid", O_WRONLY | O_CLOEXEC);

    if (fd >= 0)
        (void)!write(fd, unset, sizeof unset - 1);
}
