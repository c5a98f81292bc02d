# SPDX-License-Identifier: Apache-2.0
"""The ports and environment names at the top of the page of `snapshotctl inspect --html`."""
import json
import subprocess

from harness import contains, program

PROGRAM = program("src/programs/snapshotctl/snapshotctl")
MAKE_SNAPSHOT = program("tests/cli/make-snapshot")


def summary_of(directory, manifest):
    path, store = directory / "manifest.json", directory / "store"
    path.write_text(json.dumps(manifest))
    subprocess.check_output([MAKE_SNAPSHOT, store, "web", path, "small=10"])
    page = subprocess.check_output([PROGRAM, "--root", store, "inspect", "web", "--html", "-"], text=True)
    return page.split("<h2>")[0]


def test_ports_and_names_come_first_and_are_escaped(tmp_path):
    summary = summary_of(tmp_path, {"names": [{"tcp": "0.0.0.0:80"}, {"tcp": "<i>"}],
                                    "environment_names": ["PATH", "<script>"]})
    contains(summary, "TCP ports</th><td>0.0.0.0:80, &lt;i&gt;<", "Environment</th><td>&lt;script&gt;, PATH<")


def test_a_snapshot_without_them_has_no_such_rows(tmp_path):
    summary = summary_of(tmp_path, {})
    contains(summary, "Command")
    assert "TCP ports" not in summary and "Environment" not in summary
