/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/entrypoint/self-restore.h"

#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <sys/mman.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/clock.h"
#include "base/basic/file.h"
#include "base/basic/log.h"
#include "base/basic/text.h"
#include "base/proc/privileges.h"
#include "programs/entrypoint/adopted.h"
#include "programs/entrypoint/json-scan.h"

enum {
    ARGUMENTS_MAXIMUM = 32,
    ANSWER_MAXIMUM = 1 << 20,
    LOOK_MSEC = 100,
    UNDO_SECONDS = 20,           /* time to undo the restore after SIGTERM */
    UNLIMITED_SECONDS = 1000000, /* without any limit, it would ignore signals */
    STATUS_NOT_STARTED = 127,
};

#define PLUGIN "stasis_plugin.so"
#define SYSTEM_AUTHORITIES "/etc/ssl/certs/ca-certificates.crt"

static char *bundle_path(const struct settings *settings, const char *name)
{
    return text_format("%s/%s", settings->bundle, name);
}

static char *find_missing_privileges(void)
{
    CLEANUP(free_ptr) char *status = NULL;
    CLEANUP(free_ptr) char *names = NULL;

    if (file_read(AT_FDCWD, "/proc/self/status", 1 << 20, &status, NULL) < 0)
        return text_copy("there is no /proc");
    names = privileges_missing(status);
    if (geteuid() != 0)
        return text_copy("it does not run as root (own-privileges)");
    return *names ? text_format("it lacks capabilities that securityContext.privileged gives: %s "
                                "(own-privileges)",
                                names)
                  : NULL;
}

char *self_restore_obstacle(const struct settings *settings)
{
    CLEANUP(free_ptr) char *loader = bundle_path(settings, "lib/loader");
    bool wanted = strcasecmp(settings->restore_by, "here") == 0;

    if (strcasecmp(settings->restore_by, "agent") == 0)
        return text_copy("STASIS_RESTORE_BY says so");
    if (settings->control && !wanted)
        return text_copy("there is a control directory, so an agent restores");
    if (access(loader, X_OK) < 0)
        return text_format("its image can't restore by itself: %s: %s", loader, strerror(errno));
    return find_missing_privileges();
}

/* CRIU_WORK_DIR, or else /tmp if it is writable, or else the directory "run" of the bundle. The
 * restore mounts a private tmpfs there before it is used. */
static char *work_directory(const struct settings *settings)
{
    if (settings->criu_work)
        return text_copy(settings->criu_work);
    return access("/tmp", W_OK) == 0 ? text_copy("/tmp") : bundle_path(settings, "run");
}

/* The libraries of the bundle come first. LD_LIBRARY_PATH follows, because container runtimes use
 * it to point to the libraries of the GPU driver. */
static char *library_path(const struct settings *settings)
{
    CLEANUP(free_ptr) char *own = bundle_path(settings, "lib");
    const char *more = getenv("LD_LIBRARY_PATH");

    return more && *more ? text_format("%s:%s", own, more) : STEAL_PTR(own);
}

/* Nobody frees the list: the calling process executes the program. */
static char **restore_arguments(const struct settings *settings,
                                const struct snapshot_location *location)
{
    char **list = allocate(ARGUMENTS_MAXIMUM * sizeof *list);
    char *all[] = {
        bundle_path(settings, "lib/loader"),
        text_copy("--library-path"),
        library_path(settings),
        bundle_path(settings, "bin/container-restore"),
        text_copy("--root"),
        text_copy(location->root),
        text_copy("--snapshot"),
        text_copy(location->id),
        text_copy("--marker"),
        text_copy(settings->marker),
        text_copy("--logs"),
        work_directory(settings),
        text_copy("--criu-log"),
        text_copy(SETTINGS_CRIU_LOG),
        text_copy("--criu-log-level"),
        text_format("%d", settings->criu_log_level),
        text_copy("--timeout"),
        text_format("%d", settings->criu_timeout ? settings->criu_timeout : UNLIMITED_SECONDS)};

    memcpy(list, all, sizeof all);
    return list;
}

static void set_environment(const struct settings *settings)
{
    CLEANUP(free_ptr) char *libexec = bundle_path(settings, "libexec");
    CLEANUP(free_ptr) char *criu = bundle_path(settings, "criu/criu");
    CLEANUP(free_ptr) char *run = bundle_path(settings, "run");
    CLEANUP(free_ptr) char *libraries = bundle_path(settings, "lib");
    CLEANUP(free_ptr) char *authorities = bundle_path(settings, "ca-certificates.crt");
    CLEANUP(free_ptr)
    char *plugin = settings->plugins ? text_format("%s/" PLUGIN, settings->plugins) : NULL;

    /* Libraries for the programs of the image do not fit the C library of the bundle. */
    (void)unsetenv("LD_PRELOAD");
    (void)setenv("STASIS_LIBEXEC", libexec, 1);
    (void)setenv("STASIS_CRIU", criu, 1);
    (void)setenv("STASIS_RUN", run, 1);
    (void)setenv("TMPDIR", run, 1);
    (void)setenv("STASIS_LIBRARIES", libraries, 1);
    if (access(SYSTEM_AUTHORITIES, R_OK) < 0 && access(authorities, R_OK) == 0)
        (void)setenv("SSL_CERT_FILE", authorities, 0);
    if (plugin && access(plugin, R_OK) == 0)
        (void)setenv("STASIS_PLUGINS", settings->plugins, 1);
}

