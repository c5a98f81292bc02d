/* SPDX-License-Identifier: Apache-2.0 */
/*
 * Kernels. A module is PTX text, of which only the names of the entries count: what they do is
 * written here, as tests/cuda/kernels.h describes it. machine-code.c has those of real programs.
 */
#include <dlfcn.h>
#include <pthread.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "machine-code.h"
#include "process.h"

struct module {
    struct module *next;
    char *text;
};

/* Arguments of 64 bits each, and how many words to work on. */
struct kernel {
    const char *name;
    int arguments; /* the last one is a number of words */
    int (*run)(struct fake_operation *operation, int device);
    bool waits; /* for others, so it must not keep them from changing memory */
};

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct module *modules;

static uint64_t *numbers_at(uint64_t address)
{
    return (uint64_t *)(uintptr_t)address;
}

/* Unlike copies, kernels need access for the very device they run on. */
static bool numbers_usable(uint64_t address, size_t count, int access, int device)
{
    return count == 0 ||
           fake_range_usable(address, count * sizeof(uint64_t), access, device, FAKE_KERNEL);
}

static int fill_run(struct fake_operation *operation, int device)
{
    uint64_t *to = numbers_at(operation->to), seed = operation->from;

    if (!numbers_usable(operation->to, operation->count, CU_ACCESS_READ_WRITE, device))
        return CU_ILLEGAL_ADDRESS;
    for (uint64_t i = 0; i < operation->count; i++) {
        uint64_t product = (seed + i) * UINT64_C(0x9e3779b97f4a7c15);

        to[i] = product ^ product >> 32;
    }
    return STASIS_CU_SUCCESS;
}

static int add_one_run(struct fake_operation *operation, int device)
{
    uint64_t *to = numbers_at(operation->to);

    if (!numbers_usable(operation->to, operation->count, CU_ACCESS_READ_WRITE, device))
        return CU_ILLEGAL_ADDRESS;
    for (uint64_t i = 0; i < operation->count; i++)
        to[i]++;
    return STASIS_CU_SUCCESS;
}

static int sum_run(struct fake_operation *operation, int device)
{
    const uint64_t *from = numbers_at(operation->to);
    uint64_t sum = 0;

    if (!numbers_usable(operation->to, operation->count, CU_ACCESS_READ, device) ||
        !numbers_usable(operation->from, 1, CU_ACCESS_READ_WRITE, device))
        return CU_ILLEGAL_ADDRESS;
    for (uint64_t i = 0; i < operation->count; i++)
        sum += from[i] * (2 * i + 1);
    (void)__atomic_add_fetch(numbers_at(operation->from), sum, __ATOMIC_SEQ_CST);
    return STASIS_CU_SUCCESS;
}

/* The product's own (src/host/gpu/memory/zeros.c): which pieces of 2 MiB have data. */
static int find_data_run(struct fake_operation *operation, int device)
{
    enum { PIECE_NUMBERS = (2 << 20) / sizeof(uint64_t) };
    const uint64_t *memory = numbers_at(operation->to);
    uint32_t *marks = (uint32_t *)(uintptr_t)operation->from;

    if (!numbers_usable(operation->to, operation->blocks * PIECE_NUMBERS, CU_ACCESS_READ, device))
        return CU_ILLEGAL_ADDRESS;
    for (size_t i = 0; i < operation->blocks * PIECE_NUMBERS; i++)
        marks[i / PIECE_NUMBERS] |= memory[i] != 0;
    return STASIS_CU_SUCCESS;
}

static int post_run(struct fake_operation *operation, int device)
{
    uint64_t *to = numbers_at(operation->to);

    if (!numbers_usable(operation->to, operation->count, CU_ACCESS_READ_WRITE, device))
        return CU_ILLEGAL_ADDRESS;
    for (uint64_t i = 0; i < operation->count; i++)
        __atomic_store_n(&to[i], operation->from, __ATOMIC_SEQ_CST);
    return STASIS_CU_SUCCESS;
}

