/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/preload/symbols.h"

#include <dlfcn.h>
#include <elf.h>
#include <fcntl.h>
#include <link.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

#include "host/gpu/preload/driver.h"
#include "host/gpu/preload/functions.h"
#include "host/gpu/preload/gate.h"
#include "host/gpu/preload/service.h"

enum { ATTEMPTS_MAXIMUM = 100 };

void *(*symbols_real_dlsym)(void *handle, const char *name);

static symbols_dlopen *real_dlopen;

static struct library {
    uintptr_t begin, end; /* addresses of the driver's library; 0: it is not loaded */
    const char *path;
    void *handle; /* set last */
} library;
static unsigned long long objects_seen; /* value of dlpi_adds when relocations were last replaced */
static pthread_mutex_t symbols_mutex = PTHREAD_MUTEX_INITIALIZER;

static void find_real_dlsym(void)
{
    void *found;

    if (__atomic_load_n(&symbols_real_dlsym, __ATOMIC_ACQUIRE))
        return;
    /* dlsym(3) is replaced by this library, so its address comes from dlvsym(3). */
    found = dlvsym(RTLD_NEXT, "dlsym", "GLIBC_2.2.5");
    /* By name alone, which also finds the function of a sanitizer. */
    __atomic_store_n((void **)&real_dlopen,
                     ((void *(*)(void *, const char *))(uintptr_t)found)(RTLD_NEXT, "dlopen"),
                     __ATOMIC_RELAXED);
    __atomic_store_n((void **)&symbols_real_dlsym, found, __ATOMIC_RELEASE);
}

static bool is_driver_path(const char *path)
{
    const char *name = path ? strrchr(path, '/') : NULL;

    name = name ? name + 1 : path;
    return name && strncmp(name, "libcuda.so", strlen("libcuda.so")) == 0;
}

static int find_driver_library(struct dl_phdr_info *info, size_t size, void *context)
{
    struct library *found = context;

    (void)size;
    if (!is_driver_path(info->dlpi_name))
        return 0;
    found->begin = UINTPTR_MAX;
    for (int i = 0; i < info->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &info->dlpi_phdr[i];
        uintptr_t start = info->dlpi_addr + segment->p_vaddr;

        if (segment->p_type != PT_LOAD)
            continue;
        if (start < found->begin)
            found->begin = start;
        if (start + segment->p_memsz > found->end)
            found->end = start + segment->p_memsz;
    }
    found->path = info->dlpi_name;
    return 1;
}

static void forget_parent_state(void)
{
    symbols_mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
    service_forget();
}

/* Whether the driver's library is loaded; it is never unloaded. */
static bool driver_is_loaded(void)
{
    static uint32_t watches_forks;
    struct library found = {.begin = 0};

    if (__atomic_load_n(&library.handle, __ATOMIC_ACQUIRE))
        return true;
    /* This works without a lock, because a thread that loads a library may get here while another
     * waits for it. All threads that do so at the same time find the same. */
    if (dl_iterate_phdr(find_driver_library, &found) == 0)
        return false;
    found.handle = real_dlopen(found.path, RTLD_LAZY | RTLD_NOLOAD);
    if (!found.handle)
        return false;
    library.begin = found.begin;
    library.end = found.end;
    /* The handle is set last, because other threads use the rest as soon as they see it. */
    driver_fill(found.handle, symbols_real_dlsym);
    __atomic_store_n(&library.handle, found.handle, __ATOMIC_RELEASE);
    if (__atomic_exchange_n(&watches_forks, 1, __ATOMIC_ACQ_REL) == 0)
        (void)pthread_atfork(NULL, NULL, forget_parent_state);
    return true;
}

static bool is_in_driver(const void *address)
{
    return (uintptr_t)address >= library.begin && (uintptr_t)address < library.end;
}

static bool is_driver_name(const char *name)
{
    return name[0] == 'c' && name[1] == 'u' && name[2] >= 'A' && name[2] <= 'Z';
}

/* --- programs that are linked with the driver --- */

