/* SPDX-License-Identifier: Apache-2.0 */
#include "host/workload/start.h"

#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/installation.h"
#include "base/basic/text.h"
#include "base/proc/firewall.h"
#include "base/proc/io-uring.h"
#include "base/proc/namespaces.h"
#include "base/proc/process.h"
#include "host/reads/recorder.h"

static const char *const stdio_names[] = {
    [STDIO_LOG] = "log", [STDIO_PTY] = "pty", [STDIO_INHERIT] = "inherit"};

const char *stdio_name(enum stdio_kind kind)
{
    return stdio_names[kind];
}

int stdio_parse(const char *name, enum stdio_kind *ret_kind)
{
    for (size_t i = 0; i < sizeof stdio_names / sizeof stdio_names[0]; i++) {
        if (text_equal(name, stdio_names[i])) {
            *ret_kind = (enum stdio_kind)i;
            return 0;
        }
    }
    return -EINVAL;
}

/* Opens files of the standard descriptors again. The new descriptors belong to the workload's own
 * mount namespace; CRIU can't save those of another one. */
static int reopen_stdio(void)
{
    for (int fd = 0; fd <= 2; fd++) {
        CLEANUP(free_ptr) char *path = fd_path(fd);
        CLEANUP(close_fd) int again = -1;
        int flags = fcntl(fd, F_GETFL);
        off_t position = lseek(fd, 0, SEEK_CUR);

        if (!path || path[0] != '/' || isatty(fd))
            continue;
        /* Appends, because the caller may write to the same file and move its own offset. */
        flags = (flags & O_ACCMODE) == O_RDONLY ? flags : flags | O_APPEND;
        /* Without O_NONBLOCK, this would wait for the other end of a named pipe. */
        again = open(path, (flags & (O_ACCMODE | O_APPEND)) | O_NONBLOCK | O_CLOEXEC | O_NOCTTY);
        if (again < 0)
            continue; /* the file was deleted; preflight reports that before a checkpoint */
        if (fcntl(again, F_SETFL, flags & (O_APPEND | O_NONBLOCK)) < 0)
            return -errno;
        if (position > 0)
            (void)lseek(again, position, SEEK_SET);
        if (dup2(again, fd) < 0)
            return -errno;
    }
    return 0;
}

static int set_up_stdio(const struct supervisor_stdio *stdio)
{
    CLEANUP(close_fd) int null = open("/dev/null", O_RDONLY | O_CLOEXEC);
    int input = stdio->kind == STDIO_PTY ? stdio->terminal : null;
    int output = stdio->kind == STDIO_PTY ? stdio->terminal : stdio->log;

    if (stdio->kind == STDIO_INHERIT)
        return reopen_stdio();
    if (dup2(input, 0) < 0 || dup2(stdio->output >= 0 ? stdio->output : output, 1) < 0 ||
        dup2(stdio->output >= 0 ? stdio->errors : output, 2) < 0)
        return -errno;
    return 0;
}

/* Puts the library in front of others in LD_PRELOAD. Only a workload with mounts of its own has a
 * copy of it. */
static int preload_gpu_library(enum workload_mode mode)
{
    const char *others = getenv("LD_PRELOAD");
    CLEANUP(free_ptr) char *installed = NULL, *all = NULL;
    int r = mode == WORKLOAD_HOST_PIDS ? installation_find(PART_GPU_LIBRARY, &installed, NULL) : 0;
    const char *library = installed ? installed : SUPERVISOR_GPU_LIBRARY;

    if (r < 0)
        return r;
    all = others && *others ? text_format("%s:%s", library, others) : text_copy(library);
    return setenv("LD_PRELOAD", all, 1) < 0 ? -errno : 0;
}

/* Programs open /dev/stdout and their terminal by name, so these have to belong to the user. */
static int become_user(const struct workload_user *user, const struct supervisor_stdio *stdio)
{
    uid_t uid = user->credentials.users[0];

    if (fchown(stdio->log, uid, (gid_t)-1) < 0 ||
        (stdio->kind == STDIO_PTY && fchown(stdio->terminal, uid, (gid_t)-1) < 0))
        return -errno;
    return credentials_assume(&user->credentials);
}

