/* SPDX-License-Identifier: Apache-2.0 */
#include "base/basic/fault.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/basic/text.h"

#if STASIS_FAULT_INJECTION
int fault_point(const char *name, struct error *error)
{
    const char *selected = getenv("STASIS_FAULT");
    size_t length = strlen(name);

    if (!selected || strncmp(selected, name, length) != 0)
        return 0;
    if (text_equal(selected + length, ":kill"))
        (void)kill(getpid(), SIGKILL);
    if (text_equal(selected + length, ":stop"))
        (void)raise(SIGSTOP);
    while (text_equal(selected + length, ":hang"))
        (void)pause();
    /* Another fault point whose name begins with this one's. */
    if (selected[length])
        return 0;
    return error_set(error, "injected", EIO, "fault point %s", name);
}
#else
int fault_point(const char *name, struct error *error)
{
    (void)name;
    (void)error;
    return 0;
}
#endif
