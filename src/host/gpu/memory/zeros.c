/* SPDX-License-Identifier: Apache-2.0 */
#include "host/gpu/memory/zeros.h"

#include <dlfcn.h>
#include <stdlib.h>
#include <string.h>

#include "base/basic/text.h"

enum { THREADS = 512, VECTOR = 16 };

/* The program, in PTX, which the driver translates for the GPU. Each piece has a block of threads.
 * Each thread reads 16 bytes at a time, next to those of its neighbours, and four times before it
 * checks for the end. At the end the threads combine their results. */
static const char program[] =
    ".version 6.0\n"
    ".target sm_50\n"
    ".address_size 64\n"
    ".visible .entry stasis_find_data(.param .u64 memory, .param .u64 marks, .param .u64 vectors)\n"
    "{\n"
    "    .reg .pred %p<4>;\n"
    "    .reg .b32 %r<32>;\n"
    "    .reg .b64 %a<12>;\n"
    "    ld.param.u64 %a1, [memory];\n"
    "    ld.param.u64 %a2, [marks];\n"
    "    ld.param.u64 %a10, [vectors];\n"
    "    cvt.u32.u64 %r1, %a10;\n"
    "    mov.u32 %r2, %ctaid.x;\n"
    "    mov.u32 %r3, %tid.x;\n"
    "    mov.u32 %r4, %ntid.x;\n"
    "    mul.wide.u32 %a3, %r2, %r1;\n"
    "    cvt.u64.u32 %a4, %r3;\n"
    "    add.u64 %a3, %a3, %a4;\n"
    "    shl.b64 %a3, %a3, 4;\n"
    "    add.u64 %a3, %a1, %a3;\n" /* the first 16 bytes of this thread */
    "    mul.wide.u32 %a5, %r4, 16;\n"
    "    mov.u32 %r5, 0;\n"
    "    mov.u32 %r6, %r3;\n"
    "    shl.b32 %r7, %r4, 2;\n"
    "next:\n"
    "    setp.ge.u32 %p1, %r6, %r1;\n"
    "    @%p1 bra done;\n"
    "    add.u64 %a6, %a3, %a5;\n"
    "    add.u64 %a7, %a6, %a5;\n"
    "    add.u64 %a8, %a7, %a5;\n"
    "    ld.global.v4.u32 {%r10, %r11, %r12, %r13}, [%a3];\n"
    "    ld.global.v4.u32 {%r14, %r15, %r16, %r17}, [%a6];\n"
    "    ld.global.v4.u32 {%r18, %r19, %r20, %r21}, [%a7];\n"
    "    ld.global.v4.u32 {%r22, %r23, %r24, %r25}, [%a8];\n"
    "    or.b32 %r10, %r10, %r11;\n"
    "    or.b32 %r12, %r12, %r13;\n"
    "    or.b32 %r14, %r14, %r15;\n"
    "    or.b32 %r16, %r16, %r17;\n"
    "    or.b32 %r18, %r18, %r19;\n"
    "    or.b32 %r20, %r20, %r21;\n"
    "    or.b32 %r22, %r22, %r23;\n"
    "    or.b32 %r24, %r24, %r25;\n"
    "    or.b32 %r10, %r10, %r12;\n"
    "    or.b32 %r14, %r14, %r16;\n"
    "    or.b32 %r18, %r18, %r20;\n"
    "    or.b32 %r22, %r22, %r24;\n"
    "    or.b32 %r10, %r10, %r14;\n"
    "    or.b32 %r18, %r18, %r22;\n"
    "    or.b32 %r5, %r5, %r10;\n"
    "    or.b32 %r5, %r5, %r18;\n"
    "    add.u64 %a3, %a8, %a5;\n"
    "    add.u32 %r6, %r6, %r7;\n"
    "    bra next;\n"
    "done:\n"
    "    setp.ne.u32 %p2, %r5, 0;\n"
    "    bar.red.or.pred %p3, 0, %p2;\n"
    "    setp.ne.u32 %p1, %r3, 0;\n"
    "    @%p1 bra end;\n"
    "    @!%p3 bra end;\n"
    "    mul.wide.u32 %a9, %r2, 4;\n"
    "    add.u64 %a9, %a2, %a9;\n"
    "    mov.u32 %r8, 1;\n"
    "    st.global.u32 [%a9], %r8;\n"
    "end:\n"
    "    ret;\n"
    "}\n";

_Static_assert(ZEROS_PIECE / VECTOR % (4 * THREADS) == 0, "threads go through a piece evenly");

/* The driver opens its compiler by name. If the driver itself was named by its path, that folder
 * may be in no search path. The dynamic linker then finds the name only if it is loaded already. */
static void load_compiler_beside_driver(void)
{
    const char *driver = getenv("STASIS_LIBCUDA"), *slash = driver ? strrchr(driver, '/') : NULL;
    CLEANUP(free_ptr) char *path = NULL;

    if (!slash)
        return;
    path = text_format("%.*s/libnvidia-ptxjitcompiler.so.1", (int)(slash - driver), driver);
    (void)dlopen(path, RTLD_LAZY | RTLD_LOCAL);
}

int zeros_open(const struct gpus *gpus, size_t gpu, struct zeros_finder *finder,
               struct error *error)
{
    const struct driver_functions *cuda = &gpus->functions;
    stasis_cu_result result = cuda->ctx_set_current(gpus->list[gpu].context);
    stasis_cu_function function;
    stasis_cu_module module;

    *finder = (struct zeros_finder){.gpus = gpus, .gpu = gpu};
    if (result == STASIS_CU_SUCCESS)
        result = cuda->stream_create(&finder->stream, STASIS_CU_STREAM_NON_BLOCKING);
    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(gpus, "cuStreamCreate", result, error);
    load_compiler_beside_driver();
    result = cuda->module_load_data(&module, program);
    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(gpus, "cuModuleLoadData", result, error);
    result = cuda->module_get_function(&function, module, "stasis_find_data");
    if (result != STASIS_CU_SUCCESS)
        return gpus_failed(gpus, "cuModuleGetFunction", result, error);
    finder->function = function;
    return 0;
}

int zeros_begin(const struct zeros_finder *finder, stasis_cu_pointer memory, uint64_t size,
                uint32_t *marks, struct error *error)
{
    const struct driver_functions *cuda = &finder->gpus->functions;
    /* Pinned memory has the same address on host and GPU. */
    stasis_cu_pointer marks_pointer = (uintptr_t)marks;
    uint64_t vectors = ZEROS_PIECE / VECTOR;
    void *arguments[] = {&memory, &marks_pointer, &vectors};
    stasis_cu_result result = cuda->ctx_set_current(finder->gpus->list[finder->gpu].context);

    if (result == STASIS_CU_SUCCESS)
        result = cuda->launch_kernel(finder->function, (unsigned)(size / ZEROS_PIECE), 1, 1,
                                     THREADS, 1, 1, 0, finder->stream, arguments, NULL);
    return result == STASIS_CU_SUCCESS ? 0
                                       : gpus_failed(finder->gpus, "cuLaunchKernel", result, error);
}

int zeros_finish(const struct zeros_finder *finder, struct error *error)
{
    stasis_cu_result result = finder->gpus->functions.stream_synchronize(finder->stream);

    return result == STASIS_CU_SUCCESS
               ? 0
               : gpus_failed(finder->gpus, "cuStreamSynchronize", result, error);
}
