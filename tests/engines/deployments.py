# SPDX-License-Identifier: Apache-2.0
"""How the servers of differential-servers/ are installed, and what people do to them between two starts.

A change is a function of this file with its arguments. It gets the folder of an installation first.
"""
import contextlib
import dataclasses
import os
import shutil
import sqlite3
import sys

from harness import SOURCE, program

SERVERS = SOURCE / "tests/engines/differential-servers"
LOG = "server.log"


@dataclasses.dataclass
class Deployment:
    command: list
    files: list  # which it reads or looks for; each may be there or not
    needed: list = ()  # files that are always there
    folders: list = ()  # which can be removed or renamed
    links: dict = dataclasses.field(default_factory=dict)  # their possible targets; one that begins with / is absolute
    programs: list = ("server.py",)
    directory: str = "."
    has_state: bool = False


def python(*arguments, script="server.py"):
    return [sys.executable, "-S", "-E", script, *arguments]


def settings(chance):
    return Deployment(python("settings", chance.choice(["in-place", "rename"])),
                      ["etc/app.conf", "local.conf", "maintenance", "etc/conf.d/a.conf", "etc/conf.d/b.conf"],
                      folders=["etc", "etc/conf.d"])


def state(chance):
    return Deployment(python("state", chance.choice(["in-place", "rename", "journal"])), ["data/users"],
                      folders=["data"], has_state=True)


def sqlite(chance):
    way = chance.choice(["open", "each-request", "wal", "wal-closed-at-the-end"])
    return Deployment(python("sqlite", way), ["wal.db" if "wal" in way else "app.db"], has_state=True)


def plugins(chance):
    way, files = chance.choice([
        ("folder", ["plugins/a.py", "plugins/b.py", "plugins/more/c.py"]),
        ("import", ["speedups.py", "user-site/speedups.py", "site/speedups.py", "site/extras/__init__.py"]),
        ("entry-points", ["site/a-1.dist-info/entry_points.txt", "site/a.py", "site/b-1.dist-info/entry_points.txt",
                          "user-site/a-2.dist-info/entry_points.txt", "user-site/a.py"])])
    return Deployment(python("plugins", way), files, folders=sorted({os.path.dirname(file) for file in files} - {""}))


def release(chance):
    """As Capistrano lays it out, with a key as in a volume of Kubernetes."""
    way, releases = chance.choice(["directory", "argument", "chdir"]), ["releases/1", "releases/2"]
    links = {"current": [*releases, "/releases/2", "stable"], "stable": releases,
             "shared/secret/..data": ["..1", "..2"], "shared/secret/key": ["..data/key"]}
    for folder in releases:
        links[f"{folder}/app.conf"] = ["../../shared/app.conf", "/shared/next.conf"]
        links[f"{folder}/secret"] = ["../../shared/secret"]
    return Deployment(python("release", way, script="current/server.py" if way == "argument" else "server.py"),
                      ["shared/app.conf", "shared/next.conf", "shared/secret/..1/key", "shared/secret/..2/key"],
                      [f"{folder}/rules.py" for folder in releases], links=links,
                      programs=[f"{folder}/server.py" for folder in (".", *releases)],
                      directory="current" if way == "directory" else ".")


def script(_):
    return Deployment(["./start.sh", program("tests/engines/differential-server")],
                      ["env.sh", "bin/helper", "local/bin/helper", "extra/banner", "blue/rendered",
                       "blue/parts/a.conf", "blue/parts/b.conf"], ["green/parts/a.conf", "blue/version"],
                      ["blue/parts", "extra", "local"], {"app": ["blue", "/blue", "green"]}, ["start.sh"])


def descriptors(_):
    return Deployment([program("tests/engines/differential-server")],
                      ["site/override.conf", "site/etc/debug", "site/closed", "site/pages/a.page", "site/pages/b.page",
                       "themes/dark/colours", "themes/light/colours"], ["site/etc/main.conf"],
                      ["site/pages", "themes/dark"], {"site/etc/theme": ["../../themes/dark", "/themes/light"]}, [])


KINDS = [settings, state, sqlite, plugins, release, script, descriptors]


