/* SPDX-License-Identifier: Apache-2.0 */
/* Closes a port as the flag and the label do, and sends a connection through the gate. */
#include "host/workload/port-gate.h"

#include <errno.h>
#include <netinet/in.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>

#include "base/basic/cleanup.h"
#include "operations/doctor/machine.h"
#include "operations/doctor/trial.h"

enum { PACKET_TIMEOUT_MSEC = 5000 };

static int await_event(int fd, short event)
{
    return poll(&(struct pollfd){.fd = fd, .events = event}, 1, PACKET_TIMEOUT_MSEC) == 1
               ? 0
               : -ETIMEDOUT;
}

static int try_port_gate(void *context)
{
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t length = sizeof address;
    CLEANUP(close_fd) int listener = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    CLEANUP(close_fd) int client = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
    CLEANUP(port_gate_open) struct port_gate gate = PORT_GATE_INIT;
    int r;

    (void)context;
    if (listener < 0 || client < 0 || bind(listener, (struct sockaddr *)&address, length) < 0 ||
        getsockname(listener, (struct sockaddr *)&address, &length) < 0 || listen(listener, 1) < 0)
        return -errno;
    r = port_gate_close(&gate, ntohs(address.sin_port), NULL);
    if (r < 0)
        return r;
    if (connect(client, (struct sockaddr *)&address, length) < 0 && errno != EINPROGRESS)
        return -errno;
    r = await_event(gate.packets, POLLIN);
    if (r < 0)
        return r;
    port_gate_answer(&gate);
    return await_event(listener, POLLIN);
}

void examine_port_gate(struct findings *findings)
{
    int r = trial_run(try_port_gate, NULL);

    if (r < 0)
        findings_add(findings, "port-gate", FINDING_WARNING,
                     "Clients can't be kept from a port (nftables), so `run --auto` saves no "
                     "server: %s",
                     strerror(-r));
    else
        findings_add(findings, "port-gate", FINDING_OK,
                     "Clients can be kept from a port until its server is saved (nftables)");
}