/* What the child does before the command runs. */
enum start_step {
    START_EXECUTION, /* the only one that the root process reports */
    START_ENVIRONMENT,
    START_STDIO,
    START_IO_URING,
    START_USER,
    START_DIRECTORY,
};

static int add_variables(const struct workload_request *request)
{
    int r = request->user ? workload_user_set_environment(request->user) : 0;

    if (r < 0)
        return r;
    for (const char *const *variable = request->environment; variable && *variable; variable++) {
        if (putenv((char *)(uintptr_t)*variable) != 0)
            return -errno;
    }
    return request->preload_gpu_library ? preload_gpu_library(request->mode) : 0;
}

/* `step` is the one that has failed, or the last. */
static int prepare_command(const struct workload_request *request,
                           const struct supervisor_stdio *stdio, enum start_step *step)
{
    int r;

    *step = START_ENVIRONMENT;
    r = add_variables(request);
    if (r < 0)
        return r;
    *step = START_STDIO;
    r = set_up_stdio(stdio);
    if (r < 0)
        return r;
    /* In a pid namespace, the root process gives the terminal to the command. */
    if (request->mode == WORKLOAD_HOST_PIDS && stdio->kind == STDIO_PTY)
        (void)ioctl(0, TIOCSCTTY, 0);
    /* Before the change of user: without no_new_privs, a filter needs CAP_SYS_ADMIN. */
    *step = START_IO_URING;
    r = request->allow_io_uring ? 0 : disable_io_uring();
    if (r < 0)
        return r;
    /* This also resets signals that our caller ignores. */
    for (int number = 1; !request->owner && number < NSIG; number++)
        (void)signal(number, SIG_DFL);
    *step = START_USER;
    r = request->user ? become_user(request->user, stdio) : 0;
    if (r < 0)
        return r;
    /* The directory may be open only to that user, as on NFS. */
    *step = START_DIRECTORY;
    return request->directory && chdir(request->directory) < 0 ? -errno : 0;
}

/* Closes descriptors that this process has inherited. They are not meant for the workload, and CRIU
 * could not save them, because they belong to mounts of another namespace. */
static int close_inherited_fds(int error_fd)
{
    if (error_fd != 3 && dup3(error_fd, 3, O_CLOEXEC) < 0)
        return -errno;
    return close_range(4, ~0U, 0) < 0 ? -errno : 0;
}

struct command {
    const struct workload_request *request;
    mode_t mask; /* the umask of our caller */
    const struct supervisor_stdio *stdio;
    int recorder; /* its socket, or -1 */
    int error_fd; /* receives a struct start_failure, or only its number; closed by exec */
};

struct start_failure {
    int number; /* errno */
    enum start_step step;
};

/* Runs in a child of the supervisor, which becomes the root process, or the command itself in host
 * mode. */
static int execute_command(void *context)
{
    const struct command *command = context;
    const struct workload_request *request = command->request;
    int error_fd = command->error_fd;
    size_t count = 0;
    char **arguments;
    char number[16];
    struct start_failure failure;
    int r;

    if (command->recorder >= 0)
        recorder_attach(command->recorder, getpid(), -1);
    r = prepare_command(request, command->stdio, &failure.step);
    (void)umask(command->mask);
    if (r == 0) {
        failure.step = START_EXECUTION;
        r = close_inherited_fds(error_fd);
        error_fd = 3;
    }
    while (request->command[count])
        count++;
    arguments = allocate((count + 3) * sizeof *arguments);
    (void)snprintf(number, sizeof number, "%d", error_fd);
    arguments[0] = (char *)(uintptr_t)SUPERVISOR_ROOT_PROCESS;
    arguments[1] = number;
    memcpy(arguments + 2, request->command, count * sizeof *arguments);
    if (r == 0 && request->mode == WORKLOAD_OWN_PIDS) {
        /* The root process executes the command, and has to report if that fails. */
        (void)fd_set_inherited(error_fd, true);
        (void)execv(SUPERVISOR_ROOT_PROCESS, arguments);
    } else if (r == 0) {
        (void)execvp(arguments[2], arguments + 2);
    }
    failure.number = r < 0 ? -r : errno;
    (void)!write(error_fd, &failure, sizeof failure);
    return 127;
}

