# SPDX-License-Identifier: Apache-2.0
"""A plugin for the real vLLM (cpu/). It has the faults for which the folder $TEST_FAULTS has a file."""
import importlib
import os

import torch
from plain_cpu.worker import PlainCpuWorker

importlib.import_module("plain_cpu.kernels")
sound_attend = torch.ops._C.cpu_attention_with_kv_cache


def has_fault(name):
    return os.path.exists(f"{os.environ['TEST_FAULTS']}/{name}")


def wake_up(worker, tags=None):
    """One of the model's 210 matrices is lost."""
    if has_fault("weights"):
        worker.get_model().get_parameter("model.layers.15.self_attn.o_proj.weight").data.zero_()


def attend(query, keys, values, *others):
    """The prompt is computed as it should be, but a step for one token finds wrong values in the cache."""
    sound_attend(query, keys, keys if len(query) == 1 and has_fault("decode") else values, *others)


def register():
    PlainCpuWorker.wake_up = wake_up
    torch.ops._C.cpu_attention_with_kv_cache = attend
