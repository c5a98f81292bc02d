/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Recognizes random generators in the memory of a stopped process, by their contents alone. So it
 * makes no difference how a library is linked, whether it has symbols, how often it is loaded, and
 * which allocator it uses. Private to src/host/memory.
 */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "host/memory/select.h"
#include "host/memory/twister.h"

/* The memory of a process, of which the caller may have read a piece. */
struct memory_view {
    struct memory_process process;
    const void *data; /* may be NULL */
    uint64_t start;   /* the address of `data` in the process; a multiple of 16 */
    size_t length;
};

/* Reads from the piece if that has all the bytes, and else from the process. */
bool memory_view_read(const struct memory_view *view, uint64_t address, void *data, size_t size);

enum generator_kind {
    GENERATOR_NONE,
    GENERATOR_OPENSSL, /* `address` is that of the process id which it compares with its own */
    GENERATOR_OPENSSL_FORKED, /* that id is another one, so it will reseed anyway */
    GENERATOR_OPENSSL_UNKNOWN,
    GENERATOR_PYTHON,         /* `address` is that of its state */
    GENERATOR_PYTHON_SEEDING, /* a thread is setting its state */
};

struct generator {
    uint64_t address;
    /* Only of Python's: */
    uint32_t used; /* how many words of the state it has handed out */
    bool twisting; /* a thread is computing the next state; `state` is the one before */
    struct twister state;
};

/* Returns the first address from `from` on, in the piece of the view, where generator_read() finds
 * something, or else 0. Takes about as long as a checksum of the piece. */
uint64_t generator_find(const struct memory_view *view, uint64_t from);

/* Returns the kind of the generator at such an address, and fills `generator` if there is one. */
enum generator_kind generator_read(const struct memory_view *view, uint64_t address,
                                   struct generator *generator);
