# SPDX-License-Identifier: Apache-2.0
"""How the servers of differential-servers/ are installed, and what people do to them between two starts.

A change is a function of this file with its arguments. It gets the folder of an installation first.
"""
import contextlib
import dataclasses
import os
import pathlib
import shlex
import shutil
import sqlite3
import sys

from harness import SOURCE, program, run

SERVERS = SOURCE / "tests/engines/differential-servers"
LOG = "server.log"
LIBRARY, LOADER_CACHE = "libfastmath.so.1", "ld.so.cache"
LIBRARY_FOLDERS = ["opt/new", "opt/old", "opt/last"]  # in the loader's order


@dataclasses.dataclass
class Deployment:
    command: list  # {root} is the folder of the installation, also in the variables
    files: list  # which it reads or looks for; each may be there or not
    needed: list = ()  # files that are always there
    folders: list = ()  # which can be removed or renamed
    links: dict = dataclasses.field(default_factory=dict)  # their possible targets; one that begins with / is absolute
    programs: list = ("server.py",)
    directory: str = "."
    has_state: bool = False
    empty_folders: list = ()  # at first
    variables: dict = dataclasses.field(default_factory=dict)
    downloads: list = ()  # files in a cache, which a start fetches from the folder `origin` if they are missing
    cached: list = ()  # other files in a cache; they never go, because no start would bring them back
    rotated_log: str = ""
    has_libraries: bool = False  # and so a cache of the loader, which follows each change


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


def cache(chance):
    downloads, others = ["model/weights.pt", "model/config.json"], ["tuning.json", "adapters/a.pt", "adapters/b.pt"]
    way = chance.choice(["HOME", "HF_HOME", "MODEL_CACHE_DIR", "--cache-dir", "--use-cache", "cache_server.py"])
    folder = "data/.cache" if way == "HOME" else "data"
    downloads, others = ([f"{folder}/{name}" for name in names] for names in (downloads, others))
    origins, arguments = [origin_of(name) for name in downloads], ["{root}/data", "model", "argument"]
    # The folder after these two words is no cache, so none of its files may be missing.
    if way == "cache_server.py":
        return Deployment(python(*arguments, script=way), downloads + others, origins, programs=[way])
    if way == "--use-cache":
        return Deployment(python(way, *arguments), downloads + others, origins)
    if way == "--cache-dir":
        return Deployment(python(way, *arguments), [], downloads=downloads, cached=others)
    return Deployment(python("model", way), [], variables={way: "{root}/data"}, downloads=downloads, cached=others)


def hard_link(chance):
    way = chance.choice(["removed", "kept", "descriptor", "symbolic"])
    return Deployment(python("hard_link", way), ["data/adapter"], ["data/model"], empty_folders=["work"])


def rotation(chance):
    folder = chance.choice([".", "logs"])
    return Deployment(python("rotation", folder), [], empty_folders=[folder], has_state=True,
                      rotated_log=f"{folder}/requests.log")


def library(chance):
    """The loader looks for it when the program asks, or before the program begins."""
    preloaded = ["env", f"LD_PRELOAD={LIBRARY}", *python("library", "preloaded")]
    command = chance.choice([python("library", "dlopen"), preloaded])
    return Deployment(command, [f"{folder}/{LIBRARY}" for folder in LIBRARY_FOLDERS[:2]],
                      empty_folders=LIBRARY_FOLDERS, has_libraries=True)


KINDS = [settings, state, sqlite, plugins, release, script, descriptors, cache, hard_link, rotation, library]


def origin_of(download):
    return f"origin/{os.path.basename(download)}"


def with_mount(*arguments):
    """Words before a command that sees this mount, as nobody else does."""
    return ["unshare", "--mount", "sh", "-c", f'mount {shlex.join(map(str, arguments))} && exec "$@"', "sh"]


def fill(path, value):
    if path.suffix == ".db":
        with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as database:
            journal = "wal" if path.stem == "wal" else "delete"
            database.executescript(f"pragma synchronous = off; pragma journal_mode = {journal};"
                                   f"create table if not exists users (name); insert into users values ('{value}')")
        return
    if path.name.endswith(".so.1"):
        built = pathlib.Path(program(f"tests/engines/{LIBRARY}")).read_bytes()
        path.write_bytes(built.replace(b"value=000", f"value={value}".encode())
                         .replace(LIBRARY.encode(), path.name.encode()))
        return
    path.write_text(f"#!/bin/sh\necho {value}\n" if path.name == "helper" else f"value={value}\n")
    path.chmod(0o755)


def forget_derived(path):
    """What belongs to the former file. Python would take a compiled module for a source of the same second."""
    for derived in [*path.parent.glob(f"__pycache__/{path.stem}.*"), *path.parent.glob(f"{path.name}-*")]:
        derived.unlink()


def install(root, name):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(SERVERS / ("server.py" if name.endswith(".py") else name), root / name)


