# SPDX-License-Identifier: Apache-2.0
"""What the engines need where no kernel runs. Python imports this in each of their processes.

It changes a few modules right after their import, and depends on the versions that are pinned here."""
import ast
import functools
import hashlib
import importlib.machinery
import os
import sys


def call_before(owner, name, action):
    original = getattr(owner, name)

    @functools.wraps(original)
    def both(*arguments, **options):
        action(*arguments)
        return original(*arguments, **options)

    setattr(owner, name, both)


def print_weights(model):
    """No answer depends on the weights, so they are read back from the device for each request."""
    digest, total = hashlib.sha256(), 0
    for parameter in model.parameters():
        assert parameter.is_cuda
        data = parameter.detach().cpu().view(sys.modules["torch"].uint8).numpy()
        digest.update(data)
        total += int(data.sum())
    # In one piece, because other ranks print, too.
    os.write(1, f"weights on the device: digest {digest.hexdigest()}, sum {total}\n".encode())


def change_triton(module):
    """Empty kernels take the same steps and files, and much less time."""
    def empty(_, function):
        function.body = [ast.copy_location(ast.Pass(), function.body[0])]

    call_before(module.CodeGenerator, "visit_FunctionDef", empty)


def change_cute(module):
    """CuTe DSL compiles its kernels, but it would launch them with NVIDIA's runtime, which is linked into it."""
    for kind in module.TVMFFIJitCompiledFunction, module.TVMFFIJitCompiledFunctionWithKwargs:
        kind.__call__ = lambda *_, **__: None


def change_vllm_output(module):
    """A kernel counts the new tokens of each request. With none, no request would end."""
    call_before(module.AsyncOutput, "get_output", lambda output: output.num_sampled_tokens_np.fill(1))


def change_vllm_worker(module):
    def step(worker, work):
        if work.scheduled_new_reqs:
            print_weights(worker.get_model())

    call_before(module.Worker, "compile_or_warm_up_model", lambda worker: print_weights(worker.get_model()))
    call_before(module.Worker, "execute_model", step)


def change_sglang_runner(module):
    def step(runner, batch, *_):
        if batch.forward_mode.is_extend():
            print_weights(runner.model)

    call_before(module.ModelRunner, "forward", step)


CHANGES = {"triton.compiler.code_generator": change_triton,
           "cutlass.cutlass_dsl.tvm_ffi_provider": change_cute,
           "vllm.v1.worker.gpu.async_utils": change_vllm_output,
           "vllm.v1.worker.gpu_worker": change_vllm_worker,
           "sglang.srt.model_executor.model_runner": change_sglang_runner}


class Loader(importlib.machinery.SourceFileLoader):
    def exec_module(self, module):
        super().exec_module(module)
        CHANGES[self.name](module)


class Finder:
    @staticmethod
    def find_spec(name, path, _target=None):
        spec = importlib.machinery.PathFinder.find_spec(name, path) if name in CHANGES else None
        if spec:
            spec.loader = Loader(name, spec.origin)
        return spec


sys.meta_path.insert(0, Finder)
