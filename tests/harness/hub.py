# SPDX-License-Identifier: Apache-2.0
"""Repositories in a Hugging Face cache."""
import hashlib
import pathlib
import shutil


def download(repository: pathlib.Path, commit: str, folder: pathlib.Path) -> None:
    """Makes the files of a folder the only commit, as on a new node."""
    shutil.rmtree(repository, ignore_errors=True)
    for name in ("blobs", "refs", f"snapshots/{commit}"):
        (repository / name).mkdir(parents=True)
    for file in folder.iterdir():
        blob = hashlib.sha256(file.read_bytes()).hexdigest()
        shutil.copy(file, repository / "blobs" / blob)
        (repository / "snapshots" / commit / file.name).symlink_to(f"../../blobs/{blob}")
    (repository / "refs/main").write_text(commit)
