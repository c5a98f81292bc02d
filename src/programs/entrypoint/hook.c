/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Hands the command of a container's image to restore-entrypoint.
 *
 * A pod can put a program before its own `command`, but not before that of its image: it can only
 * replace that, and then nothing in the container knows what it was. So the runtime starts the
 * image's command as always, with this library in LD_AUDIT (rtld-audit(7)). The dynamic loader of
 * glibc calls it before it loads anything else, and the process becomes restore-entrypoint with the
 * same arguments. No instruction of the program has run. Unlike LD_PRELOAD, images hardly ever set
 * that variable themselves.
 *
 * If any of this fails, or the program has no such loader, the command simply starts.
 *
 * This uses no C library: in some images, only the program itself knows where that is.
 */
#include <link.h>
#include <stddef.h>
#include <sys/syscall.h>

#include "base/protocol/vocabulary.h"

enum { ARGUMENTS_MAXIMUM = 8192 };

static long call_kernel(long number, const void *first, const void *second, const void *third)
{
    __asm__ volatile("syscall"
                     : "+a"(number)
                     : "D"(first), "S"(second), "d"(third)
                     : "rcx", "r11", "memory");
    return number;
}

/* glibc passes the arguments of main() to constructors. For a script, they begin with its
 * interpreter, which is as good a command. */
__attribute__((constructor)) static void become_entrypoint(int count, char **arguments,
                                                           char **environment)
{
    static const char *all[ARGUMENTS_MAXIMUM + 3];

    /* Probes and `kubectl exec` have the variable, too. */
    if (call_kernel(SYS_getpid, NULL, NULL, NULL) != 1 || count > ARGUMENTS_MAXIMUM)
        return;
    all[0] = ENTRYPOINT_INJECTED;
    all[1] = "--";
    for (int i = 0; i <= count; i++)
        all[i + 2] = arguments[i];
    (void)call_kernel(SYS_execve, all[0], all, environment);
}

/* With 0, the loader silently unloads this library. */
unsigned la_version(unsigned version)
{
    (void)version;
    return 0;
}
