/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Included by the compiler's command line before everything else. The library is built here and
 * preloaded in images whose C library may be older. A loader that misses a version of a symbol
 * starts no program at all. Some functions have only moved from one part of glibc to another. They
 * are linked with the version that every glibc has. tests/cuda/library-versions.py checks the
 * result.
 */
#ifndef __ASSEMBLER__
#define FIRST_VERSION(a_function) __asm__(".symver " #a_function "," #a_function "@GLIBC_2.2.5")

FIRST_VERSION(dlclose);
FIRST_VERSION(dlerror);
FIRST_VERSION(dlvsym);
FIRST_VERSION(pthread_attr_setstacksize);
FIRST_VERSION(pthread_create);
FIRST_VERSION(pthread_key_create);
FIRST_VERSION(pthread_mutex_trylock);
FIRST_VERSION(pthread_once);
FIRST_VERSION(pthread_setspecific);
FIRST_VERSION(pthread_sigmask);
__asm__(".symver dladdr1,dladdr1@GLIBC_2.3.3");

#undef FIRST_VERSION
#endif
