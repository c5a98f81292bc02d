# SPDX-License-Identifier: Apache-2.0
"""A platform plugin with which the official wheel of vLLM serves a small model on any x86-64 processor.

The wheel has all of vLLM's Python code for processors, but only the kernels for CUDA. The plugin has the
kernels of a dense decoder in PyTorch, and lets the worker free its key-value cache, which vLLM does only on
GPUs. No file of vLLM is changed: its server, its processes and its routes are the real ones.
"""


def register():
    return "plain_cpu.platform.PlainCpuPlatform"
