/* SPDX-License-Identifier: Apache-2.0 */
/*
 * System calls that CRIU makes by syscall(2) or setsockopt(2) and that the kernel refuses to it in
 * a container, although what CRIU needs can be had in another way.
 */
#pragma once

/* Once CRIU has entered a container. */
void syscalls_begin(void);
