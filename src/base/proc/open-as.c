/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/open-as.h"

#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <sched.h>
#include <signal.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/basic/ipc.h"
#include "base/basic/leaf.h"
#include "base/basic/text.h"

struct open_job {
    const struct file_opener *opener;
    const char *const *paths;
    size_t count;
};

static int open_regular_in_root(const struct file_opener *opener, const char *path)
{
    CLEANUP(close_fd) int handle = file_open_in_root(opener->root, path, O_PATH, 0);
    CLEANUP(free_ptr) char *link = text_format("/proc/self/fd/%d", handle);
    struct stat st;
    int fd;

    if (handle < 0)
        return handle;
    if (fstat(handle, &st) < 0)
        return -errno;
    if (!S_ISREG(st.st_mode) && !(opener->directories && S_ISDIR(st.st_mode)))
        return -EINVAL;
    /* Without O_NONBLOCK, another process could delay this with a lease. */
    fd = open(link, O_RDONLY | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    return fd < 0 ? -errno : fd;
}

/* Makes those of the permitted capabilities effective that are in `mask`. */
static int enable_capabilities(uint32_t mask)
{
    struct __user_cap_header_struct header = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct data[_LINUX_CAPABILITY_U32S_3];

    if (syscall(SYS_capget, &header, data) < 0)
        return -errno;
    data[0].effective = data[0].permitted & mask;
    data[1].effective = 0;
    return syscall(SYS_capset, &header, data) < 0 ? -errno : 0;
}

/* The capabilities of a container with a user namespace apply only to files whose owners exist in
 * it. So the child joins that namespace, which takes CAP_SYS_ADMIN, and lets the kernel decide. */
int file_opener_assume_rights(const struct file_opener *opener)
{
    const bool reads_all = credentials_reach_all_files(opener->user) ||
                           credentials_have(opener->user, CAP_DAC_READ_SEARCH);
    int r = prctl(PR_SET_KEEPCAPS, 1) < 0 ? -errno : credentials_assume(opener->user);

    if (r == 0 && reads_all && opener->user_namespace >= 0) {
        r = enable_capabilities(1U << CAP_SYS_ADMIN);
        if (r == 0 && setns(opener->user_namespace, CLONE_NEWUSER) < 0)
            r = -errno;
    }
    if (r < 0)
        return r;
    /* The user must not trace this process, and the change of ids has cleared the signal. */
    if (prctl(PR_SET_DUMPABLE, 0) < 0 || prctl(PR_SET_PDEATHSIG, SIGKILL) < 0)
        return -errno;
    return enable_capabilities(reads_all ? 1U << CAP_DAC_OVERRIDE | 1U << CAP_DAC_READ_SEARCH : 0);
}

static int send_opened_files(int socket, void *context)
{
    const struct open_job *job = context;
    int r = file_opener_assume_rights(job->opener);

    for (size_t i = 0; r == 0 && i < job->count; i++) {
        CLEANUP(close_fd) int fd = open_regular_in_root(job->opener, job->paths[i]);

        r = ipc_send(socket, &fd, sizeof fd, &fd, fd >= 0);
    }
    return -r;
}

static int receive_opened_file(struct leaf *leaf, int *ret_fd)
{
    int result = 0, fd = -1, status;
    ssize_t n = ipc_receive(leaf->socket, &result, sizeof result, &fd, 1, IPC_WAIT_FOREVER);

    if (n == sizeof result) {
        *ret_fd = result < 0 ? result : fd < 0 ? -EMFILE : fd;
        return 0;
    }
    if (n < 0)
        return (int)n;
    status = leaf_finish(leaf);
    return status > 0 ? -status : -ECHILD;
}

int files_open_as(const struct file_opener *opener, const char *const *paths, size_t count,
                  int *ret_fds, struct error *error)
{
    CLEANUP(leaf_done) struct leaf leaf = LEAF_INIT;
    struct open_job job = {opener, paths, count};
    int r;

    if (!opener->user) {
        for (size_t i = 0; i < count; i++)
            ret_fds[i] = open_regular_in_root(opener, paths[i]);
        return 0;
    }
    r = leaf_start(send_opened_files, &job, LEAF_DIES_WITH_PARENT, &leaf, error);
    for (size_t i = 0; r == 0 && i < count; i++) {
        r = receive_opened_file(&leaf, &ret_fds[i]);
        if (r == 0)
            continue;
        while (i > 0)
            close_fd(&ret_fds[--i]);
        return error_set(error, "system", r, "Can't open files with the rights of user %u",
                         opener->user->users[1]);
    }
    return r;
}
