# SPDX-License-Identifier: Apache-2.0
"""What the workloads of state.py share."""
import ctypes
import os

libc = ctypes.CDLL(None, use_errno=True)
libc.syscall.restype = ctypes.c_long
KEPT = []  # what has to stay open


class Unavailable(Exception):
    """This machine lacks what the kind is about."""


def call(function, *arguments):
    result = function(*[ctypes.c_long(a) if isinstance(a, int) else a for a in arguments])
    if result < 0:
        raise Unavailable(f"{arguments}: {os.strerror(ctypes.get_errno())}")
    return result


def works(*arguments):
    try:
        return call(*arguments) >= 0
    except Unavailable:
        return False