def fill(path, value):
    if path.suffix == ".db":
        with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as database:
            journal = "wal" if path.stem == "wal" else "delete"
            database.executescript(f"pragma synchronous = off; pragma journal_mode = {journal};"
                                   f"create table if not exists users (name); insert into users values ('{value}')")
        return
    path.write_text(f"#!/bin/sh\necho {value}\n" if path.name == "helper" else f"value={value}\n")
    path.chmod(0o755)


def forget_derived(path):
    """What belongs to the former file. Python would take a compiled module for a source of the same second."""
    for derived in [*path.parent.glob(f"__pycache__/{path.stem}.*"), *path.parent.glob(f"{path.name}-*")]:
        derived.unlink()


def install(root, name):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(SERVERS / os.path.basename(name), root / name)


def write(root, name, value):
    """In place, if the file exists."""
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    fill(root / name, value)
    if name.endswith(".py"):
        forget_derived(root / name)


def write_with_same_time(root, name, value):
    """All values have the same length."""
    before = (root / name).stat()
    write(root, name, value)
    os.utime(root / name, ns=(before.st_atime_ns, before.st_mtime_ns))


def replace(root, name, value):
    new = root / "incoming" / os.path.basename(name)
    write(root, f"incoming/{new.name}", value)
    rename(root, new, name)
    new.parent.rmdir()


def replace_by_link(root, name, value):
    target = f"/elsewhere/{value}/{os.path.basename(name)}"
    write(root, target[1:], value)
    forget_derived(root / name)
    link(root, name, target)


def rename(root, name, new_name):
    (root / new_name).parent.mkdir(parents=True, exist_ok=True)
    (root / name).rename(root / new_name)
    forget_derived(root / name)
    forget_derived(root / new_name)


def delete(root, name):
    (root / name).unlink()
    forget_derived(root / name)


def delete_folder(root, name):
    shutil.rmtree(root / name)


def link(root, name, target):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    (root / "link").symlink_to(f"{root}{target}" if target.startswith("/") else target)
    (root / "link").rename(root / name)


def append_to_log(root, name):
    with (root / name).open("a") as log:
        log.write("a line\n")


def copy_again(root, name):
    """The same contents get another inode and time, as from a tool that deploys all files."""
    path = (root / name).resolve()
    shutil.copy(path, root / "copy")
    (root / "copy").rename(path)


def first_changes(deployment, chance, values):
    changes = [(install, name) for name in deployment.programs]
    changes += [(write, name, next(values)) for name in deployment.files if chance.random() < 0.5]
    changes += [(write, name, next(values)) for name in deployment.needed]
    return changes + [(link, name, chance.choice(targets)) for name, targets in deployment.links.items()]


def random_change(deployment, root, chance, value):
    """One that is possible in the installation. Each function is as likely as any other."""
    optional = [name for name in deployment.files if (root / name).exists()]
    present, absent = [*optional, *deployment.needed], [name for name in deployment.files if name not in optional]
    folders = [name for name in deployment.folders if (root / name).exists()]
    switches = [(link, name, target) for name, targets in deployment.links.items() for target in targets
                if not os.readlink(root / name).endswith(target)]
    groups = [[(function, name, value) for name in present]
              for function in (write, write_with_same_time, replace, replace_by_link)]
    groups += 2 * [[(write, name, value) for name in absent], [(delete, name) for name in optional], switches]
    groups += [[(rename, name, f"{name}.{value}") for name in optional + folders],
               [(rename, name, other) for name in optional for other in absent
                if os.path.splitext(name)[1] == os.path.splitext(other)[1] != ""],
               [(delete_folder, name) for name in folders]]
    return chance.choice(chance.choice([group for group in groups if group]))


def random_harmless_change(deployment, root, chance, value):
    """The server's own log grows, there is a new one beside a file that it reads, or such a file is copied again."""
    changes = [(append_to_log, LOG), (append_to_log, f"job-{value}.log")]
    if present := [name for name in [*deployment.files, *deployment.needed] if (root / name).exists()]:
        name = chance.choice(present)
        changes.append((append_to_log, os.path.join(os.path.dirname(name), f"job-{value}.log")))
        if not name.endswith(".db"):  # SQLite does not write to a copy of the file that it has open
            changes.append((copy_again, name))
    return chance.choice(changes)
