# SPDX-License-Identifier: Apache-2.0
"""The rules for what a start of the flag depends on (docs/reference/read-files.md). differential.py mixes changes."""
import contextlib
import json
import os
import pathlib
import re
import shlex
import signal
import sys
import tempfile

import pytest
from auto_start import Start, expect_restored, expect_saved, expect_unsaved, serve_once, vllm
from python_server import server, write

from harness import check, contains, equal, run, wait_until
from harness.fault_points import is_stopped

pytestmark = pytest.mark.usefixtures("own_network")


@pytest.fixture(name="home")
def home_folder():
    """Outside the temporary directories."""
    with tempfile.TemporaryDirectory(prefix="stasis-home.", dir="/var/lib") as folder:
        os.chmod(folder, 0o755)
        yield pathlib.Path(folder).resolve()


def shell(home, command):
    run("sh", "-ec", f"cd {home}; {command}")


def find_recorder(machine):
    """It is a fork of snapshotctl, and has its arguments."""
    for process in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            name, arguments = (process / "comm").read_bytes(), (process / "cmdline").read_bytes()
            if name == b"stasis-recorder\n" and bytes(machine.folder) in arguments:
                return process
    return None


@contextlib.contextmanager
def stopped_recorder(machine):
    """Like stopped_at(), for a process that is not below the command."""
    recorder = int(wait_until(lambda: find_recorder(machine), "the recorder").name)
    wait_until(lambda: is_stopped(recorder), "the recorder at its fault point")
    yield
    os.kill(recorder, signal.SIGCONT)


# What is there first, what the start does, the change, and what the line says.
CHANGES = {
    "a key is deleted": ("echo k > key", "os.system('cat key')", "rm key", "/key is gone"),
    "a file appears": ("true", "os.path.exists('a/b/state')", "mkdir -p a/b; touch a/b/state", "/a/b/state is new"),
    "a marker is removed": ("touch off", "os.path.exists('off')", "rm off", "/off is gone"),
    "a link is switched": ("mkdir 1 2; ln -s 1 current", "os.chdir('current')", "ln -sfn 2 current",
                           "/current leads to 2 now, and no longer to 1"),
    "a listed folder grows": ("mkdir d", "os.listdir(os.dup(os.open('d', os.O_RDONLY)))", "touch d/new",
                              "/d/new is new"),
    "its own file is edited": ("true", "pathlib.Path('own').write_text('a')", "echo b > own",
                               "/own has changed since the workload wrote it"),
    "its own folder is removed": ("true", "os.makedirs('d', exist_ok=True)", "rmdir d", "/d is gone"),
    "a journal appears": ("true", "os.path.exists('events.log') and read('events.log')", "echo a > events.log",
                          "/events.log is new"),
    "a folder named cache": ("mkdir cache; echo a > cache/x", "read('cache/x')", "echo b > cache/x",
                             "/cache/x has changed"),
    "a journal is read": ("touch events.log", "journal = open('events.log', 'a+'); journal.seek(0); journal.read()",
                          "echo a >> events.log", "/events.log "),
    "a journal is listed": ("mkdir db", "os.listdir('db'); journal = open('db/000003.log', 'w')",
                            "echo a >> db/000003.log", "/db/000003.log has changed"),
    "a file was only looked at": ("echo a > source", "os.stat('source')", "echo b > source", "/source has changed"),
    "a token in a cache": ("mkdir .cache; echo a > .cache/token", "read('.cache/' + 'token')", "echo b > .cache/token",
                           "/.cache/token has changed"),
    "weights in a cache": ("mkdir .cache; echo a > .cache/a.pt", "read('.cache/' + 'a.pt')", "echo b > .cache/a.pt",
                           "/.cache/a.pt has changed"),
    "a log is rotated": ("true", "log = open('app.log', 'a')", "mv app.log app.log.1; touch app.log",
                         "/app.log has been replaced"),
    "a small library is deleted": ("echo a > a.so", "code = os.path.exists('a.so') and map_file('a.so', 5)", "rm a.so",
                                   "/a.so is missing"),
    "a token": ("echo eyJa > token", "read('token')", "echo eyJb > token", "/token has changed"),
    "a file that is touched first": ("echo a > env", "os.system('touch env'); read('env')", "echo b > env",
                                     "/env has changed"),
    "a log is listed": ("mkdir d", "os.listdir('d')", "touch d/new.log", "/d/new.log is new"),
    "a journal among logs": ("mkdir logs; touch logs/a", "open('logs/a', 'a+').close()", "echo a >> logs/a",
                             "/logs/a "),
    "a folder is closed": ("mkdir d", "os.access('d', os.W_OK)", "chmod 555 d", "/d has another owner or other"),
    "a folder is another's lock": ("true", "os.makedirs('d', exist_ok=True)", "rmdir d; mkdir d",
                                   "/d has been created by another program"),
    "an interpreter": ("cp /bin/true a; cp /bin/true b; ln -s a tool; echo \"#!$PWD/tool\" > script; chmod +x script",
                       "os.system('./script')", "ln -sfn b tool", "/tool leads to b now"),
    "a name that is not UTF-8": ("mkdir d", "os.listdir('d')", "touch d/$(printf '\\377')", "/d/"),
    "a byte of a large file": ("truncate -s 80M large", "open('large').close()",
                               "cp large new; echo a | dd of=new bs=1 seek=9999 conv=notrunc 2>&1; mv new large",
                               "/large has changed"),
}


