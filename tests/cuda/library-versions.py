# SPDX-License-Identifier: Apache-2.0
"""The library that is preloaded in images of others must start in those with an older glibc, too."""
import re

from harness import program, run

OLDEST = (2, 25)


def test_versions():
    """needs no glibc newer than 2.25"""
    needs = run("readelf", "--version-info", "--wide", program("src/host/gpu/memory/libstasis-gpumem.so")).stdout
    versions = {tuple(map(int, version.split("."))) for version in re.findall(r"GLIBC_([\d.]+)", needs)}
    assert versions, needs
    assert not [version for version in versions if version > OLDEST], versions
