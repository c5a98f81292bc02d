# SPDX-License-Identifier: Apache-2.0
"""Runs snapshotctl on stores with made-up snapshots, for tests that need neither CRIU nor a GPU."""
import json
import os
import pathlib
import shutil
import subprocess
import tempfile


from harness import program

PROGRAM = program("src/programs/snapshotctl/snapshotctl")
MAKE_SNAPSHOT = program("tests/cli/make-snapshot")

MANIFEST = {
    "stasis": "0.1.0",
    "source": {"host": "node<1>", "kernel": "6.18.0", "architecture": "x86_64",
               "cpu_model": "Some & CPU", "boot_id": "b"},
    "workload": {"name": "demo", "mode": "own", "command": ["python3", "-c", "<script>alert(1)</script>"],
                 "stdio": "log", "tcp": "keep",
                 "processes": [
                     {"pid": 2, "ppid": 1, "command": "child \x1b[2J", "threads": 3,
                      "rss_bytes": 1 << 20, "cuda": True},
                     {"pid": 1, "ppid": 0, "command": "root-process", "threads": 1,
                      "rss_bytes": 4096, "cuda": False}]},
    "cuda": {"driver": "580.65.06", "processes": [{"pid": 2, "memory_path": "direct"}],
             "gpus": [{"uuid": "GPU-11111111-2222-3333-4444-555555555555", "name": "Big GPU",
                       "memory": 150 << 30}]},
    "criu": {"version": "4.2.1"},
    "phases": [{"name": "freeze", "seconds": 0.25}, {"name": "dump", "seconds": 1.5}],
}


def run(*arguments, env=None, cwd=None, root=None, user=None):
    environment = {k: v for k, v in os.environ.items() if not k.startswith("STASIS_")}
    environment.update({"COLUMNS": "80"}, **(env or {}))
    command = [PROGRAM, *(["--root", root] if root else []), *arguments]
    return subprocess.run(command, capture_output=True, text=True, env=environment, cwd=cwd,
                          stdin=subprocess.DEVNULL, timeout=120, user=user)


class Store:
    """A root directory with snapshots, gone at the end."""

    def __enter__(self):
        self.root = tempfile.mkdtemp(prefix="snapshotctl-test-")
        return self

    def __exit__(self, *_):
        shutil.rmtree(self.root)

    def make(self, name, *files, manifest=None, die=False):
        path = pathlib.Path(self.root, ".manifest.json")
        path.write_text(json.dumps(MANIFEST if manifest is None else manifest))
        environment = dict(os.environ, **({"DIE": "1"} if die else {}))
        done = subprocess.run([MAKE_SNAPSHOT, self.root, name, str(path), *(files or ["bulk=70000", "small=10"])],
                              capture_output=True, text=True, env=environment)
        path.unlink()
        assert done.returncode == 0, done.stderr
        return done.stdout.strip()

    def run(self, *arguments, **more):
        return run(*arguments, root=self.root, **more)

    def json(self, *arguments):
        done = self.run("--json", *arguments)
        return json.loads(done.stdout)

    def path(self, reference):
        name, version = reference.split("@")
        return pathlib.Path(self.root, name, "versions", version)