/* Results of going through all loaded objects once. */
struct round {
    bool again;       /* functions have to be looked up, and then another round is needed */
    bool unfinished;  /* an object is still being loaded */
    bool may_look_up; /* a lookup waits for a thread that loads a library */
};

struct relocations {
    const ElfW(Rela) * begin;
    size_t count;
};

/* Functions that a program has not called yet: the dynamic linker has not resolved them. They can't
 * be looked up while it goes through the objects, because a thread that loads a library takes its
 * two locks in the other order. */
static struct uncalled {
    char name[64];
    void *function;
} uncalled[GATE_STUBS];
static size_t uncalled_count;

struct object_tables {
    const ElfW(Sym) * symbols;
    const char *strings;
    struct relocations relocations[2];
};

/* Reads the tables of an object. On this architecture the dynamic linker has already added the load
 * address to the entries that are used here. */
static void read_tables(const struct dl_phdr_info *info, struct object_tables *tables)
{
    const ElfW(Dyn) *entry = NULL;

    for (int i = 0; i < info->dlpi_phnum; i++) {
        if (info->dlpi_phdr[i].p_type == PT_DYNAMIC)
            entry = (const ElfW(Dyn) *)(info->dlpi_addr + info->dlpi_phdr[i].p_vaddr);
    }
    for (; entry && entry->d_tag != DT_NULL; entry++) {
        const void *pointer = (const void *)entry->d_un.d_ptr;
        size_t count = entry->d_un.d_val / sizeof(ElfW(Rela));

        if (entry->d_tag == DT_SYMTAB)
            tables->symbols = pointer;
        if (entry->d_tag == DT_STRTAB)
            tables->strings = pointer;
        if (entry->d_tag == DT_JMPREL)
            tables->relocations[0].begin = pointer;
        if (entry->d_tag == DT_PLTRELSZ)
            tables->relocations[0].count = count;
        if (entry->d_tag == DT_RELA)
            tables->relocations[1].begin = pointer;
        if (entry->d_tag == DT_RELASZ)
            tables->relocations[1].count = count;
    }
}

/* Whether the linker makes a slot read-only when it has loaded the object. */
static bool becomes_read_only(const struct dl_phdr_info *info, void *const *slot)
{
    uintptr_t page_size = (uintptr_t)sysconf(_SC_PAGESIZE);

    for (int i = 0; i < info->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &info->dlpi_phdr[i];
        uintptr_t start = info->dlpi_addr + segment->p_vaddr;

        if (segment->p_type == PT_GNU_RELRO && (uintptr_t)slot >= start &&
            (uintptr_t)slot < ((start + segment->p_memsz) & ~(page_size - 1)))
            return true;
    }
    return false;
}

/* Writes past the protection of a page. Some processes may not do that. */
static bool write_in_any_page(void *const *slot, const void *value)
{
    int memory = open("/proc/self/mem", O_WRONLY | O_CLOEXEC);
    bool written;

    if (memory < 0)
        return false;
    written = pwrite(memory, &value, sizeof value, (off_t)(uintptr_t)slot) == sizeof value;
    (void)close(memory);
    return written;
}

/* Writes an address to a table. */
static void write_slot(const struct dl_phdr_info *info, void **slot, void *value)
{
    uintptr_t page_size = (uintptr_t)sysconf(_SC_PAGESIZE);
    void *page = (void *)((uintptr_t)slot & ~(page_size - 1));
    bool read_only = becomes_read_only(info, slot);

    /* If another thread is still loading the object, the linker goes on writing to the page, and
     * makes it read-only at any moment. So its protection stays as it is, or else writable. */
    if (read_only && write_in_any_page(slot, value))
        return;
    if (!read_only || mprotect(page, page_size, PROT_READ | PROT_WRITE) == 0)
        __atomic_store_n(slot, value, __ATOMIC_RELEASE);
}

static bool is_in_object(const struct dl_phdr_info *info, const void *address)
{
    for (int i = 0; i < info->dlpi_phnum; i++) {
        const ElfW(Phdr) *segment = &info->dlpi_phdr[i];

        if (segment->p_type == PT_LOAD &&
            (uintptr_t)address - (info->dlpi_addr + segment->p_vaddr) < segment->p_memsz)
            return true;
    }
    return false;
}

