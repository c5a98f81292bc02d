# SPDX-License-Identifier: Apache-2.0
"""Asking what listens in the network of a container or pod."""
import ctypes
import json
import os
import signal

from machine import wait_until

CLONE_NEWNET = 0x40000000


def in_network_of(pid, work):
    """Calls `work` in a child that is in the network namespace of a process; its result is JSON."""
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        signal.setitimer(signal.ITIMER_REAL, 0)  # the caller's limit is the caller's
        answer = {"problem": "no network namespace"}
        try:
            with open(f"/proc/{pid}/ns/net", "rb") as space:
                if ctypes.CDLL(None, use_errno=True).setns(space.fileno(), CLONE_NEWNET) == 0:
                    answer = work()
        except Exception as problem:  # pylint: disable=broad-except
            answer = {"problem": repr(problem)}
        os.write(writer, json.dumps(answer).encode())
        os._exit(0)
    os.close(writer)
    with os.fdopen(reader, "rb") as stream:
        text = stream.read()
    os.waitpid(child, 0)
    return json.loads(text or b'{"problem": "nothing"}')


def wait_answer(pid, ask, seconds=60):
    """The first answer; where a copy does not listen yet there is none."""
    def answer():
        found = in_network_of(pid, ask)
        return found if found and not (isinstance(found, dict) and "problem" in found) else None
    return wait_until(answer, "an answer", seconds, poll=0.01)
