/* SPDX-License-Identifier: Apache-2.0 */
/*
 * How long a thread of a stopped process takes to map 4 GiB with MAP_POPULATE, as the CUDA driver
 * does for its copy of device memory: alone, and with help (host/gpu/driver/prefault.h). Needs no
 * GPU. As root.
 */
#include <pthread.h>
#include <stdio.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/wait.h>

#include "base/basic/clock.h"
#include "base/basic/ipc.h"
#include "host/gpu/driver/huge-pages.h"
#include "host/gpu/driver/prefault.h"

#define SIZE ((size_t)4 << 30)

enum { ROUNDS = 7 };

static void *map_on_request(void *context)
{
    int socket = *(int *)context;
    char byte;

    while (ipc_receive(socket, &byte, 1, NULL, 0, IPC_WAIT_FOREVER) > 0) {
        uint64_t start = clock_now_usec();
        void *memory = mmap(NULL, SIZE, PROT_READ | PROT_WRITE,
                            MAP_PRIVATE | MAP_ANONYMOUS | MAP_POPULATE, -1, 0);
        double seconds = memory == MAP_FAILED ? -1 : clock_seconds_since(start);

        (void)munmap(memory, SIZE);
        (void)ipc_send(socket, &seconds, sizeof seconds, NULL, 0);
    }
    return NULL;
}

static int run_measured_process(int socket, void *context)
{
    pthread_t thread;

    (void)context;
    return pthread_create(&thread, NULL, map_on_request, &socket) || pthread_join(thread, NULL);
}

static double time_mapping(const struct leaf *process)
{
    double seconds = -1;

    (void)ipc_send(process->socket, "", 1, NULL, 0);
    (void)ipc_receive(process->socket, &seconds, sizeof seconds, NULL, 0, IPC_WAIT_FOREVER);
    return seconds;
}

int main(void)
{
    struct huge_pages pages;
    struct leaf process;

    if (leaf_start(run_measured_process, NULL, LEAF_DIES_WITH_PARENT, &process, NULL) < 0 ||
        time_mapping(&process) < 0 || ptrace(PTRACE_SEIZE, process.pid, NULL, NULL) < 0 ||
        ptrace(PTRACE_INTERRUPT, process.pid, NULL, NULL) < 0 ||
        waitpid(process.pid, NULL, 0) < 0) {
        (void)fputs("bench-prefault: can't start and stop a process with 4 GiB\n", stderr);
        return 1;
    }
    pages = huge_pages_begin(HUGE_PAGES_SETTING);
    for (int i = 0; i < ROUNDS; i++) {
        double alone = time_mapping(&process), helped;
        struct prefault *prefault = prefault_start(process.pid);

        helped = time_mapping(&process);
        prefault_free(prefault);
        printf("alone %.3f s   with help %.3f s   ratio %.2f\n", alone, helped, alone / helped);
    }
    huge_pages_end(&pages);
    leaf_done(&process);
    return 0;
}
