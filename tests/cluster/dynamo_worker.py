# SPDX-License-Identifier: Apache-2.0
"""A worker on Dynamo's own runtime, with its code for snapshots, in the order of dynamo.vllm. It needs no
GPU: its model is a pause, and it answers with its --text and the pod in which it has loaded.
It runs in the image of dynamo_image.py."""
import argparse
import asyncio
import os

import uvloop
from dynamo.common.snapshot.lifecycle import SnapshotConfig
from dynamo.common.snapshot.restore_context import apply_snapshot_restore_env
from dynamo.common.utils.graceful_shutdown import install_signal_handlers
from dynamo.common.utils.namespace import get_worker_namespace
from dynamo.common.utils.runtime import create_runtime
from dynamo.llm import ModelInput, ModelType, WorkerType, register_model


class Engine:
    def __init__(self, text):
        self.text = f"{text} {os.environ['POD_NAME']}"

    async def pause(self):
        """There is no memory to release."""

    async def generate(self, request):
        yield {"id": "1", "object": "text_completion", "created": 0, "model": request["model"], "choices": [
            {"index": 0, "text": f"{self.text} {os.environ['POD_NAME']}", "finish_reason": "stop"}]}


async def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--model")
    parser.add_argument("--text")
    parser.add_argument("--block-size", type=int, help="part of what a frontend knows of the model")
    parser.add_argument("--load-seconds", type=float)
    arguments = parser.parse_args()
    await asyncio.sleep(arguments.load_seconds)
    engine = Engine(arguments.text)
    if snapshot := SnapshotConfig.from_env():
        if not await snapshot.run_lifecycle(engine):
            return
        apply_snapshot_restore_env()
    runtime, loop = create_runtime("etcd", "tcp", os.environ["DYN_EVENT_PLANE"])
    endpoint = runtime.endpoint(f"{get_worker_namespace()}.backend.generate")
    install_signal_handlers(loop, runtime, [endpoint])
    await asyncio.gather(
        endpoint.serve_endpoint(engine.generate),
        register_model(ModelInput.Text, ModelType.Completions, endpoint, arguments.model, arguments.model,
                       worker_type=WorkerType.Aggregated, kv_cache_block_size=arguments.block_size,
                       skip_model_assets=True))


if __name__ == "__main__":
    uvloop.run(main())
