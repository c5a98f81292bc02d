# SPDX-License-Identifier: Apache-2.0
"""Images of servers that know nothing of snapshots. Each has an ENTRYPOINT, the user 1000, this
machine's C library and busybox. None has a driver: that comes from the node."""
import functools
import pathlib
import re
import tempfile

import images
import machine
import stand_in
from programs import Programs

CUDA = "localhost/cuda-server:1"
CUDA_NEXT = "localhost/cuda-server:2"
CUDA_LAYERS = "localhost/cuda-server:layers"
CUDA_PRELOAD = "localhost/cuda-server:preload"
LLAMA = "localhost/llama-server:1"
VLLM = "localhost/like-vllm:1"
REAL_VLLM = "localhost/vllm:1"
CUDA_ENGINE = "localhost/vllm:cuda"
VLLM_FOLDER = "/opt/vllm"
OWN_LIBRARY = "/opt/own/libown.so"
LAYER_COUNT = 70


def with_parents(files):
    folders = {str(parent) for name, _ in files for parent in pathlib.PurePath(name).parents[:-1]}
    return [(name, None) for name in sorted(folders)] + files


def c_library_layer():
    listed = machine.run("ldd", "/bin/true").stdout
    libc = pathlib.Path(re.search(r"=> (\S+/libc\.so\.6)", listed)[1]).resolve()
    loader = re.search(r"(?m)^\s*(/\S+)", listed)[1]
    names = ("libc.so.6", "libm.so.6", "libdl.so.2", "libpthread.so.0", "librt.so.1", "libresolv.so.2",
             "libutil.so.1")
    files = [(str(libc.with_name(name))[1:], libc.with_name(name).read_bytes()) for name in names]
    # Only files in a folder "bin" are executable.
    files += [("usr/bin/ld.so", pathlib.Path(loader).read_bytes()), (loader[1:], "/usr/bin/ld.so"),
              (str(libc.with_name(pathlib.PurePath(loader).name))[1:], "/usr/bin/ld.so"),
              ("etc/debian_version", b"12\n")]
    return images.tar_of(with_parents(files))


def server_recipe(layers, program, variables=()):
    return images.Recipe([images.busybox_layer(), c_library_layer(), *layers], [], entrypoint=[program],
                         user="1000:1000", environment=[images.PATH, *variables])


def cuda_recipe(version, layers=(), variables=()):
    program = (stand_in.directory() / "cuda-server").read_bytes()
    return server_recipe([images.tar_of([("bin/cuda-server", program)]), *layers], "/bin/cuda-server",
                         [f"SERVER_IMAGE={version}", *variables])


def layers_recipe():
    return cuda_recipe("layers", images.small_layers(LAYER_COUNT - len(cuda_recipe("layers").layers)))


def preload_recipe():
    with tempfile.TemporaryDirectory() as folder:
        library = pathlib.Path(folder, pathlib.PurePath(OWN_LIBRARY).name)
        source = library.with_suffix(".c")
        source.write_text("int own_library;\n")
        stand_in.compile_library(library, source)
        layer = images.tar_of(with_parents([(OWN_LIBRARY[1:], library.read_bytes())]))
    return cuda_recipe("preload", [layer], [f"LD_PRELOAD={OWN_LIBRARY}"])


def vllm_recipe():
    return server_recipe([images.tar_of([("bin/vllm", (stand_in.directory() / "vllm").read_bytes())])], "/bin/vllm")


def real_vllm_recipe():
    """Pods mount the folder of `fetch-test-runtimes vllm`. On a processor, vLLM asks lscpu."""
    columns = re.search(r"=> (\S+/libsmartcols\S+)", machine.run("ldd", "/usr/bin/lscpu").stdout)[1]
    paths = [pathlib.Path(name).parent.resolve() / pathlib.Path(name).name for name in ("/usr/bin/lscpu", columns)]
    files = [(str(path)[1:], path.read_bytes()) for path in paths]
    layer = images.tar_of([*files, ("usr/bin/env", "/bin/env")])
    return images.Recipe([images.busybox_layer(), c_library_layer(), layer], [], user="1000:1000",
                         environment=[images.PATH.replace("=", f"={VLLM_FOLDER}/bin:")])


def cuda_engine_recipe():
    """Pods mount a folder such as that of `fetch-test-runtimes cuda-vllm`. Triton asks ldconfig for the driver."""
    layer = images.tar_of([("usr/bin/env", "/bin/env"), ("sbin", None), ("home", None),
                           ("sbin/ldconfig", pathlib.Path("/sbin/ldconfig").read_bytes())], {"uid": "1000"})
    return images.Recipe([images.busybox_layer(), c_library_layer(), layer], ["python3"],
                         user="1000:1000", environment=[images.PATH.replace("=", f"={VLLM_FOLDER}/bin:")])


def llama_recipe():
    folder = pathlib.Path(Programs().fetched("fetch-test-runtimes", "llama-server"))
    files = [(f"opt/llama/{path.relative_to(folder)}", path.read_bytes()) for path in sorted(folder.glob("*/*"))]
    return server_recipe([images.tar_of(with_parents(files))], "/opt/llama/bin/llama-server")


RECIPES = {CUDA: functools.partial(cuda_recipe, "1"), CUDA_NEXT: functools.partial(cuda_recipe, "2"),
           CUDA_LAYERS: layers_recipe, CUDA_PRELOAD: preload_recipe, LLAMA: llama_recipe, VLLM: vllm_recipe,
           REAL_VLLM: real_vllm_recipe, CUDA_ENGINE: cuda_engine_recipe}


def key():
    """Another one for other images."""
    return pathlib.Path(__file__).read_text() + stand_in.directory().name
