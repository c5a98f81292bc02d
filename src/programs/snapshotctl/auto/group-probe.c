/* SPDX-License-Identifier: Apache-2.0 */
#include "programs/snapshotctl/auto/group-probe.h"

#include <signal.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/basic/child.h"
#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"

enum { ANSWER_MSEC = 2000 }; /* SIGSTOP may have stopped the child */

/* Answers each number with itself if that signal was pending, and else with its negative. */
_Noreturn static void run_group_probe(int socket)
{
    static const struct timespec at_once;
    int number;

    (void)prctl(PR_SET_NAME, "stasis-group");
    fd_close_others(0, &socket, 1);
    while (ipc_receive(socket, &number, sizeof number, NULL, 0, IPC_WAIT_FOREVER) > 0) {
        sigset_t one;

        (void)sigemptyset(&one);
        (void)sigaddset(&one, number);
        number = sigtimedwait(&one, NULL, &at_once) > 0 ? number : -number;
        (void)ipc_send(socket, &number, sizeof number, NULL, 0);
    }
    _exit(0);
}

struct group_probe group_probe_start(void)
{
    CLEANUP(close_fd) int near = -1, far = -1;
    int r = ipc_pair(&near, &far);
    /* Not child_start(): the child needs the blocked signals of this process from the start. */
    const pid_t pid = r < 0 ? r : fork();

    if (pid == 0)
        run_group_probe(far);
    return (struct group_probe){.pid = pid, .socket = pid < 0 ? -1 : steal_fd(&near)};
}

bool group_probe_take_signal(const struct group_probe *probe, int number)
{
    int answer = 0;

    if (ipc_send(probe->socket, &number, sizeof number, NULL, 0) < 0)
        return false;
    /* An earlier question may be answered only now. */
    while (answer != number && answer != -number) {
        if (ipc_receive(probe->socket, &answer, sizeof answer, NULL, 0, ANSWER_MSEC) <= 0)
            return false;
    }
    return answer == number;
}

void group_probe_stop(struct group_probe *probe)
{
    if (probe->socket < 0)
        return;
    close_fd(&probe->socket);
    (void)child_wait(probe->pid, ANSWER_MSEC, NULL);
}