@pytest.mark.parametrize("change", CHANGES)
@pytest.mark.long(but=["a key is deleted", "a log is rotated"])
def test_the_line_names_the_difference(machine, home, change):
    before, start, after, why = CHANGES[change]
    shell(home, before)
    command = server(machine, start, "''")
    expect_saved(machine, *command, cwd=home)
    expect_restored(machine, *command, cwd=home)
    shell(home, after)
    expect_saved(machine, *command, why=f": {home}{why}", cwd=home)


def test_a_deleted_key_that_was_open_does_not_come_back(machine, home):
    write(home / "key", "secret")
    command = server(machine, "key = open('key') if os.path.exists('key') else None", "key.read() if key else 'none'")
    equal(expect_saved(machine, *command, cwd=home), "secret")
    (home / "key").unlink()
    equal(expect_saved(machine, *command, why=f"{home}/key is gone", cwd=home), "none")
    equal(os.listdir(home), [])


@pytest.mark.long
@pytest.mark.parametrize("path, waits", [("/etc/passwd", False), ("key", True)])
def test_a_restore_compares_first_only_if_it_could_bring_a_file_back(machine, home, path, waits):
    write(home / "key", "secret")
    expect_saved(machine, *server(machine, f"kept = open('{path}')", "''"), cwd=home)
    manifest, = machine.folder.glob("store/auto-*/versions/1/manifest.json")
    equal(json.loads(manifest.read_text())["start_record"], {"open": waits})


@pytest.mark.long
def test_a_file_that_becomes_readable(machine, home):
    shell(home, "echo a > settings; chmod 600 settings")
    machine.folder.chmod(0o755)
    (_, *arguments), *options = server(machine, "has = os.access('settings', os.R_OK)", "has")
    command = ["/usr/bin/python3", *arguments], "--user", "nobody", *options
    equal(expect_saved(machine, *command, cwd=home), False)
    equal(expect_restored(machine, *command, cwd=home), False)
    shell(home, "chmod 644 settings")
    equal(expect_saved(machine, *command, why="settings has another owner or other permissions", cwd=home), True)


def test_harmless_changes_cost_no_cold_start(machine, home):
    shell(home, "mkdir -p data/kernels .cache/hub/models--a--b 1; ln -s 1 current; echo a > settings; echo a > 1/beat;"
                "echo a > data/kernels/k; echo a > .cache/hub/models--a--b/config.json; echo a > app.log")
    command = server(machine, """
import importlib.util; sys.path.append('.'); importlib.util.find_spec('plugin'); read('settings')
for folder in 'current', 'data/kernels', '.cache/hub/models--a--b': list(map(read, pathlib.Path(folder).iterdir()))
os.listdir('.cache/hub')
os.makedirs('new/.cache/x'); os.makedirs('logs', exist_ok=True)
pathlib.Path('new/.cache/x', 'y').write_text('a'); pathlib.Path('app.pid').write_text('1')
pathlib.Path('temporary').write_text('a'); os.remove('temporary')
logs = open('logs/output', 'w'), open('logs/app.log', 'a'), open('app.log', 'a'); open('requests', 'a').close()
""", "''", mayDiffer=["current/beat", "*.tmp"])
    more = {"cwd": home, "variables": {"TRITON_CACHE_DIR": str(home / "data/kernels")}}
    expect_saved(machine, *command, **more)
    shell(home, "cp settings new/s; mv new/s settings; rm -r new app.pid .cache/hub/models--a--b;"
                "mkdir __pycache__; mkfifo pipe;"
                "for name in 1/beat data/kernels/k app.log app.log.1 slurm-7.out requests a.tmp;"
                "do echo b >> $name; done")
    expect_restored(machine, *command, **more)


