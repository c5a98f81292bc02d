# SPDX-License-Identifier: Apache-2.0
"""Instead of the package for CUDA that `--enable-memory-saver` needs. It frees nothing."""
import contextlib
import types


def nothing(*_, **__):
    return contextlib.nullcontext()


configure_subprocess = nothing
torch_memory_saver = types.SimpleNamespace(enabled=True, region=nothing, disable=nothing, pause=nothing, resume=nothing)
