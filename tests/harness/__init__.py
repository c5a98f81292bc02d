# SPDX-License-Identifier: Apache-2.0
"""What the test suites written in Python share.

  checks       comparisons that say what was expected and what was seen
  waiting      conditions that have to become true before a deadline
  processes    the process table, and commands that run to their end
  fault_points a process that stands still at a named step, while a test looks at it
  programs     what the build directory has, by its path in it
  snapshotctl  the program under test, its JSON, and the workloads that it starts
  manual       the commands of a page, and a shell that runs them
  slow_store   a store that is like an object store
  stores       real S3 servers and a registry
  link         a network in front of them: slow, counted, or with faults
  environment  variables that keep tests from clouds and from real credentials
  leftovers    what workloads leave outside of their folders
  bitflips     damage all over a snapshot, which has to be found
  namespaces   mounts and networks that the machine does not see
  report       what meson reads (TAP)
  tiers        which cases `make test` runs, and which `make test-long`
  plugin, tap  options and fixtures of pytest, and its report for meson
  diagnostics  saves stacks and logs of a failure, by the program collector.py
  keeper       ends everything that a suite has started, even if the suite was killed

`python3 tests/harness SUITE.py` runs a suite as meson does, and `pytest tests/cli/test-cluster.py`
works as well. Only the plugin needs pytest: tools that are no tests use the rest of it, too.
"""
from harness.checks import Failure, Skip, check, contains, equal, expect
from harness.processes import alive, children, read, run, tree
from harness.programs import SOURCE, program
from harness.report import Report
from harness.waiting import wait_until

__all__ = ["SOURCE", "Failure", "Report", "Skip", "alive", "check", "children", "contains", "equal", "expect",
           "program", "read", "run", "tree", "wait_until"]
