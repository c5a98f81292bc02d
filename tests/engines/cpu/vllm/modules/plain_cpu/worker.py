# SPDX-License-Identifier: Apache-2.0
"""vLLM's worker for processors, which can free its cache."""
import ctypes
import mmap

from vllm.v1.worker.cpu_worker import CPUWorker


class PlainCpuWorker(CPUWorker):
    def discard(self, tags):
        """Gives the pages of the key-value cache back to the kernel."""
        for cache in self.model_runner.kv_caches:
            storage = cache.untyped_storage()
            start = -(-storage.data_ptr() // mmap.PAGESIZE) * mmap.PAGESIZE
            end = (storage.data_ptr() + storage.nbytes()) // mmap.PAGESIZE * mmap.PAGESIZE
            ctypes.CDLL(None).madvise(
                ctypes.c_void_p(start), ctypes.c_size_t(end - start), mmap.MADV_DONTNEED)

    def sleep(self, level=1):
        self.discard(("kv_cache",))

    def wake_up(self, tags=None):
        pass