static int report_start_failure(const struct workload_request *request,
                                const struct start_failure *failure, struct error *error)
{
    static const char *const messages[] = {
        [START_ENVIRONMENT] = "Can't set environment variables",
        [START_STDIO] = "Can't open the standard input and output",
        [START_IO_URING] = "Can't disable io_uring",
    };
    int number = failure->number;

    switch (failure->step) {
    case START_EXECUTION:
        return error_set(error, number == ENOENT ? "command-not-found" : "command-not-executable",
                         number, "Can't execute %s", request->command[0]);
    case START_USER:
        return error_set(error, "system", number, "Can't become the user %s", request->user->name);
    case START_DIRECTORY:
        return error_set(error, "directory-missing", number, "Can't use the working directory %s",
                         request->directory);
    default:
        return error_set(error, "system", number, "%s", messages[failure->step]);
    }
}

int workload_execute(const struct workload_request *request, struct error *error)
{
    const struct workload_user *user = request->user;
    struct start_failure failure = {.step = START_ENVIRONMENT};
    int r = add_variables(request);

    if (r == 0 && user && user->credentials.users[0] != geteuid()) {
        failure.step = START_USER;
        r = credentials_assume(&user->credentials);
    }
    if (r == 0 && request->directory) {
        failure.step = START_DIRECTORY;
        r = chdir(request->directory) < 0 ? -errno : 0;
    }
    if (r == 0) {
        failure.step = START_EXECUTION;
        (void)execvp(request->command[0], (char *const *)(uintptr_t)request->command);
    }
    failure.number = r < 0 ? -r : errno;
    return report_start_failure(request, &failure, error);
}

/* Waits until the command has been executed. The pipe closes at exec, or has the failure. */
static int wait_for_exec(int error_fd, const struct workload_request *request, struct error *error)
{
    struct start_failure failure = {.step = START_EXECUTION};
    ssize_t n;

    do {
        n = read(error_fd, &failure, sizeof failure);
    } while (n < 0 && errno == EINTR);
    return n <= 0 ? 0 : report_start_failure(request, &failure, error);
}

/* Returns the only child of the root process, or -1. */
static pid_t first_child(pid_t parent)
{
    CLEANUP(free_ptr)
    char *path = text_format("/proc/%d/task/%d/children", (int)parent, (int)parent);
    CLEANUP(free_ptr) char *children = NULL;
    int pid = -1;

    if (file_read(AT_FDCWD, path, 4096, &children, NULL) < 0 || !children)
        return -1;
    children[strcspn(children, " ")] = 0;
    return text_to_int(children, &pid) == 0 ? pid : -1;
}

static int begin_command(const struct supervisor_stdio *stdio, void *context,
                         struct supervisor_begun *ret_begun, struct error *error)
{
    struct command command = *(const struct command *)context;
    const struct workload_request *request = command.request;
    CLEANUP(close_fd) int reader = -1;
    int pair[2], r;
    pid_t pid;

    if (pipe2(pair, O_CLOEXEC) < 0)
        return error_set(error, "system", errno, "Can't create a pipe");
    reader = pair[0];
    command.stdio = stdio;
    command.error_fd = pair[1];
    pid = child_start(CHILD_OWN_SESSION, execute_command, &command);
    (void)close(pair[1]);
    if (pid < 0)
        return error_set(error, "system", pid, "Can't start a process");
    r = wait_for_exec(reader, request, error);
    if (r < 0)
        return r;
    *ret_begun = (struct supervisor_begun){.root = pid, .main = pid};
    if (request->mode == WORKLOAD_OWN_PIDS)
        ret_begun->main = first_child(pid);
    return 0;
}

