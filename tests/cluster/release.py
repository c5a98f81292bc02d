#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The last release, built from the history of this clone by its own scripts, and kept in the cache."""
import collections
import fcntl
import os
import pathlib
import shutil
import sys
import tempfile

sys.dont_write_bytecode = True
import product  # noqa: E402  (first: it makes the next to be found)
import images  # noqa: E402
import machine  # noqa: E402

COMMIT = "df1e4bd0"
TAG = "0.7.0"  # what its chart asks for
Release = collections.namedtuple("Release", "chart snapshotctl")


def is_in_history():
    return shutil.which("git") and machine.run("git", "-c", "safe.directory=*", "-C", product.SOURCE, "cat-file", "-e",
                                               COMMIT, check=False).returncode == 0


def build(source, output):
    machine.run("git", "-c", "safe.directory=*", "-C", product.SOURCE, "archive", f"--output={source}/all.tar", COMMIT)
    machine.run("tar", "-C", source, "-xf", source / "all.tar")
    # The result is kept, so ccache would only cost time.
    environment = {**os.environ, "STASIS_OFFLINE": "1", "STASIS_PRIVATE_CRIU": "/usr/local/lib/stasis/criu",
                   "CCACHE_DISABLE": "1"}
    # Without optimization it compiles faster. build-images goes on in this folder.
    machine.run(source / "tools/build", "build-install", "--prefix", "/usr/local", "-Dtests=false", "-Doptimization=0",
                "-Ddebug=false", env=environment, timeout=1800)
    machine.run(source / "tools/build-images", "--storage", source / "storage", "--save", output, "--tag", COMMIT,
                "agent", env=environment, timeout=1200)
    shutil.copytree(source / "charts/snapshot", output / "chart")
    shutil.copy(source / "build-install/src/programs/snapshotctl/snapshotctl", output)


def built():
    folder = images.cache_directory() / f"release-{COMMIT}"
    with open(f"{folder}.lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not folder.exists():
            with tempfile.TemporaryDirectory(dir=folder.parent) as source:
                build(pathlib.Path(source), pathlib.Path(source, "output"))
                os.rename(f"{source}/output", folder)
    return folder


def name_image(cluster, image, tag=TAG):
    for node in cluster.nodes.values():
        node.ctr("images", "tag", "--force", image, f"{product.AGENT}:{tag}")


def load(cluster):
    """The nodes get its image."""
    folder = built()
    name_image(cluster, cluster.load(f"{product.AGENT}:{COMMIT}", folder / "agent.tar"))
    return Release(folder / "chart", folder / "snapshotctl")


if __name__ == "__main__" and is_in_history():
    built()