/* Returns a function that was looked up before. NULL: it will be looked up before the next
 * round. */
static void *find_uncalled(const char *name, struct round *round)
{
    for (size_t i = 0; i < uncalled_count; i++) {
        if (strcmp(uncalled[i].name, name) == 0)
            return uncalled[i].function;
    }
    if (round->may_look_up && uncalled_count < GATE_STUBS &&
        strlen(name) < sizeof uncalled[0].name) {
        memcpy(uncalled[uncalled_count++].name, name, strlen(name) + 1);
        round->again = true;
    }
    return NULL;
}

static void replace_relocation(const struct dl_phdr_info *info, const struct object_tables *tables,
                               const ElfW(Rela) * relocation, struct round *round)
{
    unsigned long type = ELF64_R_TYPE(relocation->r_info);
    const ElfW(Sym) *symbol = &tables->symbols[ELF64_R_SYM(relocation->r_info)];
    const char *name = tables->strings + symbol->st_name;
    void **slot = (void **)(info->dlpi_addr + relocation->r_offset);
    void *function;

    if (type != R_X86_64_JUMP_SLOT && type != R_X86_64_GLOB_DAT && type != R_X86_64_64)
        return;
    if (symbol->st_shndx != SHN_UNDEF || !is_driver_name(name))
        return;
    function = __atomic_load_n(slot, __ATOMIC_ACQUIRE);
    if (type == R_X86_64_JUMP_SLOT && is_in_object(info, function))
        function = find_uncalled(name, round);
    /* A small value is an offset: another thread is loading the object, and the linker will still
     * write here. */
    else if (info->dlpi_addr > UINT32_MAX && (uintptr_t)function <= UINT32_MAX)
        round->unfinished = true;
    if (is_in_driver(function) && relocation->r_addend == 0)
        write_slot(info, slot, functions_replace(function));
}

static int replace_in_object(struct dl_phdr_info *info, size_t size, void *round)
{
    struct object_tables tables = {.symbols = NULL};

    (void)size;
    /* The tables of the kernel's own object are read-only, so the linker has not added the load
     * address to them. Their entries can't be used as pointers. */
    if (is_driver_path(info->dlpi_name) || strstr(info->dlpi_name, "linux-vdso"))
        return 0;
    read_tables(info, &tables);
    for (size_t part = 0; tables.symbols && tables.strings && part < 2; part++) {
        for (size_t i = 0; tables.relocations[part].begin && i < tables.relocations[part].count;
             i++)
            replace_relocation(info, &tables, &tables.relocations[part].begin[i], round);
    }
    return 0;
}

static int count_objects(struct dl_phdr_info *info, size_t size, void *count)
{
    (void)size;
    *(unsigned long long *)count = info->dlpi_adds;
    return 1;
}

/* Replaces the driver's functions in all objects. Returns false when some were not ready. */
static bool replace_in_all_objects(void)
{
    struct round round;

    do {
        size_t known = uncalled_count;

        round = (struct round){.may_look_up = true};
        (void)dl_iterate_phdr(replace_in_object, &round);
        for (size_t i = known; i < uncalled_count; i++)
            uncalled[i].function = symbols_real_dlsym(library.handle, uncalled[i].name);
    } while (round.again);
    return !round.unfinished;
}

/* Called often. Does nothing unless libraries were loaded since the last call. */
static void replace_in_new_objects(void)
{
    static unsigned attempts; /* for objects that were not ready; some never are */
    unsigned long long count = 0;
    bool loaded;

    (void)dl_iterate_phdr(count_objects, &count);
    if (count == __atomic_load_n(&objects_seen, __ATOMIC_ACQUIRE))
        return;
    loaded = driver_is_loaded();
    /* A thread that loads a library holds locks of the dynamic linker and may get here. So it must
     * not wait for another one. */
    if (pthread_mutex_trylock(&symbols_mutex) != 0)
        return;
    if (!loaded || replace_in_all_objects() || ++attempts == ATTEMPTS_MAXIMUM) {
        __atomic_store_n(&objects_seen, count, __ATOMIC_RELEASE);
        attempts = 0;
    }
    (void)pthread_mutex_unlock(&symbols_mutex);
}

