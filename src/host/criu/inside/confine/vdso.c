/* SPDX-License-Identifier: Apache-2.0 */
#include "host/criu/inside/confine/vdso.h"

#include <elf.h>
#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

enum {
    MAP_VDSO_64 = 0x2003, /* request of arch_prctl(2) that maps the vDSO */
    CODE_MAXIMUM = 1 << 16,
    JUMP_SIZE = 16,
};

/* Where the vDSO is in a process. */
struct vdso_mapping {
    unsigned long data, code, end; /* 0: there is no vDSO */
};

/* Finds the vDSO in /proc/<process>/maps, which has lines of the form "START-END rwxp OFFSET DEVICE
 * INODE NAME" (proc_pid_maps(5)). */
static int find_vdso(int proc, const char *process, struct vdso_mapping *ret)
{
    char path[32], line[8192];
    FILE *maps;
    int fd;

    *ret = (struct vdso_mapping){0};
    (void)snprintf(path, sizeof path, "%s/maps", process);
    fd = openat(proc, path, O_RDONLY | O_CLOEXEC);
    maps = fd < 0 ? NULL : fdopen(fd, "re");
    if (!maps)
        return -errno;
    while (fgets(line, sizeof line, maps)) {
        char *rest;
        unsigned long start = strtoul(line, &rest, 16);
        unsigned long end = *rest == '-' ? strtoul(rest + 1, &rest, 16) : 0;

        if (strstr(rest, " [vvar") && !ret->data)
            ret->data = start;
        if (strstr(rest, " [vdso]")) {
            ret->code = start;
            ret->end = end;
        }
    }
    (void)fclose(maps);
    return 0;
}

static int find_thread_vdso(const struct tracee *tracee, int proc, struct vdso_mapping *ret)
{
    char process[16];

    (void)snprintf(process, sizeof process, "%d", (int)tracee->thread);
    return find_vdso(proc, process, ret);
}

/* Whether `size` bytes at `offset` are in a file of `length` bytes. */
static bool is_within_file(size_t length, uint64_t offset, uint64_t size)
{
    return offset <= length && size <= length - offset;
}

struct symbols {
    const uint8_t *file;
    size_t length;
    uint64_t bias, table, texts; /* `table`, `texts`: offsets of symbols and names */
};

static void read_dynamic(struct symbols *symbols, const Elf64_Phdr *header)
{
    Elf64_Dyn entry;

    for (uint64_t at = header->p_offset; is_within_file(symbols->length, at, sizeof entry);
         at += sizeof entry) {
        memcpy(&entry, symbols->file + at, sizeof entry);
        if (entry.d_tag == DT_SYMTAB)
            symbols->table = entry.d_un.d_ptr - symbols->bias;
        if (entry.d_tag == DT_STRTAB)
            symbols->texts = entry.d_un.d_ptr - symbols->bias;
        if (entry.d_tag == DT_NULL)
            return;
    }
}

static bool read_symbols(const uint8_t *file, size_t length, struct symbols *ret)
{
    Elf64_Ehdr head;
    Elf64_Phdr header, dynamic = {0};

    *ret = (struct symbols){.file = file, .length = length};
    if (!is_within_file(length, 0, sizeof head))
        return false;
    memcpy(&head, file, sizeof head);
    for (size_t i = 0; i < head.e_phnum; i++) {
        uint64_t at = head.e_phoff + i * sizeof header;

        if (!is_within_file(length, at, sizeof header))
            return false;
        memcpy(&header, file + at, sizeof header);
        if (header.p_type == PT_LOAD)
            ret->bias = header.p_vaddr - header.p_offset;
        if (header.p_type == PT_DYNAMIC)
            dynamic = header;
    }
    read_dynamic(ret, &dynamic);
    return ret->table && ret->texts > ret->table && ret->texts < length;
}

/* Returns the offset of a function, or 0. */
static uint64_t find_function(const struct symbols *symbols, const char *name)
{
    Elf64_Sym symbol;
    size_t size = strlen(name) + 1;

    /* The names follow the symbol table, so they end it. */
    for (uint64_t at = symbols->table; at + sizeof symbol <= symbols->texts; at += sizeof symbol) {
        uint64_t text;

        memcpy(&symbol, symbols->file + at, sizeof symbol);
        text = symbols->texts + symbol.st_name;
        if (is_within_file(symbols->length, text, size) &&
            memcmp(symbols->file + text, name, size) == 0 &&
            is_within_file(symbols->length, symbol.st_value - symbols->bias, JUMP_SIZE))
            return symbol.st_value - symbols->bias;
    }
    return 0;
}

