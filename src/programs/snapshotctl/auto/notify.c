/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/notify.h"

#include <errno.h>
#include <signal.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/clock.h"
#include "base/basic/interrupt.h"
#include "base/basic/text.h"
#include "base/proc/ending.h"
#include "host/engine/client-port.h"
#include "operations/hooks/source.h"
#include "programs/snapshotctl/auto/rights.h"
#include "programs/snapshotctl/signals.h"

/* systemd ignores a message of more than 4096 bytes. */
enum { STATUS_MAXIMUM = 1024, SEND_SECONDS = 5, LOOK_MSEC = 100 };

static char *manager; /* the name of its socket; NULL: nobody is notified */
static bool is_awaited;

/* A name that begins with "@" is in the abstract namespace (unix(7)). */
static int send_to_manager(const char *message)
{
    const struct timeval timeout = {.tv_sec = SEND_SECONDS};
    const size_t length = strlen(manager);
    struct sockaddr_un address = {.sun_family = AF_UNIX};
    CLEANUP(close_fd) int fd = -1;

    if ((*manager != '/' && *manager != '@') || length >= sizeof address.sun_path)
        return -EINVAL;
    memcpy(address.sun_path, manager, length + 1);
    if (*manager == '@')
        address.sun_path[0] = 0;
    fd = socket(AF_UNIX, SOCK_DGRAM | SOCK_CLOEXEC, 0);
    if (fd < 0 || setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &timeout, sizeof timeout) < 0 ||
        sendto(fd, message, strlen(message), MSG_NOSIGNAL, (struct sockaddr *)&address,
               (socklen_t)(offsetof(struct sockaddr_un, sun_path) + length)) < 0)
        return -errno;
    return 0;
}

static void send_notification(const char *message)
{
    const int r = manager ? send_to_manager(message) : 0;

    if (r == 0)
        return;
    (void)fprintf(stderr, "snapshotctl: Can't notify systemd at $NOTIFY_SOCKET: %s\n",
                  strerror(-r));
    free(STEAL_PTR(manager));
    is_awaited = false;
}

void notify_begin(void)
{
    const char *name = getenv("NOTIFY_SOCKET");
    /* A save, or a restore that fails, must not use up the 90 seconds that a start usually has. */
    CLEANUP(free_ptr)
    char *extension =
        text_format("EXTEND_TIMEOUT_USEC=%d000000", (AUTO_READY_ROUNDS + 1) * AUTO_READY_SECONDS);

    if (!name || !*name)
        return;
    manager = text_copy(name);
    is_awaited = true;
    if (!getenv("WATCHDOG_USEC"))
        (void)unsetenv("NOTIFY_SOCKET");
    send_notification(extension);
}

void notify_status(const char *text)
{
    const size_t length = strcspn(text, "\n");
    CLEANUP(free_ptr)
    char *cut =
        text_format("STATUS=%.*s", length < STATUS_MAXIMUM ? (int)length : STATUS_MAXIMUM, text);
    CLEANUP(free_ptr) char *message = text_to_utf8(cut);

    send_notification(message);
}

void notify_ready(void)
{
    if (is_awaited)
        send_notification("READY=1");
    is_awaited = false;
}

/* The port is looked up each time, because a script may still start the engine with another one. */
static bool port_is_pending(const struct hooks_options *options, pid_t root)
{
    json_auto_t *profile = NULL, *recipe = NULL;
    struct hook_target target;
    uint16_t port = 0;

    if (hooks_find_profile(options, root, &target, &profile, NULL) < 0 || !profile)
        return false;
    recipe = profile_recipe(profile, &target, true);
    (void)recipe_client_port(recipe, &port, NULL);
    return port > 0 && !tree_listens_on(root, port);
}

/* A program that can't be asked, or that refuses the request, may serve its clients all the same.
 * So each failure of the hook counts as an answer, once the program listens. Errors: "interrupted",
 * "process-gone". */
static int await_answer(const struct auto_work *work, struct error *error)
{
    const struct hooks_options options = auto_work_hooks(work);
    const uint64_t begun = clock_now_usec();
    CLEANUP(error_done) struct error failure = ERROR_INIT;
    CLEANUP(phases_done) struct phases phases = {0};
    struct source_hooks *hooks = source_hooks_new(&options, work->root, -1, &phases);
    bool is_late = false;

    while (!is_late && !interrupt_recorded() && !process_is_ending(work->root) &&
           port_is_pending(&options, work->root)) {
        clock_sleep_msec(LOOK_MSEC);
        is_late = clock_seconds_since(begun) > AUTO_READY_SECONDS;
    }
    phases_begin(&phases, NULL);
    if (!is_late && !rights_forbid_loopback())
        (void)source_hooks_await_ready(hooks, &failure);
    source_hooks_free(hooks);
    if (process_is_ending(work->root))
        return error_set(error, "process-gone", ESRCH, "The program has ended");
    return interrupt_check(error);
}

