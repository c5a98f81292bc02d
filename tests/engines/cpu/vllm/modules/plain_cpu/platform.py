# SPDX-License-Identifier: Apache-2.0
"""vLLM's platform for processors, without compiled code, and with sleep mode."""
from unittest import mock

import torch
from vllm.platforms.cpu import CpuPlatform


class PlainCpuPlatform(CpuPlatform):
    simple_compile_backend = "eager"  # needs no C++ compiler

    @property
    def supported_dtypes(self):
        return [torch.bfloat16, torch.float32]

    def is_sleep_mode_available(self):
        return True

    @classmethod
    def uses_standalone_cpu_model_runner(cls):
        return True  # vLLM's runner for CPUs without Triton

    @classmethod
    def import_kernels(cls):
        import plain_cpu.kernels  # noqa: F401

    @classmethod
    def check_and_update_config(cls, config):
        from vllm.config import CompilationMode

        parallel = config.parallel_config
        executor = parallel.distributed_executor_backend
        config.compilation_config.mode = CompilationMode.NONE
        config.compilation_config.custom_ops = ["none"]
        config.kernel_config.enable_jit_warmup = False
        if config.cache_config.kv_cache_memory_bytes is None:
            config.cache_config.kv_cache_memory_bytes = 256 << 20  # not most of the machine
        if parallel.worker_cls == "auto":
            parallel.worker_cls = "plain_cpu.worker.PlainCpuWorker"
        with mock.patch("vllm.triton_utils.HAS_TRITON", True):
            super().check_and_update_config(config)
        parallel.distributed_executor_backend = executor  # the same processes as with a GPU
