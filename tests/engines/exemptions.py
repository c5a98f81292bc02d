# SPDX-License-Identifier: Apache-2.0
"""Generated from the table of exemptions: for each pattern, a program uses such a file in each way, the file changes,
and a start with the flag is compared with a plain one. What differs has to be what the manual lists.

One program uses the files of all patterns. If the flag starts it cold, the line names the files that have caused that,
and the others are tried again without them.
"""
import contextlib
import dataclasses
import itertools
import json
import pathlib
import re
import subprocess
import tempfile

import pytest
from auto_start import QUESTION, Start, request
from python_server import server, write

from harness import SOURCE, check, equal, read, run, wait_until

pytestmark = pytest.mark.usefixtures("own_network")

TABLE = re.findall(r'^EXEMPT\((\w+), "([^"]+)",', read(SOURCE / "src/host/state/exemptions.def"), re.MULTILINE)
# Names that look as if they did not matter. The first stands for any name.
ORDINARY = ["*", "token", "*.lock", "*.tmp", "*/logs/*", "*/cache/*", "*/.git/*", "*/os-release", "*/machine-id",
            "*/resolv.conf", "*.dist-info/RECORD", "/etc/group", "/etc/hostname", "/var/log/*", "/var/lib/app/*"]


@dataclasses.dataclass
class Use:
    before: bool  # whether the file is there at first
    start: str  # sets `seen` for `path`
    change: object  # what happens to the file between two starts
    answer: str = "seen"


def replace(path):
    write(path, "22")


def take_lock(path):
    path.unlink(missing_ok=True)
    write(path, "")


USES = {
    "read": Use(True, "seen = read(path)", replace),
    "lost": Use(True, "seen = os.path.exists(path) and read(path)", pathlib.Path.unlink),
    "missed": Use(False, "seen = os.path.exists(path)", replace),
    "listed": Use(False, "seen = os.path.basename(path) in os.listdir(os.path.dirname(path))", replace),
    "locked": Use(False, "try: open(path, 'x').close(); seen = 'free'\nexcept FileExistsError: seen = 'taken'",
                  take_lock),
    "rewritten": Use(True, "seen = read(path); pathlib.Path(path).write_text(seen + '1')", lambda _: None),
    "created": Use(False, "seen = os.path.exists(path) or open(path, 'w').close()", lambda _: None),
    "written": Use(False, "seen = open(path, 'w').close()", pathlib.Path.unlink, "os.path.exists(path)"),
    "size": Use(True, "seen = os.stat(path).st_size", replace),
    "permissions": Use(True, "seen = os.stat(path).st_mode", lambda path: path.chmod(0o600)),
}

START = """
uses = []
for path in json.loads(sys.argv[4]):
    os.makedirs(os.path.dirname(path), 0o700, exist_ok=True)
    exec(sys.argv[5])
    uses.append((path, seen))
read(sys.argv[7])
"""
ANSWER = "[eval(sys.argv[6], None, {'path': path, 'seen': seen}) for path, seen in uses]"
# The machine's own files stay as they are.
PRIVATE_MACHINE = """set -e; mount -t tmpfs none /run; cd /run; mkdir etc upper work
mount -t tmpfs none etc; cp -a /etc .; mount --bind etc /etc
mount -t overlay -o lowerdir=/var,upperdir=/run/upper,workdir=/run/work none /var
for folder in /var/empty /var/log /var/tmp /var/lib/home /var/lib/app /var/lib/sss /var/lib/libuuid; do
    mkdir -p $folder; mount -t tmpfs none $folder
done
echo ready; exec cat"""