void symbols_catch_up(void)
{
    static unsigned long long caught_up; /* like objects_seen, but lookups are still due */
    struct round round = {.may_look_up = false};
    unsigned long long count = 0;

    (void)dl_iterate_phdr(count_objects, &count);
    if (count == __atomic_load_n(&objects_seen, __ATOMIC_ACQUIRE) || count == caught_up ||
        pthread_mutex_trylock(&symbols_mutex) != 0)
        return;
    (void)dl_iterate_phdr(replace_in_object, &round);
    caught_up = round.unfinished ? 0 : count;
    (void)pthread_mutex_unlock(&symbols_mutex);
}

/* A plugin may register its functions from its constructor, so that no dlsym(3) follows. */
static void *open_and_replace(const char *path, int flags)
{
    void *handle = real_dlopen(path, flags);

    /* Before the driver is known, no memory is this library's. */
    if (handle && __atomic_load_n(&library.handle, __ATOMIC_ACQUIRE)) {
        replace_in_new_objects();
        (void)dlerror(); /* the program must not see errors of these lookups */
    }
    return handle;
}

symbols_dlopen *symbols_choose_dlopen(const char *path)
{
    find_real_dlsym();
    /* Other paths depend on the caller: its RUNPATH, or its $ORIGIN (ld.so(8)). */
    return path && strchr(path, '/') && !strchr(path, '$') ? open_and_replace : real_dlopen;
}

/* Looks for a function in an object, and in the libraries that it is linked with. */
static void *find_in_object(const struct link_map *object, const char *name)
{
    void *handle = real_dlopen(object->l_name, RTLD_LAZY | RTLD_NOLOAD);
    void *function = handle ? symbols_real_dlsym(handle, name) : NULL;

    if (handle)
        (void)dlclose(handle);
    return function;
}

/* Whether RTLD_NEXT would give the driver's function to a caller. */
static bool is_driver_next(const void *caller, const char *name)
{
    struct link_map *object;
    Dl_info info;

    if (!dladdr1(caller, &info, (void **)&object, RTLD_DL_LINKMAP) ||
        (!symbols_real_dlsym(RTLD_DEFAULT, name) && !find_in_object(object, name)))
        return false;
    /* Other libraries that replace functions are loaded before the C library. */
    while ((object = object->l_next) && !is_driver_path(object->l_name) &&
           !strstr(object->l_name, "/libc.so")) {
        void *function = find_in_object(object, name);

        if (function && !is_in_driver(function))
            return false;
    }
    return true;
}

void *symbols_answer(void *handle, const char *name, const void *caller)
{
    void *function;

    find_real_dlsym();
    replace_in_new_objects();
    if (!library.handle || !name || !is_driver_name(name))
        return NULL;
    /* RTLD_NEXT depends on the caller of dlsym(3), which would be this library here. */
    if (handle == RTLD_NEXT && !is_driver_next(caller, name))
        return NULL;
    function = symbols_real_dlsym(handle == RTLD_NEXT ? library.handle : handle, name);
    /* A library that was loaded with RTLD_LOCAL also finds functions of those that it is linked
     * with. That depends on the caller, too. */
    if (!function && handle == RTLD_DEFAULT)
        function = symbols_real_dlsym(library.handle, name);
    return function && is_in_driver(function) ? functions_replace(function) : NULL;
}

__attribute__((constructor)) static void replace_at_start(void)
{
    /* From version 2.24 on, NCCL shares host memory by handles of the driver, which can't be saved.
     * Without them it uses /dev/shm, which can. No other thread exists yet. */
    (void)setenv("NCCL_CUMEM_HOST_ENABLE", "0", 0);
    /* NCCL would share the buffers of a CUDA graph as the virtual memory that our allocations are.
     * The project warmctl reports that ranks hang with that on libcuda 615, which has not been
     * tried here. Without it, NCCL copies the data. */
    (void)setenv("NCCL_GRAPH_REGISTER", "0", 0);
    find_real_dlsym();
    replace_in_new_objects();
}
