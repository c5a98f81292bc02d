/* SPDX-License-Identifier: Apache-2.0 */
/*
 * One of two ranks whose GPUs wait for each other over TCP, as with NCCL between machines. Kernels
 * write and read words of pinned memory, and a thread carries these over the connection.
 *
 *     cuda-socket-rank-workload           listens, and prints "port N"
 *     cuda-socket-rank-workload PORT      connects
 *
 * The listening rank submits its rounds as fast as it can and the other one slowly, so one of their
 * GPUs nearly always waits. Prints "ready", and for SIGUSR1 "ok N" when both have made progress and
 * the sum on the device is right, or "FAIL why".
 */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>

#include "kernels.h"
#include "must.h"

enum { SIZE = 4 << 20, AHEAD = 5, MAPPED = 2 /* CU_MEMHOSTALLOC_DEVICEMAP */ };

static volatile uint64_t *mailbox; /* the round that this GPU has reached, and the other one */
static volatile sig_atomic_t questions;
static int connection;

static void count_question(int number)
{
    (void)number;
    questions++;
}

static void *carry_rounds(void *unused)
{
    struct pollfd peer = {.fd = connection, .events = POLLIN};
    uint64_t sent = 0, round;

    for (;;) {
        if (sent < mailbox[0] && send(connection, &(uint64_t){++sent}, sizeof sent, 0) < 0)
            fail("can't send: %m");
        if (poll(&peer, 1, 1) <= 0)
            continue;
        if (recv(connection, &round, sizeof round, MSG_WAITALL) != sizeof round ||
            round != mailbox[1] + 1)
            fail("a round was lost");
        mailbox[1] = round;
    }
    return unused;
}

static void connect_ranks(const char *port)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    int fd = socket(AF_INET, SOCK_STREAM, 0);

    if (port) {
        address.sin_port = htons((uint16_t)atoi(port));
        connection = connect(fd, (void *)&address, length) < 0 ? -1 : fd;
        (void)printf("ready\n");
    } else {
        if (bind(fd, (void *)&address, length) < 0 || listen(fd, 1) < 0 ||
            getsockname(fd, (void *)&address, &length) < 0)
            fail("can't listen: %m");
        (void)printf("port %d\nready\n", ntohs(address.sin_port));
        connection = accept(fd, NULL, NULL);
    }
    if (setsockopt(connection, IPPROTO_TCP, TCP_NODELAY, &(int){1}, sizeof(int)) < 0)
        fail("no connection");
}

static void launch_kernel(void *kernel, uint64_t to, uint64_t from)
{
    uint64_t count = 1;

    must(cuLaunchKernel(kernel, 1, 1, 1, 1, 1, 1, 0, NULL, (void *[]){&to, &from, &count}, NULL));
}

int main(int argc, char **argv)
{
    void *context, *module, *post, *await, *add, *pinned;
    uint64_t box, total, sum;
    pthread_t thread;
    int answers = 0;

    setlinebuf(stdout);
    (void)signal(SIGUSR1, count_question);
    must(cuInit(0));
    must(cuDevicePrimaryCtxRetain(&context, 0));
    must(cuCtxSetCurrent(context));
    must(cuModuleLoadData(&module, kernels_ptx));
    must(cuModuleGetFunction(&post, module, "post"));
    must(cuModuleGetFunction(&await, module, "await"));
    must(cuModuleGetFunction(&add, module, "total"));
    must(cuMemAlloc_v2(&total, SIZE));
    must(cuMemsetD8_v2(total, 0, SIZE));
    must(cuMemHostAlloc(&pinned, 4096, MAPPED));
    must(cuMemHostGetDevicePointer_v2(&box, pinned, 0));
    mailbox = pinned;
    mailbox[0] = mailbox[1] = 0;
    connect_ranks(argv[1]);
    if (pthread_create(&thread, NULL, carry_rounds, NULL) != 0)
        fail("can't start a thread");
    for (uint64_t round = 0;;) {
        int asked = questions;

        for (int i = 0; i < AHEAD; i++) {
            (void)usleep(argc > 1 ? 20000 : 0);
            launch_kernel(post, box, ++round);
            launch_kernel(await, box + sizeof *mailbox, round);
            launch_kernel(add, total, box);
        }
        must(cuCtxSynchronize());
        must(cuMemcpyDtoH_v2(&sum, total, sizeof sum));
        if (sum != round * (round + 1) / 2)
            fail("wrong sum in round %llu", (unsigned long long)round);
        if (answers < asked)
            (void)printf("ok %d\n", ++answers);
    }
}
