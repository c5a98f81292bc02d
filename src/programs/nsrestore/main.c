/* SPDX-License-Identifier: Apache-2.0 */
/* nsrestore: restores processes inside the namespaces of a container (base/protocol/nsrestore.h).
 * It is static, so that it needs no files of the image or of the host. */
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <jansson.h>
#include <poll.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/error-json.h"
#include "base/basic/error-packet.h"
#include "base/basic/fault.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/json-build.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "programs/nsrestore/plan.h"
#include "programs/nsrestore/reaper.h"
#include "programs/nsrestore/target.h"

static const char usage[] =
    "usage: nsrestore --plan FD\n"
    "Restores a snapshot into the namespaces of a running container. snapshotctl and\n"
    "snapshot-agent start it with a plan and open descriptors. It prints one JSON object.\n";

struct nsrestore {
    struct plan plan;
    struct target target;
    struct reaper reaper;
    pid_t first; /* the first restored process, by its id on the host; 0: not created yet */
    bool released;
    unsigned ended;
};

/* This process counts against the memory limit of the target. If the limit is exceeded, the kernel
 * must not choose this process: the target's processes would continue while CRIU still works among
 * them. */
static void avoid_out_of_memory_kill(const struct target *target)
{
    CLEANUP(close_fd) int fd = openat(target->proc, "self/oom_score_adj", O_WRONLY | O_CLOEXEC);

    if (fd >= 0)
        (void)!write(fd, "-1000", 5);
}

static int enter_and_start(struct nsrestore *self, struct error *error)
{
    int r;

    criu_unset_login_user();
    r = target_enter(&self->plan, &self->target, error);
    if (r == 0)
        r = fault_point("nsrestore-entered", error);
    /* The target contains neither CRIU nor its libraries. So CRIU is loaded in the mount
     * namespace of the host, and enters the new one afterwards. */
    self->plan.criu.mount_namespace = self->target.mounts;
    self->plan.criu.load_namespace = self->target.host_mounts;
    if (r == 0)
        r = reaper_start(&self->plan.criu, self->plan.carrier, &self->reaper, error);
    /* Only CRIU and the reaper may keep the other end open, so that the caller notices if they
     * end before CRIU has sent its socket. */
    close_fd(&self->plan.carrier);
    if (self->plan.holder >= 0)
        avoid_out_of_memory_kill(&self->target);
    return r;
}

/* Parses "proc 7", for example. */
static bool parse_order_pid(const char *message, const char *order, int *ret_pid)
{
    return text_starts_with(message, order) && text_to_int(message + strlen(order), ret_pid) == 0;
}

static int execute_order(struct nsrestore *self, const char *message, struct error *error)
{
    bool settings;
    int pid, r;

    if (text_equal(message, NSRESTORE_RELEASE)) {
        r = fault_point("nsrestore-release", error);
        self->released = r == 0;
        return r;
    }
    settings = parse_order_pid(message, NSRESTORE_SETTINGS, &pid);
    if (settings || parse_order_pid(message, NSRESTORE_PROC, &pid)) {
        r = fault_point("nsrestore-proc", error);
        self->first = pid;
        return r < 0
                   ? r
                   : target_mount_proc(&self->target, pid, self->plan.criu.rights, settings, error);
    }
    if (text_equal(message, NSRESTORE_PROTECT))
        return target_protect_settings(&self->target, error);
    return error_set(error, "usage", EINVAL, "Unknown message");
}

/*
 * Detects a deadlock in CRIU. After an error, CRIU kills the first process of the new pid namespace
 * and waits until it has ended. The kernel first waits until all other processes of the namespace
 * have been reaped. Only their tracer can reap them, and that is CRIU. Nothing reports this state,
 * so it is assumed after the process has been ending for STUCK_ROUNDS checks in a row.
 */
enum { STUCK_STEP_MSEC = 200, STUCK_ROUNDS = 10 };

/* Whether the first restored process is a zombie: then it has ended normally. */
static bool is_zombie(const struct nsrestore *self)
{
    CLEANUP(free_ptr) char *path = text_format("%d/stat", (int)self->first);
    CLEANUP(free_ptr) char *text = NULL;
    const char *after;

    if (file_read(self->target.proc, path, 4096, &text, NULL) < 0)
        return true;
    /* The state follows the name of the program, which may itself contain parentheses. */
    after = strrchr(text, ')');
    return after && after[1] == ' ' && after[2] == 'Z';
}