def test_a_start_that_compiles_in_the_temporary_folder(machine, home):
    # It lists the folder as nvcc does, needs one in it as CuTe DSL does, and deletes a library as TileLang does.
    shell(home, "mkdir -p tmp/user/kernels tmp/old; echo a > tmp/settings")
    command = server(machine, """
read('tmp/settings'); os.listdir('tmp'); os.makedirs('tmp/user/kernels', exist_ok=True)
os.mkdir('tmp/build'); os.path.exists('tmp/build/a.so'); pathlib.Path('tmp/build/a.so').write_text('a')
code = map_file('tmp/build/a.so', 5); os.remove('tmp/build/a.so'); os.rmdir('tmp/build')
""", "[chr(code[0]), os.path.isdir('tmp/user/kernels')]")
    more = {"cwd": home, "variables": {"TMPDIR": str(home / "tmp")}}
    expect_saved(machine, *command, **more)
    shell(home, "rm -r tmp/user tmp/old; touch tmp/new")
    equal(expect_restored(machine, *command, **more), ["a", True])
    shell(home, "echo b > tmp/settings")
    expect_saved(machine, *command, why=f"{home}/tmp/settings has changed", **more)


@pytest.mark.long
def test_a_temporary_folder_of_another_user_has_to_exist(machine, home):
    shell(home, "mkdir -p tmp/shared/own; chown nobody tmp/shared")
    command = server(machine, "os.makedirs('tmp/shared/own', exist_ok=True)", "''")
    more = {"cwd": home, "variables": {"TMPDIR": str(home / "tmp")}}
    expect_saved(machine, *command, **more)
    shell(home, "rm -r tmp/shared")
    expect_saved(machine, *command, why="/tmp/shared", **more)


@pytest.mark.long
def test_a_deleted_library_in_a_listed_folder(machine, home):
    # CRIU creates its folder again, so the record is compared before that.
    command = server(machine, "os.listdir('.'); os.mkdir('build'); pathlib.Path('build/a.so').write_text('a');"
                              "code = map_file('build/a.so', 5); os.remove('build/a.so'); os.rmdir('build')", "''")
    expect_saved(machine, *command, cwd=home)
    manifest, = machine.folder.glob("store/auto-*/versions/1/manifest.json")
    equal(json.loads(manifest.read_text())["start_record"], {"open": True})
    expect_restored(machine, *command, cwd=home)


@pytest.mark.long
def test_an_installed_module_counts_once_it_is_imported(machine, home):
    shell(home, f"mkdir site-packages; cd site-packages; echo a=1 | tee used.py > unused.py; mkdir a.dist-info;"
                f"touch -d yesterday *.py a.dist-info/RECORD;"
                f"{sys.executable} -m compileall -q .")
    command = server(machine, "read('site-packages/a.dist-info/RECORD'); os.stat('site-packages/unused.py');"
                              "sys.path.append('site-packages'); import used", "used.a")
    expect_saved(machine, *command, cwd=home)
    shell(home, "echo a=22 > site-packages/unused.py")
    equal(expect_restored(machine, *command, cwd=home), 1)
    shell(home, "echo a=22 > site-packages/used.py")
    equal(expect_saved(machine, *command, why="/used.py has changed", cwd=home), 22)


