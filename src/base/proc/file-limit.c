/* SPDX-License-Identifier: Apache-2.0 */
#include "base/proc/file-limit.h"

#include <fcntl.h>
#include <sys/resource.h>

#include "base/basic/cleanup.h"
#include "base/basic/file.h"
#include "base/proc/parse.h"

uint64_t file_limit_raise(void)
{
    struct rlimit limit;
    rlim_t before;

    if (getrlimit(RLIMIT_NOFILE, &limit) < 0)
        return UINT64_MAX;
    before = limit.rlim_cur;
    limit.rlim_cur = limit.rlim_max;
    return setrlimit(RLIMIT_NOFILE, &limit) < 0 ? before : limit.rlim_cur;
}

uint64_t file_limit_maximum(void)
{
    CLEANUP(free_ptr) char *text = NULL;

    return file_read(AT_FDCWD, "/proc/sys/fs/nr_open", 64, &text, NULL) == 0
               ? parse_leading_number(text)
               : UINT64_MAX;
}