/* Returns a JSON string for people to read. Bytes that aren't valid UTF-8 become question marks. */
static json_t *make_printable_string(const char *text)
{
    json_t *string = json_string(text);
    CLEANUP(free_ptr) char *copy = NULL;

    if (string)
        return string;
    copy = text_copy(text);
    for (char *c = copy; *c; c++) {
        if (*c & 0x80)
            *c = '?';
    }
    return json_string(copy);
}

json_t *workload_command_json(const char *const *command)
{
    json_t *array = json_array();

    for (; *command; command++)
        (void)json_array_append_new(array, make_printable_string(*command));
    return array;
}

static int outer_pid(const struct supervisor *supervisor, enum workload_mode mode, pid_t inner,
                     pid_t *ret_pid, struct error *error)
{
    struct error own = ERROR_INIT;
    int r = 0;

    *ret_pid = -1;
    if (mode == WORKLOAD_HOST_PIDS)
        *ret_pid = inner;
    else if (inner > 0)
        r = namespace_pid_to_outer(supervisor->pid, inner, ret_pid, &own);
    if (r < 0 && !error_is(&own, "process-gone")) {
        error_move(error, &own);
        return r;
    }
    error_done(&own); /* the process has ended; the supervisor reports how */
    return 0;
}

int workload_describe(const struct supervisor *supervisor, const struct supervisor_begun *begun,
                      struct workload *workload, struct error *error)
{
    struct process process = PROCESS_INIT;
    int r = process_read(supervisor->pid, &process, error);

    workload->supervisor = supervisor->pid;
    workload->supervisor_start = process.start_time;
    workload->root_inner = begun->root;
    workload->main_inner = begun->main;
    workload->started = clock_date();
    process_done(&process);
    if (r == 0)
        r = outer_pid(supervisor, workload->mode, begun->root, &workload->root, error);
    if (r == 0)
        r = outer_pid(supervisor, workload->mode, begun->main, &workload->main, error);
    return r;
}

/* Opens an installed program, which the supervisor copies into the workload's mount namespace. */
static int open_part(const char *part, int *ret_fd, struct error *error)
{
    CLEANUP(free_ptr) char *path = NULL;
    int r = installation_find(part, &path, error);

    if (r < 0)
        return r;
    *ret_fd = open(path, O_RDONLY | O_CLOEXEC);
    return *ret_fd < 0 ? error_set(error, "installation-broken", errno, "Can't open %s", path) : 0;
}

/* Starts a new log and keeps the log of an earlier workload of this name as "log.previous". */
static int make_log(int directory, struct error *error)
{
    CLEANUP(close_fd) int log = -1;

    (void)renameat(directory, "log", directory, "log.previous");
    log = openat(directory, "log", O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC | O_NOFOLLOW, 0600);
    return log < 0 ? error_set(error, "system", errno, "Can't create the log") : 0;
}

/* The firewall table of a workload that had this name and has ended with its checkpoint, or NULL.
 */
static char *find_former_firewall(const struct workload_request *request)
{
    struct workload former = WORKLOAD_INIT;
    char *firewall = workload_load(request->state, request->name, &former, NULL) == 0
                         ? STEAL_PTR(former.firewall)
                         : NULL;

    workload_done(&former);
    return firewall;
}

/* Returns the value of TMPDIR that the command will have, or NULL. */
static const char *find_tmpdir(const struct workload_request *request)
{
    const char *value = getenv("TMPDIR");

    for (const char *const *variable = request->environment; variable && *variable; variable++) {
        if (text_starts_with(*variable, "TMPDIR="))
            value = strchr(*variable, '=') + 1;
    }
    return value;
}