@pytest.mark.long
def test_ten_times_the_files_of_a_cuda_installation(machine, home):
    # The start looks at them faster than they are recorded.
    for number in range(420000):
        if number % 100 == 0:
            (home / f"site-packages/{number // 100}").mkdir(parents=True)
        os.mknod(f"{home}/site-packages/{number // 100}/{number}.h")
    write(home / "site-packages/a.dist-info/RECORD", "")
    command = server(machine, """
read('site-packages/a.dist-info/RECORD')
for number in range(420000):
    name = f'site-packages/{number // 100}/{number}.h'
    os.path.exists(name) if number % 4 else os.close(os.open(name, os.O_RDONLY))
""", "''")
    expect_saved(machine, *command, cwd=home)
    expect_restored(machine, *command, cwd=home)
    (home / "site-packages/4199/419999.h").unlink()
    expect_saved(machine, *command, why="/419999.h is gone", cwd=home)


@pytest.mark.long
def test_an_engine_ignores_other_files_in_its_working_directory(machine, home):
    script = machine.folder / "serve"
    write(script, f"#!/bin/sh\n{sys.executable} -Sc 'import json'; echo $$ > kernel; exec {shlex.join(vllm())}\n")
    script.chmod(0o755)
    command = [script], "--engine", "vllm"
    expect_saved(machine, *command, cwd=home)
    shell(home, "rm kernel; mkdir runs; touch results.json")
    expect_restored(machine, *command, cwd=home)
    shell(home, "touch runs/__init__.py")
    expect_saved(machine, *command, why=f"{home}/runs is new", cwd=home)


@pytest.mark.long
@pytest.mark.parametrize("step, change, why", [("ls *.gguf", "touch b.gguf", "b.gguf is new"),
                                               ("touch env; . ./env", "echo A=2 > env", "env has changed"),
                                               ("test -e a.gguf && touch a.gguf", "rm a.gguf", "a.gguf is gone"),
                                               ("cat token", "echo b > token", "token has changed")],
                         ids=["lists", "touches", "marks", "token"])
def test_the_script_of_an_engine_has_inputs_like_any_other(machine, home, step, change, why):
    shell(home, "touch a.gguf; echo A=1 > env; echo a > token")
    script = machine.folder / "serve"
    write(script, f"#!/bin/sh\n{step}; exec {shlex.join(vllm())}\n")
    script.chmod(0o755)
    command = [script], "--engine", "vllm"
    expect_saved(machine, *command, cwd=home)
    expect_restored(machine, *command, cwd=home)
    shell(home, change)
    expect_saved(machine, *command, why=f"{home}/{why}", cwd=home)


@pytest.mark.parametrize("start, order", [
    ("known = os.listdir('tmp/shop')", "open(f'tmp/shop/{len(known)}', 'w').close()"),
    ("known = read('tmp/shop/state') if os.path.exists('tmp/shop/state') else ''",
     "pathlib.Path('tmp/shop/state').write_text(known + 'a')"),
    ("state = open('tmp/shop/state', 'a+'); state.seek(0); known = state.read(); state.close()",
     "pathlib.Path('tmp/shop/state').write_text(known + 'a')"),
    # The start has made the page dirty, so a later write changes no time.
    ("state = open('tmp/shop/state', 'a+b'); state.truncate(2); pages = mmap.mmap(state.fileno(), 2); pages[1] = 1;"
     "known = 'a' * pages[0]", "pages.write(b'\\1')")], ids=["listed", "missed", "created", "mapped"])
@pytest.mark.long(but=["created"])
def test_state_in_a_temporary_folder_that_the_start_has_created(machine, home, start, order):
    shell(home, "mkdir tmp")
    command = server(machine, f"os.makedirs('tmp/shop', exist_ok=True); {start}", f"({order}, len(known))[1]")
    more = {"cwd": home, "variables": {"TMPDIR": str(home / "tmp")}}
    equal(expect_saved(machine, *command, **more), 0)
    shell(home, "rm -r tmp/shop")
    equal(expect_restored(machine, *command, **more), 0)
    line, known = serve_once(machine, *command, **more)
    equal(known, 1, f"the orders that are known after: {line}")
    equal(os.listdir(home / "tmp"), ["shop"])


