# SPDX-License-Identifier: Apache-2.0
"""usage: randomness-workload.py KIND FOLDER [ARGUMENT...]

Has random generators of a kind. After each SIGUSR1 it prints what they draw, as a line of JSON."""
import ctypes
import json
import mmap
import os
import queue
import random
import signal
import ssl
import sys
import threading

MADV_WIPEONFORK, MAP_DROPPABLE = 18, 8
SEEDS = [0, 42, -7, 2**200 + 1, "a text", b"bytes", 1.5]


def bits(generator):
    return lambda: f"{generator.getrandbits(128):x}"


def library(path):
    loaded = ctypes.CDLL(path, os.RTLD_DEEPBIND)

    def draw(function):
        result = ctypes.create_string_buffer(16)
        assert function(result, 16) == 1
        return result.raw.hex()

    return {f"{path} public": lambda: draw(loaded.RAND_bytes), f"{path} private": lambda: draw(loaded.RAND_priv_bytes)}


def openssl():
    return ssl.RAND_bytes(16).hex()


def in_thread(function):
    requests, answers = queue.Queue(), queue.Queue()

    def serve():
        while True:
            answers.put(requests.get()())

    threading.Thread(target=serve, daemon=True).start()
    return lambda: requests.put(function) or answers.get()


def in_child(function):
    requests, answers = os.pipe(), os.pipe()
    if os.fork() == 0:
        while os.read(requests[0], 1):
            os.write(answers[1], function().encode())
        os._exit(0)
    return lambda: os.write(requests[1], b"x") and os.read(answers[0], 100).decode()


def usual(*libraries):
    class Own(random.Random):
        pass

    openssl()
    draws = {"child": in_child(openssl), "random in a child": in_child(bits(random)), "thread": in_thread(openssl),
             "random": bits(random), "Random()": bits(random.Random()), "subclass": bits(Own()), "OpenSSL": openssl}
    for path in libraries:
        draws.update(library(path))
    return draws


def large():
    """Most of its heap is saved beside CRIU's images, some as pages that the children share."""
    generators, ballast = [], []
    for _ in range(300):
        generators.append(random.Random())
        ballast.append(os.urandom(50000))
    draws = {f"generator {number}": bits(one) for number, one in enumerate(generators)}
    draws["child"], draws["other child"] = (in_child(bits(generators.pop(0))) for _ in range(2))
    for number in range(300):
        draws[f"later generator {number}"] = bits(random.Random())
        ballast.append(os.urandom(50000))
    del draws["generator 0"], draws["generator 1"]
    return {**draws, **usual(), "ballast": lambda: ballast and os.urandom(8).hex()}


def seeded():
    draws = {}
    for seed in SEEDS:
        for words in (0, 1, 624, 100000):
            generator = random.Random(seed)
            if words:
                generator.getrandbits(32 * words)
            draws[f"{seed!r} after {words}"] = bits(generator)
    random.seed(42)
    return {**draws, "random": bits(random)}


def ranks():
    """Two processes have a generator that the system has seeded, and two others are apart."""
    same, apart = random.Random(), random.Random()
    behind = in_child(bits(apart))
    draws = {"rank 0": bits(same), "rank 1": in_child(bits(same))}
    apart.getrandbits(32 * 1000)
    return {**draws, "ahead": bits(apart), "behind": lambda: [behind() for _ in range(251)][-1]}


def in_file(path):
    """OpenSSL allocates from a private mapping of a file, as musl does from the ends of libraries."""
    with open(f"{sys.argv[2]}/arena", "w+b") as file:
        file.truncate(16 << 20)
        arena = mmap.mmap(file.fileno(), 0, flags=mmap.MAP_PRIVATE)
    start, sizes = ctypes.addressof(ctypes.c_char.from_buffer(arena)), {None: 0}

    def reallocate(old, size):
        address = start + arena.tell()
        arena.seek(size + 16 - size % 16, os.SEEK_CUR)
        ctypes.memmove(address, old, min(size, sizes[old]))
        sizes[address] = size
        return address

    pointer, number = ctypes.c_void_p, ctypes.c_size_t
    in_file.functions = (ctypes.CFUNCTYPE(pointer, number)(lambda size: reallocate(None, size)),
                         ctypes.CFUNCTYPE(pointer, pointer, number)(reallocate), ctypes.CFUNCTYPE(None)(lambda: None))
    assert ctypes.CDLL(path, os.RTLD_DEEPBIND).CRYPTO_set_mem_functions(*in_file.functions)
    return library(path)


def member(seed):
    """Has a long seed in common with another workload."""
    return {"common": bits(random.Random(seed))}


def busy():
    """Threads are inside the generators all the time, with the interpreter's lock and OpenSSL's."""
    system, own, check = random.Random(), random.Random(5), random.Random()
    raw = library("libcrypto.so.3")["libcrypto.so.3 public"]

    def draw_from_own():
        check.seed(5)
        for _ in range(1000):
            assert own.getrandbits(1 << 16) == check.getrandbits(1 << 16), "the own seed is lost"
        own.seed(5)

    def repeat(function):
        try:
            while True:
                function()
        except AssertionError as failure:
            print(json.dumps({"failure": str(failure)}), flush=True)
            os._exit(1)

    for function in (raw, draw_from_own):
        threading.Thread(target=repeat, args=[function], daemon=True).start()
    return {"system": bits(system), "OpenSSL": in_thread(raw)}


def wiped(key=None):
    def page(flags, contents):
        memory = mmap.mmap(-1, mmap.PAGESIZE, flags=flags)
        memory.madvise(MADV_WIPEONFORK)
        memory.write(contents)
        return lambda: memory[:len(contents)].hex()

    draws = {"flag": page(mmap.MAP_PRIVATE, b"\1"), "second flag": page(mmap.MAP_PRIVATE, b"\1\0\0\0")}
    try:
        draws["droppable"] = page(MAP_DROPPABLE, b"state of getrandom")
    except OSError:  # before Linux 6.11
        pass
    if key:
        draws["key"] = page(mmap.MAP_PRIVATE, key.encode())
    return draws


def main():
    signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGUSR1])
    draws = globals()[sys.argv[1]](*sys.argv[3:])
    print("ready", flush=True)
    while signal.sigwait([signal.SIGUSR1]):
        print(json.dumps({name: draw() for name, draw in draws.items()}), flush=True)


main()