static int await_run(struct fake_operation *operation, int device)
{
    for (uint64_t i = 0; i < operation->count;) {
        bool usable;

        fake_memory_lock(false);
        usable = numbers_usable(operation->to, operation->count, CU_ACCESS_READ, device);
        if (usable &&
            __atomic_load_n(&numbers_at(operation->to)[i], __ATOMIC_SEQ_CST) >= operation->from)
            i++;
        else if (usable)
            usable = !fake_context_lost();
        fake_memory_unlock();
        if (!usable)
            return CU_ILLEGAL_ADDRESS;
        (void)usleep(20);
    }
    return STASIS_CU_SUCCESS;
}

static int total_run(struct fake_operation *operation, int device)
{
    uint64_t *to = numbers_at(operation->to);
    const uint64_t *from = numbers_at(operation->from);

    if (!numbers_usable(operation->to, operation->count, CU_ACCESS_READ_WRITE, device) ||
        !numbers_usable(operation->from, operation->count, CU_ACCESS_READ, device))
        return CU_ILLEGAL_ADDRESS;
    for (uint64_t i = 0; i < operation->count; i++)
        to[i] += from[i];
    return STASIS_CU_SUCCESS;
}

static const struct kernel kernels[] = {
    {"fill", 3, fill_run, false},
    {"add_one", 2, add_one_run, false},
    {"sum", 3, sum_run, false},
    {"post", 3, post_run, false},
    {"await", 3, await_run, true},
    {"total", 3, total_run, false},
    {"stasis_find_data", 3, find_data_run, false},
};

static int kernel_run(struct fake_operation *operation, int device)
{
    const struct kernel *kernel = operation->object;
    int result;

    if (kernel->waits)
        return kernel->run(operation, device);
    fake_memory_lock(false);
    result = kernel->run(operation, device);
    fake_memory_unlock();
    return result;
}

/* --- the interface --- */

/* The real driver opens its compiler by name, when it first gets PTX. */
static bool has_compiler(void)
{
    struct fake_config config;

    fake_config_read(&config);
    return !config.compiler[0] || dlopen(config.compiler, RTLD_LAZY);
}

int cuModuleLoadData(void **ret_module, const void *image)
{
    int device, result = fake_context_begin(&device);
    struct module *module;

    if (result == STASIS_CU_SUCCESS && (!ret_module || !image))
        result = STASIS_CU_ERROR_INVALID_VALUE;
    if (result == STASIS_CU_SUCCESS && fake_is_machine_code(image)) {
        *ret_module = &fake_machine_code_module;
        return fake_call_end(result);
    }
    if (result == STASIS_CU_SUCCESS && !strstr(image, ".version"))
        result = CU_INVALID_IMAGE;
    if (result == STASIS_CU_SUCCESS && !has_compiler())
        result = CU_COMPILER_NOT_FOUND;
    if (result != STASIS_CU_SUCCESS)
        return fake_call_end(result);
    module = malloc(sizeof *module);
    if (module)
        *module = (struct module){.text = strdup(image)};
    if (!module || !module->text) {
        free(module);
        return fake_call_end(STASIS_CU_ERROR_OUT_OF_MEMORY);
    }
    (void)pthread_mutex_lock(&mutex);
    module->next = modules;
    modules = module;
    (void)pthread_mutex_unlock(&mutex);
    *ret_module = module;
    return fake_call_end(STASIS_CU_SUCCESS);
}

int cuModuleLoadDataEx(void **module, const void *image, unsigned option_count, int *options,
                       void **values)
{
    (void)option_count;
    (void)options;
    (void)values;
    return cuModuleLoadData(module, image);
}

/* With the mutex: where `module` hangs, NULL if there is none. */
static struct module **module_link(const void *module)
{
    struct module **link = &modules;

    while (*link && *link != module)
        link = &(*link)->next;
    return *link ? link : NULL;
}

int cuModuleUnload(void *module)
{
    int device, result = fake_context_begin(&device);
    struct module **link, *found = NULL;

    if (module == &fake_machine_code_module)
        return fake_call_end(result);
    if (result == STASIS_CU_SUCCESS)
        fake_streams_wait(device);
    (void)pthread_mutex_lock(&mutex);
    link = module_link(module);
    if (result == STASIS_CU_SUCCESS && !link)
        result = STASIS_CU_ERROR_INVALID_HANDLE;
    if (result == STASIS_CU_SUCCESS) {
        found = *link;
        *link = found->next;
    }
    (void)pthread_mutex_unlock(&mutex);
    if (found)
        free(found->text);
    free(found);
    return fake_call_end(result);
}