@pytest.mark.long
def test_temporary_files_that_only_a_reboot_removes(machine, home):
    # As vLLM's lock of a download, a folder for uploads, and the metrics of a server that was killed.
    shell(home, "mkdir tmp; touch -d yesterday tmp/model.lock")
    command = server(machine, """
import tempfile
os.close(os.open('tmp/model.lock', os.O_RDWR | os.O_CREAT)); os.mkdir('tmp/uploads')
metrics = open(tempfile.mkdtemp() + '/counter', 'a+')
""", "print(1, file=metrics, flush=True)")
    more = {"cwd": home, "variables": {"TMPDIR": str(home / "tmp")}}
    expect_saved(machine, *command, **more)
    expect_restored(machine, *command, **more)
    shell(home, "rm -r tmp/*")
    for _ in "after the reboot", "once more":
        expect_restored(machine, *command, **more)


@pytest.mark.long
def test_a_temporary_folder_that_the_start_empties(machine, home):
    shell(home, "mkdir -p tmp/metrics; touch tmp/metrics/counter")
    command = server(machine, "import shutil; shutil.rmtree('tmp/metrics'); os.mkdir('tmp/metrics');"
                              "counter = open('tmp/metrics/counter', 'a+')", "print(1, file=counter, flush=True)")
    more = {"cwd": home, "variables": {"TMPDIR": str(home / "tmp")}}
    expect_saved(machine, *command, **more)
    expect_restored(machine, *command, **more)


def write_weights(path):
    """A sparse file of 201 tensors of 512 KiB, as many as a classifier has."""
    size = 512 << 10
    header = json.dumps({str(n): {"data_offsets": [n * size, (n + 1) * size]} for n in range(201)}).encode()
    path.write_bytes(len(header).to_bytes(8, "little") + header)
    os.truncate(path, path.stat().st_size + 201 * size)


def test_large_files_are_compared_by_their_contents_alone(machine, home):
    shell(home, "truncate -s 80M index")
    write_weights(home / "weights")
    command = server(machine, "[open(name).close() for name in ('index', 'weights')]", "''")
    expect_saved(machine, *command, cwd=home)
    shell(home, "cp index new; mv new index; touch weights")
    expect_restored(machine, *command, cwd=home)

    # No sample of the recorder has this tensor, and none at all has this byte.
    shell(home, "cp weights new; yes | head -c 512K | dd of=new bs=512K seek=199 conv=notrunc 2>&1;"
                "mv new weights; echo a | dd of=index bs=1 seek=9999 conv=notrunc 2>&1")
    expect_saved(machine, *command, why="2 files differ", cwd=home)
    shell(home, "echo a | dd of=weights bs=1 seek=99999 conv=notrunc 2>&1")
    expect_saved(machine, *command, why=f"{home}/weights has changed", cwd=home)


@pytest.mark.long
def test_a_file_that_is_too_large_to_be_hashed_needs_its_time(machine, home):
    shell(home, "truncate -s 17G index")
    command = server(machine, "open('index').close()", "''")
    expect_saved(machine, *command, cwd=home)
    shell(home, "cp -p index new; mv new index")
    expect_restored(machine, *command, cwd=home)
    shell(home, "touch index")
    expect_saved(machine, *command, why="index has another time, and is too large to be compared whole", cwd=home)


def read_record(machine):
    """What is expected of each path and why, for the only snapshot."""
    snapshot, = machine.must("list")["snapshots"]
    record = machine.must("inspect", snapshot["id"], "--reads")
    return {row["path"]: (row["expected"], row["why"], row["optional"]) for row in record["paths"]}


@pytest.mark.long
def test_a_snapshot_has_only_the_size_of_a_file_that_the_workload_cannot_read(machine, home):
    shell(home, "echo a > secret; chmod 600 secret")
    machine.folder.chmod(0o755)
    (_, *arguments), *options = server(machine, "size = os.stat('secret').st_size", "size")
    command = ["/usr/bin/python3", *arguments], "--user", "nobody", *options
    equal(expect_saved(machine, *command, cwd=home), 2)
    equal(read_record(machine)[f"{home}/secret"], ("same size", "looked at", False))
    shell(home, "echo b > secret")
    equal(expect_restored(machine, *command, cwd=home), 2)
    shell(home, "echo bb > secret")
    equal(expect_saved(machine, *command, why="secret has changed", cwd=home), 3)