class Host:
    """A mount namespace, with a file for each pattern."""

    def __init__(self, machine, pid, name, is_engine):
        self.machine, self.root, self.numbers = machine, pathlib.Path(f"/proc/{pid}/root"), itertools.count()
        self.enter = ["nsenter", "--target", str(pid), "--mount", "env", "--chdir", "/var/empty"]
        self.name, self.home = name, "/var/lib/home"
        self.inventory = f"{self.home}/installed/a.dist-info/RECORD"
        profile, = SOURCE.glob("src/**/profiles/vllm.json")
        self.members = {"commands": json.loads(read(profile))["commands"]} if is_engine else {}

    def file(self, path):
        return self.root / path[1:]

    def sample(self, number, kind, pattern):
        """Returns a path that matches, and the variables for that."""
        folder = f"{self.home}/{number}"
        name = re.sub(r"\[(.)[^]]*]", r"\1", pattern.lstrip("$")).replace("?", "a").replace("*", "x")
        if pattern.startswith("$"):
            return f"{folder}/file", {name: folder}
        if kind == "TEMPORARY":
            return f"{pattern}/{self.name}", {}
        if kind == "RANDOM":
            folder = f"/var/tmp/{number}"
        return name if pattern.startswith("/") else f"{folder}/{name}", {}

    def lay_out(self, paths, variables, use):
        run(*self.enter, "find", self.home, "/var/tmp", "-mindepth", "1", "-delete")
        write(self.file(self.inventory), "")
        self.file(variables.get("TMPDIR", "/tmp")).mkdir(exist_ok=True)
        for path in paths:
            self.file(path).unlink(missing_ok=True)
            if use.before:
                write(self.file(path), "1")
        # The times of files come from a coarse clock, and the recorder doubts one that is as new as the start.
        clock = self.file(self.inventory)
        clock.touch()
        begun = clock.stat().st_ctime_ns
        wait_until(lambda: self.file(self.home).touch() or self.file(self.home).stat().st_ctime_ns > begun + 20e6,
                   "a later time for files")

    def start_with_flag(self, command, options, variables):
        start = Start(self.machine, command, *options, before=self.enter, variables=variables)
        line, answer = start.line(), start.text()
        start.stop()
        return line, answer

    def start_plainly(self, command, variables):
        with subprocess.Popen([*self.enter, *map(str, command)], env=self.machine.environment | variables) as process:
            try:
                answer = wait_until(lambda: request("/", QUESTION) or process.poll(), "a plain start")
                equal(process.poll(), None, "the status of a plain start")
            finally:
                process.terminate()
        return json.loads(answer[1])["choices"][0]["text"]

    def compare(self, paths, variables, use):
        """Returns the line if a start is cold, or else the paths for which the copy answers otherwise."""
        command, *options = server(self.machine, START, ANSWER, json.dumps(paths), use.start, use.answer,
                                   self.inventory, **self.members)
        # An argument that names a file would make it count.
        command[command.index(json.dumps(paths))] = json.dumps(paths).replace("/", r"\u002f")
        variables = {**variables, "STASIS_ROOT": str(self.machine.folder / f"store-{next(self.numbers)}")}
        self.lay_out(paths, variables, use)
        line, _ = self.start_with_flag(command, options, variables)
        if ", and saved " not in line:
            return line
        for path in paths:
            use.change(self.file(path))
        before = {path: read(self.file(path)) for path in paths if self.file(path).exists()}
        line, restored = self.start_with_flag(command, options, variables)
        if not line.startswith("restored "):
            return line
        for path in set(paths) - set(before):
            self.file(path).unlink(missing_ok=True)
        for path, text in before.items():
            write(self.file(path), text)
        plain = self.start_plainly(command, variables)
        return [path for path, one, other in zip(paths, restored, plain, strict=True) if one != other]

    def find_differences(self, rows, use):
        samples = {pattern: self.sample(number, kind, pattern) for number, (kind, pattern) in enumerate(rows)}
        patterns = {path: pattern for pattern, (path, _) in samples.items()}
        variables = {name: value for _, more in samples.values() for name, value in more.items()}
        paths = list(patterns)
        while paths:
            result = self.compare(paths, variables, use)
            if not isinstance(result, str):
                return {patterns[path] for path in result}
            noticed = [path for path in paths if f" {path} " in result]
            check(noticed, f"expected one of the files in: {result}")
            paths = [path for path in paths if path not in noticed]
        return set()


@contextlib.contextmanager
def private_host(machine, is_engine):
    with (tempfile.NamedTemporaryFile(dir="/tmp") as unique,
          subprocess.Popen(["unshare", "--mount", "sh", "-c", PRIVATE_MACHINE], stdin=subprocess.PIPE,
                           stdout=subprocess.PIPE) as keeper):
        equal(keeper.stdout.readline(), b"ready\n")
        try:
            yield Host(machine, keeper.pid, f"{pathlib.Path(unique.name).name}-file", is_engine)
        finally:
            pathlib.Path(f"{unique.name}-file").unlink(missing_ok=True)


def listed_in_manual(heading):
    """The uses that may differ, for each pattern."""
    section = read(SOURCE / "docs/reference/exemptions.md").partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
    listed = {}
    for names, uses in re.findall(r"^\| (`.*?) \|.*\| (.*) \|$", section, re.MULTILINE):
        words = set(USES) if uses == "all" else set(uses.split(", "))
        equal(words - set(USES), set(), f"unknown uses for {names}")
        listed |= dict.fromkeys(re.findall("`([^`]+)`", names), words)
    return listed


def test_the_manual_has_the_patterns_of_the_table():
    equal(len(TABLE), read(SOURCE / "src/host/state/exemptions.def").count("\nEXEMPT("), "the rows that were parsed")
    equal(set(listed_in_manual("For any program")), {pattern for kind, pattern in TABLE if kind != "OF_ENGINE"})
    equal(set(listed_in_manual("For built-in engines")),
          {"*", *(pattern for kind, pattern in TABLE if kind == "OF_ENGINE")})


@pytest.mark.parametrize("use", USES)
@pytest.mark.long(but=["read", "missed", "listed", "locked", "rewritten"])
def test_what_differs_from_a_cold_start_is_what_the_manual_lists(machine, use):
    with private_host(machine, is_engine=False) as host:
        differing = host.find_differences([*TABLE, *(("", name) for name in ORDINARY)], USES[use])
    listed = {pattern for pattern, uses in listed_in_manual("For any program").items() if use in uses}
    equal((sorted(differing - listed), sorted(listed - differing)), ([], []), "not in the manual, and only there")


@pytest.mark.parametrize("use", USES)
@pytest.mark.long(but=["read"])
def test_the_same_for_an_engine(machine, use):
    rows = [*(row for row in TABLE if row[0] == "OF_ENGINE"), *(("", name) for name in ORDINARY)]
    with private_host(machine, is_engine=True) as host:
        differing = host.find_differences(rows, USES[use])
    manual = listed_in_manual("For built-in engines")
    listed = {pattern for _, pattern in rows if use in manual.get(pattern, manual["*"])}
    equal((sorted(differing - listed), sorted(listed - differing)), ([], []), "not in the manual, and only there")