def create_folder(root, name):
    (root / name).mkdir(parents=True, exist_ok=True)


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


def truncate_log(root, name):
    (root / name).write_text("")


def rotate_log(root, name, creates):
    """As logrotate does, with `create` or without it."""
    (root / name).rename(root / f"{name}.{1 + len(list(root.glob(f'{name}.*')))}")
    if creates:
        (root / name).touch()


def download(root, name):
    (root / name).parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(root / origin_of(name), root / name)


def update_download(root, name, value, function):
    """The origin follows, so a start that misses the file gets the same contents again."""
    write(root, origin_of(name), value)
    function(root, name, value)


def ldconfig(root):
    """It would also write to the machine's /var/cache/ldconfig."""
    run(*with_mount("-t", "tmpfs", "none", "/var/cache"), "/sbin/ldconfig", "-X", "-C", root / LOADER_CACHE,
        *(root / folder for folder in LIBRARY_FOLDERS))


def copy_again(root, name):
    """The same contents get another inode and time, as from a tool that deploys all files."""
    path = (root / name).resolve()
    shutil.copy(path, root / "copy")
    (root / "copy").rename(path)


def first_changes(deployment, chance, values):
    changes = [(install, name) for name in deployment.programs]
    changes += [(create_folder, name) for name in deployment.empty_folders]
    if deployment.rotated_log:  # it may list this folder, where a log of its first start would be new
        changes.append((append_to_log, LOG))
    changes += [(write, name, next(values)) for name in [*deployment.files, *deployment.cached]
                if chance.random() < (0.25 if deployment.has_libraries else 0.5)]
    changes += [(write, origin_of(name), next(values)) for name in deployment.downloads]
    changes += [(download, name) for name in deployment.downloads if chance.random() < 0.7]
    changes += [(write, name, next(values)) for name in deployment.needed]
    return changes + [(link, name, chance.choice(targets)) for name, targets in deployment.links.items()]


def existing(root, names):
    return [name for name in names if (root / name).exists()]


def random_change(deployment, root, chance, value):
    """One that is possible in the installation. Each function is as likely as any other."""
    optional, folders = existing(root, deployment.files), existing(root, deployment.folders)
    present = [*optional, *deployment.needed, *existing(root, deployment.cached)]
    absent = [name for name in [*deployment.files, *deployment.cached] if name not in present]
    switches = [(link, name, target) for name, targets in deployment.links.items() for target in targets
                if not os.readlink(root / name).endswith(target)]
    groups = [[(function, name, value) for name in present]
              for function in (write, write_with_same_time, replace, replace_by_link)]
    groups += 2 * [[(write, name, value) for name in absent], [(delete, name) for name in optional], switches]
    groups += [[(rename, name, f"{name}.{value}") for name in optional + folders],
               [(rename, name, other) for name in optional for other in absent
                if os.path.splitext(name)[1] == os.path.splitext(other)[1] != ""],
               [(delete_folder, name) for name in folders]]
    groups += [[(update_download, name, value, function) for name in existing(root, deployment.downloads)]
               for function in (write_with_same_time, replace)]
    groups.append([(update_download, name, value, write) for name in deployment.downloads])
    if deployment.rotated_log:
        groups.append([(rotate_log, deployment.rotated_log, creates) for creates in (True, False)])
    if deployment.has_libraries:  # only a new file tells what the loader's cache is worth
        groups += 6 * [[(write, name, value) for name in absent]]
    return chance.choice(chance.choice([group for group in groups if group]))


def harmless_changes_of_kind(deployment, root, value):
    downloads = existing(root, deployment.downloads)
    changes = [(delete, name) for name in downloads] + [(delete_folder, os.path.dirname(name)) for name in downloads]
    if deployment.rotated_log:
        changes += [(function, deployment.rotated_log) for function in (append_to_log, truncate_log)]
    if deployment.has_libraries:
        changes.append((write, f"{LIBRARY_FOLDERS[0]}/libslowmath.so.1", value))
        if existing(root, deployment.files):  # which the loader prefers
            changes.append((write, f"{LIBRARY_FOLDERS[-1]}/{LIBRARY}", value))
    return changes


def random_harmless_change(deployment, root, chance, value):
    """The server's own log grows or is emptied, there is a new one beside its script, or a file that it reads is
    copied again. A download goes, or the loader learns of a library that it will not load."""
    if (changes := harmless_changes_of_kind(deployment, root, value)) and chance.random() < 0.7:
        return chance.choice(changes)
    changes = [(append_to_log, LOG), (truncate_log, LOG)]
    if not deployment.rotated_log:
        changes.append((append_to_log, f"job-{value}.log"))
    if present := existing(root, [*deployment.files, *deployment.needed, *deployment.downloads, *deployment.cached]):
        name = chance.choice(present)
        if not name.endswith(".db"):  # SQLite does not write to a copy of the file that it has open
            changes.append((copy_again, name))
    return chance.choice(changes)
