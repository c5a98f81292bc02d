# SPDX-License-Identifier: Apache-2.0
"""Instead of SGLang's kernels, which PyPI has only for CUDA. SGLang imports them in any case, but with
`--attention-backend torch_native` it calls none for a dense decoder. So each name exists, and fails."""
import importlib.machinery
import sys

__path__ = []


def __getattr__(name):
    if name.startswith("__"):
        raise AttributeError(name)

    def kernel(*_, **__):
        raise NotImplementedError(f"sgl_kernel.{name}")

    return kernel


class Submodules:
    """All but that of the types, for which SGLang has a replacement."""

    def find_spec(self, name, *_):
        if name.startswith("sgl_kernel.") and name != "sgl_kernel.scalar_type":
            return importlib.machinery.ModuleSpec(name, self, is_package=True)
        return None

    def create_module(self, _):
        return None

    def exec_module(self, module):
        module.__getattr__ = __getattr__


sys.meta_path.append(Submodules())