@pytest.fixture(name="memory_limit")
def file_of_memory_limit():
    """That of a new control group."""
    own = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    above, name = (f"memory{own['memory']}", "memory.limit_in_bytes") if "memory" in own else ("", "memory.max")
    try:
        group = pathlib.Path(tempfile.mkdtemp(prefix="stasis-test.", dir=f"/sys/fs/cgroup/{above}"))
    except OSError as error:
        pytest.skip(f"can't create a control group: {error}")
    try:
        if not (group / name).exists():
            pytest.skip("new control groups have no limit of memory")
        yield group / name
    finally:
        wait_until(lambda: run("rmdir", group, check=False).returncode == 0, "the end of the control group")


@pytest.mark.parametrize("reads", [True, False], ids=["read", "unread"])
@pytest.mark.long(but=["read"])
def test_a_memory_limit_counts_if_the_start_has_read_it(memory_limit, machine, home, reads):
    command = server(machine, f"heap = read('{memory_limit}').strip()" if reads else "heap = ''", "heap")
    more = {"cwd": home, "before": ("sh", "-c", 'echo $$ > "$0"; exec "$@"', memory_limit.with_name("cgroup.procs"))}
    memory_limit.write_text("400M")
    expect_saved(machine, *command, **more)
    expect_restored(machine, *command, **more)
    memory_limit.write_text("800M")
    if reads:
        equal(expect_saved(machine, *command, why="memory limit, which was 400.0 MiB and is 800.0 MiB now", **more),
              str(800 << 20))
    else:
        expect_restored(machine, *command, **more)


def test_inspect_shows_the_record(machine, home):
    shell(home, "mkdir -p plugins .cache .triton tmp; echo a | tee settings .cache/model .triton/kernel > beat")
    command = server(machine, """
list(map(read, ['settings', '.cache/' + 'model', '.triton/' + 'kernel', 'beat'])); os.listdir('plugins')
os.path.exists('off\\033'); os.mkdir('tmp/work'); log = open('log', 'a')
""", "''", mayDiffer=["beat"])
    expect_saved(machine, *command, cwd=home, variables={"TMPDIR": str(home / "tmp")})
    equal({path.removeprefix(f"{home}/"): row for path, row in read_record(machine).items() if f"{home}/" in path}, {
        "settings": ("same contents", "read", False),
        "plugins": ("same names", "listed", False),
        "off\033": ("missing", "looked for", False),
        "log": ("not rotated", "written; a log", True),
        "tmp/work": ("a folder", "created; a restore creates it", True),
        ".cache/model": ("same contents", "read; in a download cache", True),
        ".triton/kernel": ("anything", "a compile cache, for Triton", False),
        "beat": ("anything", "allowed to differ", False)})
    snapshot, = machine.must("list")["snapshots"]
    text = run(*(word for word in machine.command("inspect", snapshot["id"], "--reads") if word != "--json")).stdout
    check(re.search(rf"\nmissing +looked for +{home}/off\\x1b\n", text), text[-2000:])


@pytest.mark.parametrize("start", ["first = not os.path.exists('mark'); first and open('mark', 'w').close()",
                                   "try: first = not open('mark', 'x').close()\nexcept OSError: first = False"],
                         ids=["looks", "exclusive"])
@pytest.mark.long(but=["looks"])
def test_a_first_start_does_not_stand_for_the_later_ones(machine, home, start):
    command = server(machine, start, "first")
    contains(expect_unsaved(machine, *command, why=f"{home}/mark was created by the start", cwd=home),
             "The next start tries again", "`mayDiffer`")
    equal(expect_saved(machine, *command, cwd=home), False)
    equal(expect_restored(machine, *command, cwd=home), False)


def test_an_open_database_is_not_exchanged_for_a_copy(machine, home):
    def database(path):
        start = f"import sqlite3; db = sqlite3.connect('{path}'); db.execute('create table if not exists t(a)')"
        return server(machine, start, "(db.execute('insert into t values (1)'), db.rollback(), 'written')[2]")

    equal(expect_saved(machine, *database("app.db"), cwd=home), "written")
    shell(home, "cp app.db copy; mv copy app.db")
    equal(expect_saved(machine, *database("app.db"), why="app.db has been replaced", cwd=home), "written")
    equal(expect_restored(machine, *database("app.db"), cwd=home), "written")
    expect_unsaved(machine, *database(machine.folder / "app.db"), why="to which SQLite would not write", cwd=home)


