/* SPDX-License-Identifier: Apache-2.0 */
#include "host/state/compile-caches.h"

#include "base/basic/cleanup.h"
#include "base/basic/pattern.h"
#include "base/basic/text.h"

/* Not all of ~/.cache: installers and build tools keep programs there, whose updates count. Nor
 * torch_extensions, where a library keeps its path when its source changes. */
static const char *const usual_folders[] = {
    /* CUDA's driver. Beside this cache, ~/.nv has settings. */
    "*/.nv/", "*/ComputeCache/*",
    /* CuTe DSL, and the kernels that are written in it. These are in $TMPDIR/USER. */
    "*/cutlass_python_cache/*", "*/flash_attention_cute_dsl_cache/*", "*/quack_cache/*",
    /* cuDNN's front end, which uses $TMPDIR if it can't write to ~/.cache */
    "*cache/cudnn_frontend/*", "*/cudnn_frontend_compiled_plans*/*", "*/cudnn_gemm_kernel_cache*/*",
    /* DeepGEMM, and its variant from TensorRT-LLM in FlashInfer */
    "*/.deep_gemm/*", "*/deep_gemm/cache/*", "*/deep_gemm/tmp/*", "*/.tensorrt_llm/",
    "*/.tensorrt_llm/cache/*",
    /* FlashInfer, with the results of its autotuner */
    "*cache/flashinfer/*", "*/flashinfer/*/cached_ops/*", "*/flashinfer_autotune_cache/*",
    "*cache/b12x/*",
    /* Humming */
    "*/.humming/*",
    /* PyTorch's Inductor, and the kernels that it compiles with NVRTC */
    "*/torchinductor_*/*", "*/inductor_cache/*", "*cache/torch/kernels/*",
    /* SGLang */
    "*cache/sglang/*",
    /* TileLang and TVM */
    "*/.tilelang/*", "*cache/tvm-ffi/*",
    /* Triton */
    "*/.triton/*", "*/triton_cache/*",
    /* vLLM, wherever VLLM_CACHE_ROOT is, and the attention kernels that come with it */
    "*/torch_compile_cache/*", "*/modelinfos/vllm-*", "*cache/minfer/*", NULL};

const char *const compile_cache_variables[] = {"B12X_COMPILE_CACHE_DIR",
                                               "CUDA_CACHE_PATH",
                                               "CUTE_DSL_CACHE_DIR",
                                               "DG_JIT_CACHE_DIR",
                                               "FLASH_ATTENTION_CUTE_DSL_CACHE_DIR",
                                               "FLASHINFER_CUBIN_DIR",
                                               "HUMMING_CACHE_DIR",
                                               "HUMMING_TMP_DIR",
                                               "MINFER_FMHA_CACHE_DIR",
                                               "QUACK_CACHE_DIR",
                                               "SGLANG_CACHE_DIR",
                                               "SGLANG_CUTE_AOT_CACHE_DIR",
                                               "SGLANG_DG_CACHE_DIR",
                                               "SGLANG_JIT_CACHE_DIR",
                                               "TILELANG_CACHE_DIR",
                                               "TORCHINDUCTOR_CACHE_DIR",
                                               "TRITON_CACHE_DIR",
                                               "TRTLLM_DG_CACHE_DIR",
                                               "TVM_FFI_CACHE_DIR",
                                               NULL};

bool compile_cache_contains(const char *path)
{
    CLEANUP(free_ptr) char *folder = text_format("%s/", path);

    return pattern_matches_any(folder, usual_folders);
}