static int write_jump(const struct tracee *tracee, unsigned long from, unsigned long to)
{
    uint8_t code[JUMP_SIZE] = {0x48, 0xb8, 0,    0,   0, 0, 0, 0, 0, 0, /* mov $to, %rax */
                               0xff, 0xe0,                              /* jmp *%rax */
                               0xcc, 0xcc, 0xcc, 0xcc};

    memcpy(code + 2, &to, sizeof to);
    return tracee_write(tracee, from, code, sizeof code);
}

/* Lets the functions of the old code jump to those of this kernel. */
static int redirect_functions(const struct tracee *tracee, const uint8_t *old, size_t length,
                              unsigned long code, const struct vdso_mapping *now,
                              const struct vdso_mapping *own)
{
    static const char *const names[] = {"__vdso_clock_gettime", "__vdso_gettimeofday",
                                        "__vdso_clock_getres",  "__vdso_time",
                                        "__vdso_getcpu",        "__vdso_getrandom"};
    struct symbols theirs, ours;
    int r = 0;

    if (!read_symbols(old, length, &theirs) ||
        !read_symbols((const uint8_t *)own->code, own->end - own->code, &ours))
        return 0; /* no vDSO: the program has mapped something else there */
    for (size_t i = 0; r == 0 && i < sizeof names / sizeof names[0]; i++) {
        uint64_t from = find_function(&theirs, names[i]), to = find_function(&ours, names[i]);

        /* A function that this kernel lacks is left as it is: its data are gone, so it makes a
         * system call. */
        if (from && to)
            r = write_jump(tracee, code + from, now->code + to);
    }
    return r;
}

/* Unmaps the vDSO that CRIU's restorer has used. */
static int unmap_restorer_vdso(struct tracee *tracee, int proc)
{
    struct vdso_mapping vdso_mapping;
    int r = find_thread_vdso(tracee, proc, &vdso_mapping);

    if (r < 0 || !vdso_mapping.code)
        return r;
    if (!vdso_mapping.data || vdso_mapping.data > vdso_mapping.code)
        vdso_mapping.data = vdso_mapping.code;
    return (int)tracee_call(tracee, SYS_munmap, (long)vdso_mapping.data,
                            (long)(vdso_mapping.end - vdso_mapping.data), 0, 0);
}

static int map_over_old_vdso(struct tracee *tracee, uint64_t data, uint64_t end)
{
    /* The kernel takes the address only as a hint, and uses another one if something is mapped
     * there. So the copy of the old code is unmapped first. */
    long r = tracee_call(tracee, SYS_munmap, (long)data, (long)(end - data), 0, 0);

    if (r == 0)
        r = tracee_call(tracee, SYS_arch_prctl, MAP_VDSO_64, (long)data, 0, 0);
    return r < 0 ? (int)r : 0;
}

static int map_beside_old_vdso(struct tracee *tracee, int proc, uint64_t code, const uint8_t *old,
                               size_t length, const struct vdso_mapping *own)
{
    struct vdso_mapping now;
    /* With the address 0 the kernel chooses one. */
    long r = tracee_call(tracee, SYS_arch_prctl, MAP_VDSO_64, 0, 0, 0);

    if (r >= 0)
        r = find_thread_vdso(tracee, proc, &now);
    if (r < 0 || !now.code)
        return r < 0 ? (int)r : -ENOENT;
    return redirect_functions(tracee, old, length, code, &now, own);
}

int vdso_restore(struct tracee *tracee, int proc, uint64_t data, uint64_t code, uint64_t end)
{
    static uint8_t old[CODE_MAXIMUM];
    size_t length = end - code;
    struct vdso_mapping own;
    int r = find_vdso(proc, "self", &own);

    if (r < 0 || !own.code)
        return r;
    if (data > code || code >= end || length > sizeof old)
        return -EBADMSG;
    /* The order matters. The syscall instruction that the thread uses may be in the code that is
     * replaced, so it moves away first. The restorer's vDSO has to go before the new one is mapped,
     * because the kernel maps only one into a process. */
    r = tracee_leave_code(tracee);
    if (r == 0)
        r = unmap_restorer_vdso(tracee, proc);
    if (r == 0)
        r = tracee_read(tracee, code, old, length);
    if (r == 0 && length == own.end - own.code && code - data == own.code - own.data &&
        memcmp(old, (const void *)own.code, length) == 0)
        r = map_over_old_vdso(tracee, data, end);
    else if (r == 0)
        r = map_beside_old_vdso(tracee, proc, code, old, length, &own);
    return r;
}
