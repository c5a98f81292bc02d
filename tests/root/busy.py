# SPDX-License-Identifier: Apache-2.0
"""A workload is inspected while it runs. Objects that it closes or opens meanwhile neither cause a
refusal nor spoil the snapshot."""
import pathlib

import pytest
from scripts import Case

from harness import equal
from harness.plugin import needs_root

WORKLOAD = pathlib.Path(__file__).resolve().parent / "busy-workload.py"
pytestmark = needs_root


@pytest.mark.parametrize("kinds", [
    "watched_sockets", "watched_events", "pipes,temporary_files,directories,datagrams"])
@pytest.mark.long(but=["watched_sockets"])
def test_not_refused(kinds):
    with Case(WORKLOAD, kinds) as case:
        case.start()
        for _ in range(25):
            equal([code for code, level in case.findings().items() if level == "refuse"], [])


@pytest.mark.parametrize("kinds, rounds", [
    ("terminals", 12), ("ending_threads", 8), ("removed_directory", 6),
    ("watched_sockets,unix_connections,temporary_files,shared_memory,watches,threads", 4)])
@pytest.mark.long(but=["watched_sockets,*"])
def test_restored(kinds, rounds):
    with Case(WORKLOAD, kinds) as case:
        case.start()
        for number in range(1, rounds + 1):
            case.product.checkpoint("w")
            case.product.restore("w").expect(number)
