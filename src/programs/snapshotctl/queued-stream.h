/* SPDX-License-Identifier: Apache-2.0 */
/* Output that never waits for its reader. A full pipe, Ctrl-S or a stalled ssh connection must not
 * stop a command that has frozen a workload. */
#pragma once

#include <stdio.h>

/* Returns a line-buffered stream to `fd`, which stays open. What the reader doesn't take is queued
 * until the next write, up to 16 MiB. fclose() waits until the rest is written, or until a signal
 * is recorded (base/basic/interrupt.h). NULL: out of memory. */
FILE *queued_stream_open(int fd);
