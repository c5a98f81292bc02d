# SPDX-License-Identifier: Apache-2.0
"""Conditions that have to become true before a deadline."""
import time

from harness.checks import Failure

TIMEOUT = 180
SHORTEST_POLL = 0.01
LONGEST_POLL = 0.25


def wait_until(condition, what, timeout=TIMEOUT, poll=None):
    """Returns the first true value of condition(). `what` completes "expected ... within 180 s".
    poll: seconds between two looks. By default they grow with the wait, because each look costs processor time."""
    __tracebackhide__ = True
    begin = time.monotonic()
    while not (value := condition()):
        waited = time.monotonic() - begin
        if waited > timeout:
            raise Failure(f"expected {what} within {timeout} s")
        time.sleep(poll or min(max(waited / 20, SHORTEST_POLL), LONGEST_POLL))
    return value