struct restore_start {
    const struct settings *settings;
    const struct snapshot_location *location;
    int output;
};

static int execute_restore(void *context)
{
    const struct restore_start *start = context;
    const struct child_program program = {
        .arguments = restore_arguments(start->settings, start->location), .output = start->output};
    int r;

    set_environment(start->settings);
    r = child_execute(&program);
    log_warning("can't start %s: %s", program.arguments[0], strerror(-r));
    return STATUS_NOT_STARTED;
}

/* After SIGTERM, the restore removes the processes that it has created. If that takes too long,
 * kills it. */
static void cancel_restore(pid_t child, uint64_t *requested)
{
    if (*requested == 0) {
        *requested = clock_now_usec();
        (void)kill(child, SIGTERM);
        /* A stopped process does not handle SIGTERM. */
        (void)kill(child, SIGCONT);
    } else if (clock_seconds_since(*requested) > UNDO_SECONDS) {
        (void)kill(-child, SIGKILL);
        (void)kill(child, SIGKILL);
    }
}

struct watch {
    pid_t child;
    uint64_t start, requested;
    struct early_signals *signals;
    bool late;
};

/* Reaps only the restore program. The restored program may have ended already, and its exit status
 * must stay available: it becomes the exit status of the container. */
static int wait_for_end(const struct settings *settings, const sigset_t *waited,
                        struct watch *watch)
{
    const struct timespec pause = {.tv_nsec = LOOK_MSEC * 1000000L};
    int status = 0;

    while (waitpid(watch->child, &status, WNOHANG) == 0) {
        early_signals_add(watch->signals, sigtimedwait(waited, NULL, &pause));
        watch->late = settings->criu_timeout > 0 &&
                      clock_seconds_since(watch->start) >= settings->criu_timeout;
        if (watch->signals->end || watch->late)
            cancel_restore(watch->child, &watch->requested);
    }
    return status;
}

/* The guard of a killed restore becomes a child of this process, and puts the container's files
 * back. The command must not start before it has ended. */
static void wait_for_undo(void)
{
    uint64_t start = clock_now_usec();
    siginfo_t child;

    while (adopted_find(0) == 0 && adopted_reap(0) == 0 &&
           waitid(P_ALL, 0, &child, WEXITED | WNOHANG | WNOWAIT) == 0 &&
           clock_seconds_since(start) < UNDO_SECONDS)
        clock_sleep_msec(LOOK_MSEC);
}

/* Returns NULL if the restore has reported none. The caller frees it. */
static char *read_error_code(int output)
{
    /* The child has moved the shared offset to the end, so the file is opened again. */
    CLEANUP(free_ptr) char *path = text_format("/proc/self/fd/%d", output);
    CLEANUP(free_ptr) char *answer = NULL;

    return file_read(AT_FDCWD, path, ANSWER_MAXIMUM, &answer, NULL) == 0
               ? json_scan_string(answer, "code")
               : NULL;
}

static char *failure_reason(const struct settings *settings, const char *code, int status,
                            const struct watch *watch)
{
    if (watch->late)
        return text_format("The restore took longer than the %d seconds of CRIU_TIMEOUT",
                           settings->criu_timeout);
    if (code)
        return text_format("The restore failed (%s; `%s/explain %s` says why and what "
                           "to do)",
                           code, settings->bundle, code);
    return WIFSIGNALED(status)
               ? text_format("The restore was ended by signal %d", WTERMSIG(status))
               : text_format("The restore failed with status %d", WEXITSTATUS(status));
}

enum self_restore_outcome self_restore_run(const struct settings *settings,
                                           const struct snapshot_location *location,
                                           const sigset_t *waited, char **ret_reason,
                                           struct early_signals *signals)
{
    CLEANUP(close_fd) int output = memfd_create("answer", MFD_CLOEXEC);
    struct restore_start start = {.settings = settings, .location = location, .output = output};
    struct watch watch = {.start = clock_now_usec(), .signals = signals};
    CLEANUP(free_ptr) char *code = NULL;
    int status;

    /* In its own session, the restore has its own process group. cancel_restore() can then kill
     * it together with its child processes. */
    watch.child = output < 0 ? -errno : child_start(CHILD_OWN_SESSION, execute_restore, &start);
    if (watch.child < 0) {
        *ret_reason = text_format("The restore can't be started: %s", strerror(-watch.child));
        return SELF_RESTORE_FAILED;
    }
    status = wait_for_end(settings, waited, &watch);
    if (WIFEXITED(status) && WEXITSTATUS(status) == 0)
        return SELF_RESTORED;
    /* The restore has undone its work because of the signal. That is not a failure. */
    if (signals->end)
        return SELF_RESTORE_STOPPED;
    if (WIFSIGNALED(status))
        wait_for_undo();
    code = read_error_code(output);
    *ret_reason = failure_reason(settings, code, status, &watch);
    return text_equal(code, "snapshot-missing") ? SELF_RESTORE_MISSING : SELF_RESTORE_FAILED;
}
