# SPDX-License-Identifier: Apache-2.0
"""Ends the installation: Python compiles most modules that a server imports."""
import importlib
import runpy
import sys

runpy.run_path(f"{sys.prefix}/bin/sglang")
importlib.import_module("sglang.srt.entrypoints.http_server")
