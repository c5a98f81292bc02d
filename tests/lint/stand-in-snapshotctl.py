#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Keeps to the form of `snapshotctl run --auto` and saves nothing. STAND_IN: restart (reports the second
start as a restore), cold (reports it as a cold start), fail (starts nothing)."""
import os
import pathlib
import sys

root = pathlib.Path(sys.argv[sys.argv.index("--root") + 1])
behaviour = os.environ["STAND_IN"]
if behaviour == "fail":
    sys.exit("snapshotctl: it has failed")
way = "restored" if root.exists() and behaviour == "restart" else "started cold in 1 s, and saved"
print(f"snapshotctl: {way} auto-demo@1", file=sys.stderr, flush=True)
root.mkdir(exist_ok=True)
command = sys.argv[sys.argv.index("--") + 1:]
os.execv(command[0], command)
