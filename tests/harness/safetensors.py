# SPDX-License-Identifier: Apache-2.0
"""Model files for tests."""
import json
import pathlib


def write(path: pathlib.Path, tensors: list[bytes]) -> list[int]:
    """Writes tensors of bf16, and returns where each begins in the file."""
    header, starts, end = {}, [], 0
    for number, data in enumerate(tensors):
        header[f"layer.{number}"] = {"dtype": "BF16", "shape": [len(data) // 2], "data_offsets": [end, end + len(data)]}
        starts.append(end)
        end += len(data)
    text = json.dumps(header).encode()
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(len(text).to_bytes(8, "little") + text + b"".join(tensors))
    return [8 + len(text) + start for start in starts]


def flip(path: pathlib.Path, offset: int) -> None:
    """Changes one byte in place. A second call changes it back."""
    with path.open("r+b") as file:
        file.seek(offset)
        byte = file.read(1)[0]
        file.seek(offset)
        file.write(bytes([byte ^ 1]))


def clear(path: pathlib.Path, name: str) -> None:
    """Fills one tensor with zeros, in place."""
    with path.open("r+b") as file:
        start, end = json.loads(file.read(int.from_bytes(file.read(8), "little")))[name]["data_offsets"]
        file.seek(file.tell() + start)
        file.write(bytes(end - start))
