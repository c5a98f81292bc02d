/* SPDX-License-Identifier: Apache-2.0 */
/* Ownership: a variable that owns a resource declares the function that releases it, and ownership
 * moves explicitly. */
#pragma once

#include <dirent.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

/* Runs `function(&variable)` when the variable leaves its scope. */
#define CLEANUP(function) __attribute__((cleanup(function)))

/* Defines `name`, usable in CLEANUP, for a pointer type whose destructor accepts NULL. */
#define DEFINE_CLEANUP(name, type, destructor) \
    static inline void name(type *owned)       \
    {                                          \
        if (*owned)                            \
            destructor(*owned);                \
    }

/* Moves ownership out of a pointer variable: evaluates to its value and sets the variable to
 * NULL. */
#define STEAL_PTR(pointer)                       \
    (__extension__({                             \
        __typeof__(pointer) stolen_ = (pointer); \
        (pointer) = NULL;                        \
        stolen_;                                 \
    }))

/* The same for a descriptor, which becomes -1. */
static inline int steal_fd(int *fd)
{
    int stolen = *fd;

    *fd = -1;
    return stolen;
}

static inline void free_ptr(void *owned)
{
    free(*(void **)owned);
}

/* Keeps errno, so that a function can clean up after a failure and report it then. */
static inline void close_fd(int *fd)
{
    int saved = errno;

    if (*fd >= 0)
        (void)close(*fd);
    *fd = -1;
    errno = saved;
}

static inline void close_file(FILE **file)
{
    if (*file)
        (void)fclose(*file);
}

static inline void close_directory(DIR **directory)
{
    if (*directory)
        (void)closedir(*directory);
}
