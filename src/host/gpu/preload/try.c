/* SPDX-License-Identifier: Apache-2.0 */
/*
 * The entry point when the library is started as a program ("ld-linux-x86-64.so.2
 * libstasis-gpumem.so"). It exits with status 0, which shows that the loader and the C library of
 * an image accept it. That is tested before the library is preloaded into programs of the image,
 * because a loader that does not accept it ends every program.
 */
#include <unistd.h>

__attribute__((noreturn, force_align_arg_pointer)) void gpumem_try(void);

void gpumem_try(void)
{
    _exit(0);
}
