/* SPDX-License-Identifier: Apache-2.0 */
/* Has everything that carries a security label: a child, a thread, TCP and unix sockets, and a file
 * in /dev/shm. It uses them all, and then counts in the file that its argument names. */
#include <fcntl.h>
#include <netinet/in.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

static void require(bool works, const char *what)
{
    if (works)
        return;
    perror(what);
    exit(1);
}

static void *echo_bytes(void *socket)
{
    const int fd = *(int *)socket;
    char byte;

    while (read(fd, &byte, 1) == 1 && write(fd, &byte, 1) == 1) {
    }
    return NULL;
}

static void connect_to_self(int ends[2])
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t length = sizeof address;
    int listener = socket(AF_INET, SOCK_STREAM, 0);

    ends[0] = socket(AF_INET, SOCK_STREAM, 0);
    require(listener >= 0 && ends[0] >= 0 &&
                bind(listener, (struct sockaddr *)&address, length) == 0 &&
                listen(listener, 1) == 0 &&
                getsockname(listener, (struct sockaddr *)&address, &length) == 0 &&
                connect(ends[0], (struct sockaddr *)&address, length) == 0,
            "TCP");
    ends[1] = accept(listener, NULL, NULL);
}

static void send_byte_around(int fd)
{
    char byte = 0;

    require(write(fd, &byte, 1) == 1 && read(fd, &byte, 1) == 1, "echo");
}

int main(int count, char **arguments)
{
    int tcp[2], local[2], counter, shared;
    pthread_t thread;
    pid_t child;

    require(count == 2 && socketpair(AF_UNIX, SOCK_STREAM, 0, local) == 0, "start");
    child = fork();
    require(child >= 0, "fork");
    if (child == 0)
        return echo_bytes(&local[1]) != NULL;
    connect_to_self(tcp);
    require(pthread_create(&thread, NULL, echo_bytes, &tcp[1]) == 0, "thread");
    shared = open("/dev/shm/workload", O_RDWR | O_CREAT, 0600);
    counter = open(arguments[1], O_WRONLY | O_CREAT, 0644);
    for (unsigned i = 1;; i++) {
        send_byte_around(tcp[0]);
        send_byte_around(local[0]);
        require(pwrite(shared, &i, sizeof i, 0) == sizeof i, "/dev/shm");
        require(lseek(counter, 0, SEEK_SET) == 0 && dprintf(counter, "%10u\n", i) > 0, "counter");
        (void)usleep(300000);
    }
}
