/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/io-uring.h"

#include <errno.h>
#include <linux/seccomp.h>
#include <stddef.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The call has the same number for 32-bit programs, so the architecture needs no check. */
static struct sock_filter code[] = {
    BPF_STMT(BPF_LD | BPF_W | BPF_ABS, offsetof(struct seccomp_data, nr)),
    BPF_JUMP(BPF_JMP | BPF_JEQ | BPF_K, SYS_io_uring_setup, 0, 1),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ERRNO | ENOSYS),
    BPF_STMT(BPF_RET | BPF_K, SECCOMP_RET_ALLOW),
};

const struct sock_fprog io_uring_filter = {.len = sizeof code / sizeof code[0], .filter = code};

int disable_io_uring(void)
{
    /* Without the flag, a filter slows the program down before Linux 5.16, because the processor
     * no longer speculates. */
    if (syscall(SYS_seccomp, SECCOMP_SET_MODE_FILTER, SECCOMP_FILTER_FLAG_SPEC_ALLOW,
                &io_uring_filter) < 0)
        return -errno;
    return 0;
}
