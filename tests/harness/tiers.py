# SPDX-License-Identifier: Apache-2.0
"""Which cases of a suite `make test` runs (--tier default), and which `make test-long` (--tier long).

No case is in both, and without the option all run. The default has the story of each feature and a sample of
each matrix. In a suite of pytest, `@pytest.mark.long` moves a test to the long tier, and
`@pytest.mark.long(but=[PATTERN...])` all of its cases except those whose ids match. Other suites call choose().
"""
from fnmatch import fnmatchcase

from harness.checks import check

OPTION = {"choices": ["default", "long"], "help": "only the cases of `make test`, or only the others"}


def choose(names, sample, tier):
    """The names that run in the tier. sample: shell patterns for those of the default."""
    if tier is None:
        return set(names)
    usual = set()
    for pattern in sample:
        matching = {name for name in names if fnmatchcase(name, pattern)}
        check(matching, f"expected a case with a name like {pattern!r}")
        usual |= matching
    return usual if tier == "default" else set(names) - usual
