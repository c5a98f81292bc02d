/* SPDX-License-Identifier: Apache-2.0 */
/* File locks that several programs take in turn. */
#pragma once

#include "base/basic/error.h"

/*
 * Takes an exclusive lock (flock(2)) on an open file, and waits while another program has it. The
 * lock belongs to the open file description: it ends when its last descriptor is closed, in this
 * process and in those that inherited it. "interrupted" (base/basic/interrupt.h), "system".
 */
int lock_wait(int fd, struct error *error);
