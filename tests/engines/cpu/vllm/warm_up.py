# SPDX-License-Identifier: Apache-2.0
"""Ends the installation: Python compiles the modules that a server imports, and vLLM notes
what it finds out about the model's class. Each start would otherwise repeat both."""
import importlib
import runpy
import sys

runpy.run_path(f"{sys.prefix}/bin/vllm")
for name in ("vllm.entrypoints.cli.main", "vllm.entrypoints.cli.serve", "vllm.entrypoints.launchers.api_server.entry",
             "vllm.v1.engine.core", "plain_cpu.worker", "transformers.models.llama.modeling_llama"):
    importlib.import_module(name)
importlib.import_module("vllm").EngineArgs(model=f"{sys.prefix}/model").create_engine_config()
