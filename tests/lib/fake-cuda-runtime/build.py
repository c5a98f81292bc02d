# SPDX-License-Identifier: Apache-2.0
"""usage: build.py SITE-PACKAGES FOLDER

Builds the stand-ins for NVIDIA's libraries that the wheels in SITE-PACKAGES need, with the headers among them.

A function that the C files lack becomes a stub if a wheel is linked with it. The stubs that LIBRARIES names succeed.
Any other one prints its name and fails, so that a new version of an engine shows what is missing.
"""
import dataclasses
import pathlib
import re
import subprocess
import sys
import tempfile

HERE = pathlib.Path(__file__).resolve().parent
COMPILE = ["cc", "-std=gnu17", "-O1", "-shared", "-fPIC", "-Wall", "-Wextra", "-Wno-unused-parameter", "-Werror"]


@dataclasses.dataclass
class Library:
    name: str
    prefix: str  # a pattern for the names of its functions
    sources: tuple = ()
    succeeding: str = "$"  # a pattern for the stubs that succeed
    error: int = 1  # of the other stubs
    header: str = ""  # it has more of them, for code that a start compiles


LIBRARIES = [
    Library("libcudart.so.13", "(__)?cuda[A-Z]", ("device.c", "kernel.c", "memory.c", "stream.c"),
            "__cuda|.*(Launch|SetAttribute|Destroy|Unload|ExchangeStreamCaptureMode|UserObject|Profiler)", 801,
            header="cuda_runtime_api.h"),
    Library("libcublas.so.13", "cublas(?!Lt)", ("cublas.c",), "cublas"),
    Library("libcublasLt.so.13", "cublasLt", ("cublas.c",), "cublas"),
    Library("libnccl.so.2", "nccl[A-Z]", ("nccl.c",),
            "nccl(All|Reduce|Broadcast|Bcast|Send|Recv|Group|Comm(Abort|Finalize|Suspend|Resume|(De)?[Rr]egister))", 5),
    Library("libcudnn.so.9", "cudnn[A-Z]"),
    Library("libcufft.so.12", "cufft[A-Z]"),
    Library("libcufile.so.0", "cuFile"),
    Library("libcupti.so.13", "cupti[A-Z]"),
    Library("libcurand.so.10", "curand[A-Z]"),
    Library("libcusolver.so.12", "cusolver[A-Z]"),
    Library("libcusparse.so.12", "cusparse(?!Lt)"),
    Library("libcusparseLt.so.0", "cusparseLt"),
    Library("libnvshmem_host.so.3", "nvshmem"),
]


def output_of(*command):
    return subprocess.run([*map(str, command)], stdout=subprocess.PIPE, text=True, check=True).stdout


def is_elf(path):
    with path.open("rb") as file:
        return file.read(4) == b"\x7fELF"


def undefined_symbols(site):
    """Each with the version that is asked for, or with an empty one."""
    files = [path for path in site.rglob("*.so*") if path.is_file() and is_elf(path)]
    listed = output_of("nm", "--dynamic", "--undefined-only", "--just-symbols", "--quiet", *files)
    return {name: version for name, _, version in (line.partition("@") for line in sorted(listed.split()))}


def stub_of(library, name):
    failure = f'static int calls; if (!calls++) fputs("the stand-in lacks {name}\\n", stderr); return {library.error};'
    body = "return 0;" if re.match(library.succeeding, name) else failure
    return f"__attribute__((weak)) int {name}(void) {{ {body} }}\n"


def link(library, names, version, options, folder):
    with tempfile.TemporaryDirectory() as work:
        stubs, script = pathlib.Path(work, "stubs.c"), pathlib.Path(work, "versions")
        stubs.write_text("#include <stdio.h>\n" + "".join(stub_of(library, name) for name in sorted(names)))
        script.write_text(f"{version} {{ global: cu*; __cuda*; nccl*; nvshmem*; local: *; }};\n")
        output_of(*COMPILE, *options, f"-Wl,-Bsymbolic,-soname,{library.name},--version-script={script}", "-o",
                  folder / library.name, stubs, *(HERE / name for name in library.sources))


def build(site, folder):
    include = site / "nvidia/cu13/include"
    torch, = site.glob("torch-*.dist-info/METADATA")
    major, minor, patch = map(int, re.search(r"nvidia-nccl-cu13==(\d+)\.(\d+)\.(\d+)", torch.read_text()).groups())
    options = ["-isystem", include, f"-DNCCL_VERSION={major * 10000 + minor * 100 + patch}"]
    symbols = undefined_symbols(site)
    for library in LIBRARIES:
        names = {name for name in symbols if re.match(library.prefix, name)}
        if library.header:
            declarations = output_of("cc", "-E", "-P", *options, include / library.header)
            names |= set(re.findall(r"\bcudaError_t\s+(cuda\w+)\s*\(", declarations))
        link(library, names, next(filter(None, map(symbols.get, names)), library.name), options, folder)
    (folder / "libcudart.so").symlink_to("libcudart.so.13")


if __name__ == "__main__":
    build(*(pathlib.Path(argument).resolve() for argument in sys.argv[1:]))