static bool has_entry(const char *text, const char *name)
{
    size_t length = strlen(name);

    for (text = strstr(text, ".entry"); text; text = strstr(text, ".entry")) {
        text += strlen(".entry");
        text += strspn(text, " \t\n");
        if (strncmp(text, name, length) == 0 && strchr(" \t\n(", text[length]))
            return true;
    }
    return false;
}

int cuModuleGetFunction(void **function, void *module, const char *name)
{
    int device, result = fake_context_begin(&device);
    struct module **link;

    if (result == STASIS_CU_SUCCESS && (!function || !name))
        result = STASIS_CU_ERROR_INVALID_VALUE;
    if (result != STASIS_CU_SUCCESS)
        return fake_call_end(result);
    if (module == &fake_machine_code_module) {
        *function = &fake_machine_code_kernel;
        return fake_call_end(result);
    }
    (void)pthread_mutex_lock(&mutex);
    link = module_link(module);
    result = link ? STASIS_CU_ERROR_NOT_FOUND : STASIS_CU_ERROR_INVALID_HANDLE;
    for (size_t i = 0; link && i < sizeof kernels / sizeof kernels[0]; i++) {
        if (strcmp(kernels[i].name, name) == 0 && has_entry((*link)->text, name)) {
            *function = (void *)(uintptr_t)&kernels[i];
            result = STASIS_CU_SUCCESS;
        }
    }
    (void)pthread_mutex_unlock(&mutex);
    return fake_call_end(result);
}

static const struct kernel *kernel_of(const void *function)
{
    for (size_t i = 0; i < sizeof kernels / sizeof kernels[0]; i++) {
        if (function == &kernels[i])
            return &kernels[i];
    }
    return NULL;
}

/* One dimension is enough here. */
int cuLaunchKernel(void *function, unsigned grid_x, unsigned grid_y, unsigned grid_z,
                   unsigned block_x, unsigned block_y, unsigned block_z, unsigned shared_memory,
                   void *stream, void **parameters, void **extra)
{
    struct fake_operation operation = {.run = kernel_run, .object = function};
    int device, result = fake_context_begin(&device);
    const struct kernel *kernel = kernel_of(function);
    uint64_t arguments[3] = {0}, threads = (uint64_t)grid_x * block_x, count;

    (void)shared_memory;
    if (function == &fake_machine_code_kernel)
        return fake_call_end(result);
    if (result == STASIS_CU_SUCCESS && !kernel)
        result = STASIS_CU_ERROR_INVALID_HANDLE;
    if (result == STASIS_CU_SUCCESS && strcmp(kernel->name, "stasis_find_data") == 0)
        result = fake_rules_obey("search", getpid(), NULL);
    if (result == STASIS_CU_SUCCESS &&
        (threads == 0 || block_x > 1024 || grid_y != 1 || grid_z != 1 || block_y != 1 ||
         block_z != 1 || !parameters || extra))
        result = STASIS_CU_ERROR_INVALID_VALUE;
    if (result != STASIS_CU_SUCCESS)
        return fake_call_end(result);
    for (int i = 0; i < kernel->arguments; i++)
        memcpy(&arguments[i], parameters[i], sizeof arguments[i]);
    count = arguments[kernel->arguments - 1];
    operation.to = arguments[0];
    operation.from = arguments[1];
    operation.count = count < threads ? count : threads;
    operation.blocks = grid_x;
    return fake_call_end(fake_stream_submit(stream, &operation));
}

/* The program's function is called on the way, as with the real one: it may never come back. */
int cuOccupancyMaxPotentialBlockSize(int *minimum_grid, int *block, void *function,
                                     size_t (*memory_of_block)(int block), size_t shared_memory,
                                     int limit)
{
    int device, result = fake_call_end(fake_context_begin(&device));

    (void)function;
    (void)shared_memory;
    if (result != STASIS_CU_SUCCESS)
        return result;
    if (memory_of_block)
        (void)memory_of_block(limit ? limit : 1024);
    *minimum_grid = 1;
    *block = limit ? limit : 1024;
    return STASIS_CU_SUCCESS;
}

void fake_kernel_forked(void)
{
    mutex = (pthread_mutex_t)PTHREAD_MUTEX_INITIALIZER;
}
