# SPDX-License-Identifier: Apache-2.0
"""An image with Dynamo's frontend and runtime from PyPI, etcd and dynamo_worker.py. It knows nothing of
Stasis, and its user is not root. The wheels are fetched once, and kept in the cache (260 MB)."""
import fcntl
import hashlib
import pathlib
import shutil
import sys
import tarfile

import images
import machine
from programs import Programs

NAME = "localhost/dynamo-runtime:1"
# Only what the frontend and the worker import.
WHEELS = ("ai-dynamo==1.6.1", "ai-dynamo-runtime==1.6.1", "annotated-types==0.8.0", "msgspec==0.23.0",
          "packaging==26.4", "pydantic==2.13.5", "pydantic-core==2.46.5", "pyyaml==6.0.5",
          "typing-extensions==4.16.0", "typing-inspection==0.4.5", "uvloop==0.24.0")
PYTHON = "3.11"  # of the image
SITE = "opt/dynamo"


def install_wheels(site):
    python = site.with_name("venv") / "bin/python"
    try:
        machine.run(sys.executable, "-m", "venv", python.parents[1], timeout=300)
        machine.run(python, "-m", "pip", "install", "--quiet", "--no-deps", "--no-compile", "--only-binary=:all:",
                    "--python-version", PYTHON, "--target", site, *WHEELS, timeout=900)
    except machine.Failure as failure:
        raise images.Unavailable(f"no wheels of Dynamo: {' '.join(str(failure).split())[-300:]}") from None


def wheels_layer():
    folder = images.cache_directory() / f"dynamo-{hashlib.sha256(repr((WHEELS, PYTHON)).encode()).hexdigest()[:12]}"
    folder.mkdir(parents=True, exist_ok=True)
    layer, work = folder / "wheels.tar", folder / "work"
    with open(folder / ".lock", "w", encoding="ascii") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not layer.exists():
            shutil.rmtree(work, ignore_errors=True)
            install_wheels(work / "site")
            with tarfile.open(work / layer.name, "w") as tar:
                tar.add(work / "site", SITE)
            (work / layer.name).rename(layer)
            shutil.rmtree(work)
    return layer


def load(cluster):
    """Brings it to the nodes."""
    archive = cluster.directory / "dynamo-runtime.tar"
    recipe = images.Images(cluster.directory).recipe("python")
    recipe.layers += [wheels_layer(), images.tar_of([
        ("usr/local/bin/etcd", pathlib.Path(Programs().path("etcd")).read_bytes()),
        (f"{SITE}/dynamo_worker.py", pathlib.Path(__file__).with_name("dynamo_worker.py").read_bytes())])]
    recipe.environment += [f"PYTHONPATH=/{SITE}", "HOME=/tmp"]
    recipe.user = "1000:1000"
    images.write_archive(recipe, NAME, archive)
    cluster.load(NAME, archive)
