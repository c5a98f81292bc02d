# SPDX-License-Identifier: Apache-2.0
"""The commands of the manual's pages, as they are printed, and the output that the pages show."""
import dataclasses
import re

from harness.checks import check
from harness.processes import run
from harness.programs import SOURCE

SEPARATOR = "-- the next command --"
# What differs from run to run: sizes, times, and words with a digit, such as ids and names of pods.
AMOUNT = r"[\d.]+ (?:(?:[KMGT]i?)?B|ms|s|min(?: \d+ s)?)\b"
VARYING = re.compile(rf"(…|\s+|{AMOUNT}|[\w.@:-]*\d[\w.@:-]*)")


@dataclasses.dataclass
class Example:
    command: str
    output: str = ""


def blocks_of(page, title):
    """(language, text) of each block of code in a section, or in the whole page. Not those in quoted boxes."""
    blocks, level = [], 0 if title is None else None
    for heading, name, language, text in re.findall(r"(?ms)^(#+) ([^\n]*)$|^```(\w*)\n(.*?)^```$",
                                                    (SOURCE / "docs" / page).read_text()):
        if level is None:
            level = len(heading) if heading and name == title else None
        elif not heading:
            blocks.append((language, text))
        elif len(heading) <= level:
            break
    check(level is not None, f"expected a section {title!r} in docs/{page}")
    return blocks


def examples_of(page, title=None):
    """Each command in one line. In a `console` block it follows "$ ", and the lines below it are its output."""
    examples = []
    for language, text in blocks_of(page, title):
        for line in re.sub(r"\\\n +", "", text).splitlines():
            if language == "sh" or language == "console" and line.startswith("$ "):
                examples.append(Example(line.removeprefix("$ ")))
            elif language == "console":
                examples[-1].output += line + "\n"
    return examples


def commands_of(page, title=None):
    return [example.command for example in examples_of(page, title)]


def pattern_of(line):
    """The page writes "…" for what it leaves out."""
    parts = VARYING.split(line.strip())
    parts[::2] = map(re.escape, parts[::2])
    parts[1::2] = (".*" if part == "…" else r"\s+" if part.isspace() else AMOUNT if " " in part else r"\S+"
                   for part in parts[1::2])
    return re.compile("".join(parts))


def expect_output(example, printed):
    """Each line that the page shows was printed, in that order."""
    lines = iter(printed.splitlines())
    for shown in example.output.splitlines():
        pattern = pattern_of(shown)
        check(shown.strip() in ("", "…") or any(pattern.fullmatch(line.strip()) for line in lines),
              f"the manual shows\n{shown}\nfor `{example.command}`, which printed\n{printed}")


class Session:
    """Examples that have run in one shell, in the top folder of the source. Each of them has to succeed, and to
    print what its page shows. `adapt` puts the names of the test into a command. The script and all temporary files
    are in `folder`. `shell` runs that script on another machine instead."""

    def __init__(self, examples, folder, timeout, adapt=str, shell=None):
        commands = [adapt(example.command) for example in examples]
        script = folder / "pasted"
        script.write_text("".join(f"echo '{SEPARATOR}'\n{command}\n" for command in commands))
        done = shell(script) if shell else run(
            "env", f"TMPDIR={folder}", "bash", "-ec", "exec 2>&1; set -o pipefail; . \"$0\"", script,
            cwd=SOURCE, check=False, timeout=timeout)
        self.steps = list(zip(commands, done.stdout.split(f"{SEPARATOR}\n")[1:]))
        check(done.returncode == 0, f"expected status 0, seen {done.returncode} at the end of:\n{self}")
        for example, (_, printed) in zip(examples, self.steps):
            expect_output(example, printed)

    def __str__(self):
        return "".join(f"$ {command}\n{output}" for command, output in self.steps)

    def outputs_of(self, part):
        """What each command has printed that contains `part`."""
        return [output for command, output in self.steps if part in command]
