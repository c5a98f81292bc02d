# SPDX-License-Identifier: Apache-2.0
"""usage: streamer.py SITE URL BYTES

Reads a safetensors file with Run:ai's model streamer, whose packages are in SITE. Prints the bytes, the seconds and
the processor seconds of the reading alone. The tensors are copied nowhere, which an engine would still have to do.
"""
import importlib
import mmap
import sys
import time

sys.path.append(sys.argv[1])
package = importlib.import_module("runai_model_streamer")
# The host of a virtual machine may have taken back the touched memory during that import.
mmap.mmap(-1, 3 * int(sys.argv[3]), flags=mmap.MAP_PRIVATE | mmap.MAP_POPULATE).close()
begin, used = time.monotonic(), time.process_time()
with package.SafetensorsStreamer() as streamer:
    streamer.stream_file(sys.argv[2])
    size = sum(tensor.nbytes for _, tensor in streamer.get_tensors())
    print(size, time.monotonic() - begin, time.process_time() - used)
