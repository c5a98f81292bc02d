# SPDX-License-Identifier: Apache-2.0
"""Has the weights of a model in its memory. Prints "ready", and a line for each SIGUSR1.

  weights-workload.py transformers FOLDER        in private memory; answers with tokens and a digest
  weights-workload.py device FOLDER              in device memory; answers with a digest
  weights-workload.py host FOLDER                in private memory, without PyTorch; answers with a checksum
"""
import ctypes
import hashlib
import importlib
import itertools
import json
import mmap
import random
import signal
import sys
import zlib
from collections.abc import Callable
from typing import BinaryIO

DEVICE_ALIGNMENT = 512  # that of PyTorch's allocator
Answer = Callable[[], str]


def tensor_ranges(file: BinaryIO) -> list[tuple[int, int]]:
    """Offsets and lengths in a safetensors file, ascending."""
    length = int.from_bytes(file.read(8), "little")
    index = json.loads(file.read(length))
    index.pop("__metadata__", None)
    return sorted((8 + length + begin, end - begin) for begin, end in (one["data_offsets"] for one in index.values()))


def load_transformers(folder: str) -> Answer:
    torch, transformers = importlib.import_module("torch"), importlib.import_module("transformers")
    transformers.logging.disable_progress_bar()
    transformers.logging.set_verbosity_error()
    torch.set_num_threads(1)
    model = transformers.AutoModelForCausalLM.from_pretrained(folder, dtype=torch.bfloat16, local_files_only=True)
    for parameter in model.parameters():
        parameter.data = parameter.data.clone()  # they may still be in a mapping of the file
    tokenizer = importlib.import_module("tokenizers").Tokenizer.from_file(f"{folder}/tokenizer.json")
    prompt = torch.tensor([tokenizer.encode("The capital of France is").ids])

    def answer() -> str:
        tokens = model.generate(prompt, do_sample=False, min_new_tokens=8, max_new_tokens=8)[0].tolist()
        digest = hashlib.sha256()
        for parameter in model.parameters():
            digest.update((ctypes.c_char * parameter.nbytes).from_address(parameter.data_ptr()))
        return f"{tokens} {tokenizer.decode(tokens)!r} {digest.hexdigest()}"

    return answer


def load_device(folder: str) -> Answer:
    """Each start has the tensors in another order, and so at other addresses and offsets in their pages."""
    cuda, context, base = ctypes.CDLL("libcuda.so.1"), ctypes.c_void_p(), ctypes.c_uint64()

    def call(name: str, *arguments: object) -> None:
        if result := cuda[name](*arguments):
            sys.exit(f"{name} returned {result}")

    call("cuInit", 0)
    call("cuDevicePrimaryCtxRetain", ctypes.byref(context), 0)
    call("cuCtxSetCurrent", context)
    with open(f"{folder}/model.safetensors", "rb", buffering=0) as file:
        ranges = tensor_ranges(file)
        random.shuffle(ranges)
        offsets = [0, *itertools.accumulate(length + -length % DEVICE_ALIGNMENT for _, length in ranges)]
        call("cuMemAlloc_v2", ctypes.byref(base), ctypes.c_size_t(offsets[-1]))
        for (begin, length), offset in zip(ranges, offsets):
            with mmap.mmap(-1, length, mmap.MAP_PRIVATE) as buffer:
                file.seek(begin)
                file.readinto(buffer)
                call("cuMemcpyHtoD_v2", ctypes.c_uint64(base.value + offset),
                     (ctypes.c_char * length).from_buffer(buffer), ctypes.c_size_t(length))

    def answer() -> str:
        with mmap.mmap(-1, offsets[-1], mmap.MAP_PRIVATE) as buffer:
            call("cuMemcpyDtoH_v2", (ctypes.c_char * len(buffer)).from_buffer(buffer), base,
                 ctypes.c_size_t(len(buffer)))
            return hashlib.sha256(buffer).hexdigest()

    return answer


def load_host(folder: str) -> Answer:
    with open(f"{folder}/model.safetensors", "rb") as file:
        ranges = tensor_ranges(file)
        memory = mmap.mmap(-1, sum(length for _, length in ranges), mmap.MAP_PRIVATE)
        file.seek(ranges[0][0])
        file.readinto(memory)
    return lambda: str(zlib.crc32(memory))


LOADERS: dict[str, Callable[..., Answer]] = {
    "transformers": load_transformers, "device": load_device, "host": load_host}


def main() -> None:
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGUSR1})
    answer = LOADERS[sys.argv[1]](*sys.argv[2:])
    print("ready", flush=True)
    while True:
        signal.sigwait({signal.SIGUSR1})
        print(answer(), flush=True)


if __name__ == "__main__":
    main()