@pytest.mark.long(but=["appends"])
@pytest.mark.parametrize("start", ["count = int(read('count')) + 1; pathlib.Path('count').write_text(str(count))",
                                   "open('count', 'a').write('0'); count = len(read('count')) - 1"],
                         ids=["overwrites", "appends"])
def test_a_start_that_counts_is_saved_only_if_that_may_differ(machine, home, start):
    write(home / "count", "0")
    contains(expect_unsaved(machine, *server(machine, start, "count"), cwd=home,
                            why=f"{home}/count was changed by the start after it had read it"), "`mayDiffer`")
    command = server(machine, start, "count", mayDiffer=["count"])
    equal(expect_saved(machine, *command, cwd=home), 2)
    equal(expect_restored(machine, *command, cwd=home), 2)


def test_a_start_that_writes_its_open_databases_gets_advice_that_helps(machine, home):
    shell(home, "echo a | tee a.db > b.db")
    start = "files = [open(name, 'r+') for name in ('a.db', 'b.db')]; [print(1, file=f, flush=True) for f in files]"
    line = expect_unsaved(machine, *server(machine, start, "''"), why="2 files differ", cwd=home)
    contains(line, f"{home}/a.db was changed", f"{home}/b.db was changed", "after it is ready")
    check("mayDiffer" not in line, line)


@pytest.mark.long
def test_a_log_that_is_open_for_reading_too_may_be_allowed_to_differ(machine, home):
    shell(home, "echo a > app.log")
    start = "log = open('app.log', 'a+'); print(1, file=log, flush=True)"
    contains(expect_unsaved(machine, *server(machine, start, "''"), why="app.log was changed", cwd=home), "`mayDiffer`")
    command = server(machine, start, "print(2, file=log, flush=True)", mayDiffer=["app.log"])
    expect_saved(machine, *command, cwd=home)
    expect_restored(machine, *command, cwd=home)


def test_a_start_that_uses_the_name_of_its_machine(machine, home):
    def on(name):
        return {"cwd": home, "before": ("unshare", "--uts", "sh", "-c", f'hostname {name}; exec "$@"', "sh")}

    shell(home, "echo chat > gpu-a.json; echo embeddings > gpu-b.json")
    command = server(machine, "model = read(os.uname().nodename + '.json').strip()", "model")
    equal(expect_saved(machine, *command, **on("gpu-a")), "chat")
    equal(expect_restored(machine, *command, **on("gpu-a")), "chat")
    equal(expect_saved(machine, *command, why=f"gpu-a in {home}/gpu-a.json", **on("gpu-b")), "embeddings")


@pytest.mark.long
def test_an_installed_file_may_be_called_like_the_machine(machine, home):
    write(home / "site-packages/gpu.py", "")
    command = server(machine, "read('site-packages/g' + 'pu.py')", "''")
    for name, expect in ("gpu", expect_saved), ("other", expect_restored):
        expect(machine, *command, cwd=home,
               before=("unshare", "--uts", "sh", "-c", f'hostname {name}; exec "$@"', "sh"))


def test_a_start_whose_recorder_is_late_is_not_saved(machine, home):
    shell(home, "mkfifo go")
    start = Start(machine, *server(machine, "read('go')", "''"), cwd=home,
                  variables={"STASIS_FAULT": "recorder-begin:stop"})
    with open(home / "go", "w", encoding="ascii"), stopped_recorder(machine):
        pass
    contains(start.line(), "Not saved: The recorder was not ready", "[reads-unknown]")


INCOMPLETE = {
    "chroot": ("os.fork() or (os.chroot('.'), os._exit(0)); os.wait()", "has changed its root directory"),
    "unknown folder": ("import socket; a, b = socket.socketpair(); socket.send_fds(a, [b'x'], [os.open('.', 0)]);"
                       "os.access('x', 0, dir_fd=socket.recv_fds(b, 1, 1)[1][0])", "whose path is not known"),
    "too many paths": ("[os.access(str(n), 0) for n in range(1010000)]", "The start has used "),
}


@pytest.mark.parametrize("cause", INCOMPLETE)
@pytest.mark.long(but=["chroot"])
def test_a_start_without_a_complete_record_is_not_saved(machine, home, cause):
    start, why = INCOMPLETE[cause]
    contains(expect_unsaved(machine, *server(machine, start, "''"), why=why, cwd=home), "[reads-unknown]")


