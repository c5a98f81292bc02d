/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/reset-filter.h"

#include <errno.h>
#include <linux/filter.h>
#include <stddef.h>
#include <string.h>
#include <sys/socket.h>

enum { FLAGS_OFFSET = 13, FLAG_RESET = 4 }; /* in the header of a TCP packet (RFC 9293) */

/* A filter returns how many bytes of a packet to keep, so any large number keeps all. This unusual
 * one distinguishes our filter from one of the program, which CRIU restores in its place. */
#define ALL_BYTES 0x57a515ffU

static const struct sock_filter drop_resets[] = {
    BPF_STMT(BPF_LD | BPF_B | BPF_ABS, FLAGS_OFFSET),
    BPF_JUMP(BPF_JMP | BPF_JSET | BPF_K, FLAG_RESET, 0, 1),
    BPF_STMT(BPF_RET | BPF_K, 0),
    BPF_STMT(BPF_RET | BPF_K, ALL_BYTES),
};

enum { INSTRUCTIONS = sizeof drop_resets / sizeof *drop_resets };

int reset_filter_attach(int socket)
{
    struct sock_filter code[INSTRUCTIONS];
    const struct sock_fprog program = {.len = INSTRUCTIONS, .filter = code};

    memcpy(code, drop_resets, sizeof code);
    return setsockopt(socket, SOL_SOCKET, SO_ATTACH_FILTER, &program, sizeof program) < 0 ? -errno
                                                                                          : 0;
}

int reset_filter_detach(int socket)
{
    struct sock_filter code[BPF_MAXINSNS];
    socklen_t length = BPF_MAXINSNS; /* this option counts instructions */
    const int unused = 0;

    if (getsockopt(socket, SOL_SOCKET, SO_GET_FILTER, code, &length) < 0)
        return errno == EACCES ? 0 : -errno; /* a filter of another kind (bpf(2)) */
    if (length != INSTRUCTIONS || memcmp(code, drop_resets, sizeof drop_resets) != 0)
        return 0;
    return setsockopt(socket, SOL_SOCKET, SO_DETACH_FILTER, &unused, sizeof unused) < 0 ? -errno
                                                                                        : 0;
}