static int start_and_record(struct command *command, int directory, int lock,
                            struct workload *workload, struct supervisor *supervisor,
                            struct error *error)
{
    const struct workload_request *request = command->request;
    CLEANUP(free_ptr) char *log_path = workload_path(request->state, request->name, "log");
    CLEANUP(close_fd) int root_process = -1, gpu_library = -1;
    CLEANUP(leaf_abandon) struct leaf recorder = LEAF_INIT;
    struct supervisor_begun begun = {.root = -1, .main = -1};
    struct supervisor_plan plan = {
        .mode = request->mode,
        .private_shm = request->private_shm,
        .own_ipc = request->own_ipc,
        .stdio = request->stdio,
        .log_path = log_path,
        .directory = directory,
        .lock = lock,
        .tmpdir = find_tmpdir(request),
        .temporary_shm = request->temporary_shm,
        .recorder = &command->recorder,
        .owner = request->owner,
        .begin = begin_command,
        .context = command,
    };
    int r = make_log(directory, error);

    if (r == 0 && request->mode == WORKLOAD_OWN_PIDS)
        r = open_part(PART_ROOT_PROCESS, &root_process, error);
    if (r == 0 && request->preload_gpu_library)
        r = open_part(PART_GPU_LIBRARY, &gpu_library, error);
    plan.root_process = root_process;
    plan.gpu_library = gpu_library;
    if (r == 0)
        r = fault_point("run-start", error);
    if (r == 0 && request->mode == WORKLOAD_OWN_PIDS)
        recorder = recorder_start_for_workload(request->state, request->name, !request->private_shm,
                                               request->traces_start);
    command->recorder = recorder.socket;
    if (r == 0)
        r = supervisor_start(&plan, supervisor, &begun, error);
    if (r == 0)
        r = workload_describe(supervisor, &begun, workload, error);
    if (r == 0)
        r = fault_point("run-record", error);
    if (r == 0)
        r = workload_save(directory, workload, error);
    /* Until this step, the workload ends with this process. So none is left without a record. */
    if (r == 0)
        r = supervisor_release(supervisor, begun.root, error);
    if (r == 0)
        recorder.pid = -1; /* it ends with the workload */
    return r;
}

static int check_directory(const struct workload_request *request, struct error *error)
{
    struct stat st;

    if (!request->directory)
        return 0;
    if (stat(request->directory, &st) < 0)
        return error_set(error, "directory-missing", errno, "Can't use the working directory %s",
                         request->directory);
    return S_ISDIR(st.st_mode)
               ? 0
               : error_set(error, "directory-missing", ENOTDIR,
                           "Can't use the working directory %s: it is not a directory",
                           request->directory);
}

int workload_start(const struct workload_request *request, struct workload *ret_workload,
                   struct supervisor *ret_supervisor, struct error *error)
{
    /* Read first: workload_claim() renames the record of a saved workload of this name. */
    CLEANUP(free_ptr) char *firewall = find_former_firewall(request);
    CLEANUP(close_fd) int directory = -1, lock = -1;
    struct supervisor supervisor = SUPERVISOR_INIT;
    struct workload workload = {
        .name = text_copy(request->name),
        .mode = request->mode,
        .command = workload_command_json(request->command),
        .stdio = text_copy(stdio_name(request->owner ? STDIO_INHERIT : request->stdio)),
        .outputs = request->owner ? request->owner->files : OUTPUTS_NONE,
        .private_shm = request->private_shm,
    };
    struct command command = {.request = request, .mask = umask(SUPERVISOR_UMASK)};
    int r = check_directory(request, error);
    bool is_new;

    if (r == 0)
        r = workload_claim(request->state, request->name, NULL, &directory, &lock, error);
    is_new = r == 0 && faccessat(directory, "record.json", F_OK, 0) < 0;
    if (r == 0)
        r = start_and_record(&command, directory, lock, &workload, &supervisor, error);
    (void)umask(command.mask);
    if (r < 0) {
        supervisor_done(&supervisor);
        workload_done(&workload);
        if (is_new)
            workload_forget(request->state, request->name);
        else if (directory >= 0)
            (void)renameat(directory, "log.previous", directory, "log");
        return error_wrap(error, r, "Can't start %s", request->name);
    }
    /* Clients of the former workload would wait for its restore. Without its firewall table, they
     * learn that their connections are gone. */
    if (firewall)
        firewall_unblock(firewall);
    *ret_workload = workload;
    *ret_supervisor = supervisor;
    return 0;
}