static void await_answer_in_attempt(struct attempt_child *child)
{
    CLEANUP(error_done) struct error failure = ERROR_INIT;

    (void)await_answer(child->context, &failure);
    attempt_send_end(child, &failure);
}

void notify_when_ready(struct foreground *foreground, const struct auto_work *work,
                       const struct error *failure)
{
    /* The attempt to save has already waited for as long as the profile allows. */
    static const char *const of_waiting[] = {"source-not-ready", "hook-address", NULL};
    struct port_gate open_gate = PORT_GATE_INIT;

    if (!work->request->profile || error_is_one_of(failure, of_waiting))
        notify_ready();
    /* A program may go on after a signal that has interrupted the attempt. */
    while (is_awaited) {
        CLEANUP(attempt_done) struct attempt waiting = ATTEMPT_INIT;

        waiting.foreground = foreground;
        waiting.gate = &open_gate;
        attempt_start(&waiting, CHILD_DIES_WITH_PARENT, await_answer_in_attempt, work);
        attempt_await_result(&waiting);
        if (error_is(&waiting.failure, "process-gone") || foreground->ended)
            return;
        if (!error_is(&waiting.failure, "interrupted"))
            notify_ready();
    }
}

/* Those of job control have to stop this process, too, so that its caller notices. */
static sigset_t signals_of_program(void)
{
    sigset_t set;

    (void)sigfillset(&set);
    (void)sigdelset(&set, SIGTSTP);
    (void)sigdelset(&set, SIGTTIN);
    (void)sigdelset(&set, SIGTTOU);
    return set;
}

static int await_answer_in_child(void *work)
{
    /* A signal to all processes of the unit is meant for the program. */
    const sigset_t passed = signals_of_program();

    (void)sigprocmask(SIG_BLOCK, &passed, NULL);
    return await_answer(work, NULL);
}

static _Noreturn void end_like(int status)
{
    sigset_t none;

    if (WIFSIGNALED(status)) {
        (void)prctl(PR_SET_DUMPABLE, 0UL);
        (void)signal(WTERMSIG(status), SIG_DFL);
        (void)raise(WTERMSIG(status));
        (void)sigemptyset(&none);
        (void)sigprocmask(SIG_SETMASK, &none, NULL);
    }
    _exit(WIFEXITED(status) ? WEXITSTATUS(status) : STATUS_OF_SIGNALS + WTERMSIG(status));
}

/* `caught` is blocked, and contains SIGCHLD. */
static _Noreturn void stand_in_for_program(struct auto_work *work, const sigset_t *caught)
{
    const pid_t waiter = child_start(CHILD_DIES_WITH_PARENT, await_answer_in_child, work);

    if (waiter < 0)
        notify_ready();
    for (;;) {
        siginfo_t information;
        const int number = sigwaitinfo(caught, &information);
        int status;

        /* The program is in our process group, so it gets the signals of a terminal itself. */
        if (number > 0 && number != SIGCHLD && information.si_code != SI_KERNEL)
            (void)kill(work->root, number);
        for (pid_t pid; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
            if (pid == work->root)
                end_like(status);
            if (pid == waiter && child_result(status) != -ESRCH)
                notify_ready();
        }
    }
}

/* A helper can't send in the name of the main process without root, so that has to remain. */
void notify_for_plain_program(const struct auto_request *request)
{
    struct auto_work work = {.request = request};
    const pid_t parent = getpid();
    sigset_t caught = signals_of_program(), former;

    /* The messages for a watchdog have to come from the main process, too. */
    if (!is_awaited || !request->profile || getenv("WATCHDOG_USEC")) {
        notify_ready();
        return;
    }
    (void)signal(SIGCHLD, SIG_DFL);
    (void)sigprocmask(SIG_BLOCK, &caught, &former);
    work.root = fork();
    if (work.root > 0)
        stand_in_for_program(&work, &caught);
    if (work.root < 0)
        notify_ready();
    else if (prctl(PR_SET_PDEATHSIG, (unsigned long)SIGKILL) == 0 && getppid() != parent)
        _exit(EXIT_FAILURE);
    (void)sigprocmask(SIG_SETMASK, &former, NULL);
}
