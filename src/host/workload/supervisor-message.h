/* SPDX-License-Identifier: Apache-2.0 */
/* Messages between a supervisor and the process that started it (base/basic/ipc.h). */
#pragma once

#include <stddef.h>
#include <sys/ioctl.h>
#include <sys/types.h>

#include "base/basic/error-packet.h"
#include "base/basic/error.h"
#include "host/workload/supervisor.h"

enum supervisor_message_type {
    SUPERVISOR_BEGUN,    /* from the supervisor: the first process has started */
    SUPERVISOR_FAILED,   /* from the supervisor: the start failed, with the error */
    SUPERVISOR_RELEASE,  /* to the supervisor: continue independently; names the root process */
    SUPERVISOR_RELEASED, /* from the supervisor: confirms SUPERVISOR_RELEASE */
    SUPERVISOR_INPUT,    /* to the supervisor: bytes for the workload's terminal */
    SUPERVISOR_SIZE,     /* to the supervisor: the size of the workload's terminal */
};

enum { SUPERVISOR_INPUT_MAXIMUM = 4096 };

struct supervisor_message {
    int type;
    pid_t root, main, helper;
    size_t length; /* bytes of the union below */
    union {
        struct error_packet failure;
        struct winsize size;
        char input[SUPERVISOR_INPUT_MAXIMUM];
    };
};

/* All return 0 or a negative errno. */
int supervisor_send_begun(int socket, const struct supervisor_begun *begun);
void supervisor_send_failed(int socket, int result, const struct error *error);
int supervisor_send_release(int socket, pid_t root);
int supervisor_send_released(int socket);
int supervisor_send_size(int socket, const struct winsize *size);
int supervisor_send_input(int socket, const void *data, size_t length);

/* Waits for SUPERVISOR_BEGUN. After SUPERVISOR_FAILED it returns the error of the supervisor. */
int supervisor_receive_begun(int socket, struct supervisor_begun *ret_begun, struct error *error);
int supervisor_receive_released(int socket);

/* Receives one message. Returns 1, 0 if the other side has closed the socket, or a negative
 * errno. */
int supervisor_receive(int socket, struct supervisor_message *ret_message);