@pytest.mark.long(but=["outrun"])
@pytest.mark.parametrize("loss", ["killed", "outrun"])
def test_a_start_whose_recorder_fails_is_not_saved(machine, home, loss):
    shell(home, "mkfifo done")
    lookups = "[os.access('x', 0) for _ in range(250000)]; read('done')" if loss == "outrun" else ""
    start = Start(machine, *server(machine, lookups, "''"), cwd=home,
                  variables={"STASIS_FAULT": "recorder-ready:" + ("stop" if loss == "outrun" else "kill")})
    if loss == "outrun":
        with open(home / "done", "w", encoding="ascii"), stopped_recorder(machine):
            pass
    contains(start.line(), "does not answer" if loss == "killed" else "faster than Stasis", "[reads-unknown]")
    equal((start.text(), machine.must("list")["snapshots"]), ("", []))


@pytest.mark.long(but=["replaced"])
@pytest.mark.parametrize("change, line", [("true", ", and saved "), ("mv other log", "/log was changed by the start"),
                                          ("echo b > log", "/log was changed by the start")],
                         ids=["untouched", "replaced", "rewritten"])
def test_a_start_may_set_the_owner_of_a_file_that_it_has_opened(machine, home, change, line):
    """As SQLite does, if it runs as root. The recorder looks at the file only afterwards."""
    shell(home, "mkfifo opened changed done; echo a > log; echo b > other; touch -d yesterday log other")
    steps = ("log = os.open('log', os.O_RDWR); read('opened'); read('changed'); import time; "
             "time.sleep(0.3); os.fchown(log, 0, 0); os.close(log); os.fchown(os.pipe()[0], 0, 0); read('done')")
    start = Start(machine, *server(machine, steps, "''"), cwd=home, variables={"STASIS_FAULT": "recorder-ready:stop"})
    with stopped_recorder(machine):
        # The pauses give the three steps different times, which come from a coarse clock.
        shell(home, f": > opened; sleep 0.1; {change}; : > changed; : > done")
    contains(start.line(), line)


def test_a_kernel_without_a_trace_saves_nothing(machine, home):
    hidden = "unshare", "--mount", "sh", "-c", 'mount -t tmpfs none /sys/kernel/btf; exec "$@"', "sh"
    expect_unsaved(machine, *server(machine, "", "''"), before=hidden, cwd=home,
                   why="Not saved: Can't trace a start without /sys/kernel/btf/vmlinux")


@pytest.mark.long
def test_modules_are_hashed_while_the_start_is_busy(machine, home):
    def bytes_read():
        recorder = find_recorder(machine)
        return int(re.search(r"rchar: (\d+)", (recorder / "io").read_text())[1]) if recorder else 0

    shell(home, "truncate -s 48M module.py")
    command = server(machine, "os.stat('module.py')\nwhile not os.path.exists('go'): os.system('sleep 0.1')", "''")
    start = Start(machine, *command, cwd=home)
    start.wait_for(lambda: bytes_read() >= 48 << 20, "the hash of the module")
    (home / "go").touch()
    contains(start.line(), ", and saved ")
    start.stop()


def test_the_trace_ends_with_the_save_and_the_record_goes_on(machine, home):
    def has_trace():
        for descriptor in (find_recorder(machine) / "fd").iterdir():
            with contextlib.suppress(FileNotFoundError):
                if "bpf" in os.readlink(descriptor):
                    return True
        return False

    shell(home, "echo a > early; echo a > late; mkfifo go")
    command, *options = server(machine, "read('early'); read('go')", "read('late')")
    start = Start(machine, command, *options, "--name", "source", cwd=home)
    with open(home / "go", "w", encoding="ascii"):
        check(has_trace(), "a trace during the start")
    contains(start.line(), ", and saved ")
    wait_until(lambda: not has_trace(), "the end of the trace")
    equal(start.text(), "a\n")
    machine.must("checkpoint", "source", "--id", "by-hand", *options)
    start.process.wait(machine.timeout)
    for name in "early", "late":
        write(home / name, "b\n")
        contains(machine.call("restore", "by-hand", "--detach").stdout, f"{home}/{name} has changed since")
        write(home / name, "a\n")