/* Waits for an order, and watches CRIU meanwhile. */
static int wait_for_message(const struct nsrestore *self, struct error *error)
{
    struct pollfd watched[] = {{.fd = self->plan.control, .events = POLLIN},
                               {.fd = self->reaper.line}};

    for (int stuck = 0; stuck < STUCK_ROUNDS;) {
        int n = poll(watched, 2, self->first ? STUCK_STEP_MSEC : -1);

        if (n < 0 && errno != EINTR)
            return error_set(error, "system", errno, "Could not wait for a message");
        /* If CRIU ends too early, the caller does not notice: the processes that CRIU has created
         * keep its socket open. But the reaper ends then, which closes the pipe. */
        if (n > 0)
            return watched[1].revents
                       ? error_set(error, "criu-died", ECHILD, "CRIU ended too early")
                       : 0;
        if (n == 0 && process_is_ending_at(self->target.proc, self->first) && !is_zombie(self))
            stuck++;
        else
            stuck = 0;
    }
    return error_set(error, "criu-failed", EDEADLK, "CRIU failed and waits for its own processes");
}

/* Executes orders until the release, or until an order fails or the caller is gone. */
static int serve_orders(struct nsrestore *self, struct error *error)
{
    char message[NSRESTORE_MESSAGE_MAXIMUM];
    int r = 0;

    while (r == 0 && !self->released) {
        ssize_t n;

        r = wait_for_message(self, error);
        if (r < 0)
            return r;
        n = ipc_receive(self->plan.control, message, sizeof message - 1, NULL, 0, 0);
        if (n <= 0)
            return error_set(error, "interrupted", ECONNRESET,
                             "The program that started the restore has ended");
        message[n] = 0;
        r = execute_order(self, message, error);
        (void)error_send(self->plan.control, r, error);
    }
    return r;
}

static void print_result(const struct nsrestore *self, const struct error *error)
{
    json_auto_t *object = json_build("{sb sI sI}", "restored", (int)self->released,
                                     "mount_namespace", (json_int_t)self->target.mount_inode,
                                     "processes_ended", (json_int_t)self->ended);
    CLEANUP(free_ptr) char *text = NULL;

    if (error->code) {
        json_t *failure = json_object();

        error_to_json(error, failure);
        (void)json_object_set_new(object, "error", failure);
    }
    text = json_dumps(object, JSON_COMPACT);
    (void)printf("%s\n", text ? text : "{}");
    (void)fflush(stdout);
}

int main(int argc, char **argv)
{
    struct nsrestore self = {.target = TARGET_INIT, .reaper = REAPER_INIT};
    struct error error = ERROR_INIT;
    int plan = -1, r;

    if (argc == 2 && text_equal(argv[1], "--help")) {
        (void)fputs(usage, stdout);
        return 0;
    }
    if (argc != 3 || !text_equal(argv[1], "--plan") || text_to_int(argv[2], &plan) < 0) {
        (void)fputs(usage, stderr);
        return 2;
    }
    /* The caller may end at any time. Writing to its socket must then fail instead of killing
     * this process, which still has to remove the restored processes. */
    (void)signal(SIGPIPE, SIG_IGN);
    (void)setsid(); /* Ctrl-C must reach only the caller, which then cancels the restore */
    r = plan_read(plan, &self.plan, &error);
    if (r == 0)
        r = enter_and_start(&self, &error);
    /* Without a valid plan there is no socket for an answer. Then only the printed result and
     * the exit status report the error. */
    if (self.plan.json)
        (void)error_send(self.plan.control, r, &error);
    /* CRIU runs now. The caller tells it what to restore, and this process what to prepare. */
    if (r == 0)
        r = serve_orders(&self, &error);
    if (r < 0) {
        self.ended = target_end_all(&self.target, self.reaper.pid);
        reaper_finish(&self.reaper);
    } else {
        reaper_release(&self.reaper);
    }
    print_result(&self, &error);
    plan_done(&self.plan);
    error_done(&error);
    return r < 0 ? 1 : 0;
}
