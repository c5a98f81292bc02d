/* SPDX-License-Identifier: Apache-2.0 */
/* Device numbers of terminals; see Documentation/admin-guide/devices.txt of the kernel. */
#pragma once

#include <linux/major.h>
#include <stdbool.h>
#include <sys/sysmacros.h>
#include <sys/types.h>

/* Returns N for the device /dev/pts/N, or -1 for another device. */
static inline long pseudo_terminal_number(dev_t device)
{
    long bank = (long)major(device) - UNIX98_PTY_SLAVE_MAJOR;

    return bank >= 0 && bank < UNIX98_PTY_MAJOR_COUNT ? bank * 256 + (long)minor(device) : -1;
}

/* Returns whether a character device is a pseudo terminal, a console or a serial line. */
static inline bool device_is_terminal(dev_t device)
{
    return major(device) == TTY_MAJOR || major(device) == TTYAUX_MAJOR ||
           pseudo_terminal_number(device) >= 0;
}
