# SPDX-License-Identifier: Apache-2.0
"""To its caller, `snapshotctl run --auto` is the program, whatever goes wrong in Stasis (docs/reference/flag.md)."""
import json
import shlex
import shutil
import signal
import socket
import subprocess
import sys

import pytest
from auto_start import PORT, Start, expect_restored, expect_saved, expect_unsaved, request, running, serve_once, vllm

from harness import (SOURCE, alive, check, contains, equal, namespaces, program, read, run, stores, tree,
                     wait_until)
from harness.fault_points import is_pending, stopped_at
from harness.processes import kill_at_once

pytestmark = pytest.mark.usefixtures("own_network")

# Like SGLang, it is ready only after a request to itself.
SERVER = """
import http.server, os, signal, socket, sys, threading, urllib.request

class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        if self.path == "/print":
            with open("/dev/stdout", "w") as output:
                print("to output", file=output)
            print("to errors", file=sys.stderr, flush=True)
        self.send_response(200 if self.path != "/ready" or warm.is_set() else 503)
        self.end_headers()
        if self.path == "/flood":
            self.wfile.flush()
            self.connection.shutdown(socket.SHUT_WR)
            os.write(1, b"x" * (1 << 20))
            os._exit(5)
        if self.path == "/exit":
            os._exit(7)

    def log_message(self, *_):
        pass

class Server(http.server.ThreadingHTTPServer):
    address_family = socket.AF_INET6

warm = threading.Event()
signal.signal(signal.SIGPIPE, signal.SIG_DFL)
server = Server(("::", int(sys.argv[1])), Handler)
threading.Thread(target=server.serve_forever, daemon=True).start()
for host in ("127.0.0.1", "[::1]"):
    urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{host}:{sys.argv[1]}/").close()
warm.set()
while True:
    signal.pause()
"""


def start_server(machine, way, *options, **more):
    (machine.folder / "profile.yaml").write_text(f"port: {PORT}\nready: [{{http: {{path: /ready}}}}]")
    start = Start(machine, ["/usr/bin/python3", "-c", SERVER, PORT], "--profile", "profile.yaml", *options, **more)
    contains(start.line(), way)
    return start


def start_answering(machine, way, answer, *options, prepare="", **more):
    """A server that may share its port. It answers with the value of an expression."""
    text = f"""
import http.server, json, os, random, socket
{prepare}
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response(200)
        self.end_headers()
        self.wfile.write(json.dumps(self.path == "/ready" or {answer}).encode())
    def log_message(self, *_):
        pass
server = http.server.HTTPServer(("127.0.0.1", {PORT}), Handler, bind_and_activate=False)
server.socket = socket.create_server(server.server_address, reuse_port=True)
print("listens", flush=True)
server.serve_forever()
"""
    (machine.folder / "profile.yaml").write_text(f"port: {PORT}\nready: [{{http: {{path: /ready}}}}]")
    start = Start(machine, ["/usr/bin/python3", "-c", text], "--profile", "profile.yaml", *options, **more)
    if way:
        contains(start.line(), way)
    return start


def answer_once(machine, way, answer, *options, **more):
    """Returns the line and the answer."""
    start = start_answering(machine, way, answer, *options, **more)
    value = json.loads(start.wait_for(lambda: request("/"), "an answer")[1])
    start.stop()
    return start.line(), value


@pytest.mark.long
def test_another_user_can_open_a_pipe_by_its_name(machine):
    for way in (", and saved ", "restored auto-"):
        start = start_server(machine, way, "--user", "nobody", stdout=subprocess.PIPE)
        equal(request("/print")[0], 200)
        request("/exit")
        equal((start.process.communicate()[0], start.process.wait()), (b"to output\n", 7))
        equal(read(start.errors).splitlines()[1:], ["to errors"])


def test_a_slow_reader_gets_all_and_a_lost_one_ends_the_program(machine):
    start = start_server(machine, ", and saved ", stdout=subprocess.PIPE)
    request("/flood")
    equal((len(start.process.stdout.read()), start.process.wait()), (1 << 20, 5))

    start = start_server(machine, "restored auto-", stdout=subprocess.PIPE)
    request("/flood")
    workload, = running(machine)
    start.process.terminate()
    wait_until(lambda: not alive(workload["pid"]), "the end of a program whose output nobody reads")
    start.process.stdout.close()
    equal(start.process.wait(), -signal.SIGTERM)

    start = start_server(machine, "restored auto-", stdout=subprocess.PIPE)
    start.process.stdout.close()
    request("/flood")
    equal(start.process.wait(), 128 + signal.SIGPIPE)


def test_the_port_is_closed_until_the_program_is_saved_or_checked(machine):
    with socket.create_server(("127.0.0.2", PORT)):
        for fault in ("hooks-warm", "hooks-copy-awake"):
            start = Start(machine, vllm(), variables={"STASIS_FAULT": f"{fault}:stop"})
            with stopped_at(start.process, fault):
                contains(run("ss", "-Hltn", f"sport = {PORT}").stdout, f"127.0.0.1:{PORT}")
                equal(request("/health"), None, f"the answer at {fault}")
                socket.create_connection(("127.0.0.2", PORT)).close()  # another program
            start.text()
            equal(start.stop(), 0)


def test_a_second_start_on_the_port_does_not_hurt_the_first(machine):
    first = Start(machine, vllm())
    first.line()
    second = Start(machine, vllm(), variables={"STASIS_FAULT": "run-start:stop"})
    with stopped_at(second.process, "run-start"):
        first.text()
    equal(second.process.wait(), 1, "the status of an engine whose port is taken")
    contains(second.line(), f"{PORT} [address-taken]. Stop the program that has it")
    for _ in range(3):
        equal(Start(machine, vllm()).process.wait(), 1)
    equal(first.stop(), 0)
    expect_restored(machine, vllm())


def test_a_taken_name_is_refused(machine):
    """Whether or not the second command has a snapshot"""
    other = vllm(port=PORT + 1)
    expect_saved(machine, vllm())
    machine.must("run", "--detach", "--name", "llm", "--", "sleep", "600")
    for command in vllm(), other, ["echo", "no engine"]:
        second = Start(machine, command, "--name", "llm")
        equal(second.process.wait(machine.timeout), 125, read(second.errors))
        contains(read(second.errors), "A workload named llm is already running", "code: workload-exists")
        equal(read(second.output), "")
    machine.must("stop", "llm")
    expect_restored(machine, vllm(), "--name", "llm")


def test_a_start_that_may_have_had_clients_is_not_saved(machine):
    for _ in range(3):  # no reason to back off
        with socket.create_server(("127.0.0.1", PORT), reuse_port=True):
            start = start_answering(machine, None, "'new'", variables={"STASIS_FAULT": "auto-waiting:stop"})
            with stopped_at(start.process, "auto-waiting") as attempt:  # else it might be saved before the client comes
                start.wait_for(lambda start=start: read(start.output), "its listener")
                socket.create_connection(("127.0.0.1", PORT)).close()
                wait_until(lambda attempt=attempt: is_pending(attempt, signal.SIGTERM), "SIGTERM for the save")
        contains(start.line(), f"Not saved: Another program shares port {PORT}", "[source-no-gate]")
        equal(request("/"), (200, '"new"'))
        start.stop()

    # Clients of the former server don't count while the new one is loading.
    wait = "import time\nprint('loads', flush=True)\nwhile not os.path.exists('signals/go'): time.sleep(0.01)"
    (machine.folder / "signals").mkdir()
    with socket.create_server(("127.0.0.1", PORT), reuse_port=True) as former:
        start = start_answering(machine, None, "'new'", prepare=wait)
        start.wait_for(lambda: read(start.output), "its start")
        socket.create_connection(("127.0.0.1", PORT)).close()
        former.accept()[0].close()
    equal(request("/"), None)  # by now, the gate has looked for listeners that the client might have reached
    (machine.folder / "signals/go").touch()
    contains(start.line(), ", and saved ")


def test_no_setting_is_taken_for_a_variable_of_the_session(machine):
    names = ["HISTORY_TURNS", "SSH_TARGET", "TRIGGER_WORD", "TERM_LIST", "WINDOW", "AWS_SESSION_TOKEN",
             "AZURE_STORAGE_SAS_TOKEN"]
    settings = dict.fromkeys(names, "former")
    answer_once(machine, ", and saved ", "dict(os.environ)", "--env", "HOSTNAME=former", variables=settings)
    for name in names:
        _, seen = answer_once(machine, "started cold", "dict(os.environ)", "--env", "HOSTNAME=former",
                              variables={**settings, name: "new"})
        equal(seen[name], "new", name)
    _, seen = answer_once(machine, "started cold", "dict(os.environ)", "--env", "HOSTNAME=new", variables=settings)
    equal(seen["HOSTNAME"], "new")
    answer_once(machine, "restored auto-", "dict(os.environ)", "--env", "HOSTNAME=former",
                variables={**settings, "HISTSIZE": "1", "SSH_TTY": "2", "TRIGGER_UNIT": "3", "TERM_PROGRAM": "4"})


@pytest.mark.long
def test_the_line_names_the_keys_of_the_store_that_a_program_has(machine):
    with stores.Minio() as server:
        store = server.store()
        machine.environment |= store.environment
        options = ["os.environ['AWS_CREDENTIAL_EXPIRATION']", "--store", store.url, "--user", "nobody"]
        former, renewed = ({"AWS_CREDENTIAL_EXPIRATION": f"{year}-01-01T00:00:00Z"} for year in (2098, 2099))
        line, first = answer_once(machine, ", and saved ", *options, variables=former)
        contains(line, "The user nobody gets the keys of the store in AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY")
        line, _ = answer_once(machine, "restored auto-", *options, variables=former)
        check("former values" not in line, line)
        line, second = answer_once(machine, "restored auto-", *options, variables=renewed)
        contains(line, "still has the former values of AWS_CREDENTIAL_EXPIRATION [store-variables]")
        equal(second, first)


def test_the_line_names_generators_that_repeat_their_numbers(machine):
    libraries = [machine.folder / "numpy/random/mtrand.cpython.so", machine.folder / "libtorch_cpu.so"]
    libraries[0].parent.mkdir(parents=True)
    for library in libraries:
        run("cc", "-shared", "-o", library, "-xc", "/dev/null")
    seeded = f"import ctypes; list(map(ctypes.CDLL, {list(map(str, libraries))})); random.seed(os.urandom(64))"
    for prepare, repeats in (("", False), (seeded, True)):
        _, first = answer_once(machine, ", and saved ", "random.random()", prepare=prepare)
        line, second = answer_once(machine, "restored auto-", "random.random()", prepare=prepare)
        equal((first == second, "[randomness-shared]" in line), (repeats, repeats), line)
    contains(line, "NumPy", "PyTorch", "Python's random (own seed)")


@pytest.mark.skipif(not shutil.which("node"), reason="needs Node.js")
def test_the_line_names_the_ids_that_node_repeats(machine):
    text = f"""const draw = () => [Math.random(), c.randomUUID(), c.randomInt(1e9)], c = require("crypto")
        require("http").createServer((_, answer) => answer.end(String(draw()))).listen({PORT}, "127.0.0.1")"""
    answers = set()
    for way in ", and saved ", "repeats the random numbers of Node.js (Math.random, crypto.randomUUID":
        start = Start(machine, [shutil.which("node"), "-e", text], "--ready", PORT)
        contains(start.line(), way)
        answers.add(request("/")[1])
        start.stop()
    equal(len(answers), 1, "different answers of the source and its copy")


def test_the_port_of_a_copy_that_is_being_killed_stays_closed(machine):
    # When its first thread has ended, a process shows no descriptors, although its sockets still listen.
    (machine.folder / "profile.yaml").write_text(f"port: {PORT}\nready: [{{file: {{path: {machine.folder}/never}}}}]")
    program_text = (f"import ctypes, socket, threading, time; server = socket.create_server(('127.0.0.1', {PORT}))\n"
                    "threading.Thread(target=time.sleep, args=[600]).start(); ctypes.CDLL(None).syscall(60, 0)")
    start = Start(machine, ["/usr/bin/python3", "-c", program_text], "--profile", "profile.yaml")
    start.wait_for(lambda: any("(python3) Z " in read(f"/proc/{pid}/stat") for pid in tree(start.process.pid)),
                   "the end of its first thread")
    with pytest.raises(ConnectionRefusedError):
        socket.create_connection(("127.0.0.1", PORT))


def test_what_the_command_leaves_behind_is_ended(machine):
    command = ["sh", "-c", f"{shlex.join(vllm())}; echo not reached"]
    for way in (", and saved ", "restored auto-"):
        start = Start(machine, command)
        contains(start.line(), way)
        equal(start.stop(), -signal.SIGTERM)
        equal(request("/health"), None)
    start = Start(machine, ["sh", "-c", "sleep 600 & until [ -e end ]; do sleep 0.1; done; exit 4"])
    start.line()  # see the limits for a command that ends at once
    (machine.folder / "end").touch()
    equal(start.process.wait(machine.timeout), 4)


def test_sigterm_ends_a_start_at_any_stage(machine):
    (machine.folder / "loading").touch()
    command = vllm("--test-loading", machine.folder / "loading")
    for _ in range(3):
        start = Start(machine, command)
        start.wait_for(lambda start=start: "GET /health" in read(start.output), "a request for its health")
        equal(start.stop(), 0)
        contains(start.line(), "Not saved: Stopped by signal 15 (Terminated) [interrupted]")
    (machine.folder / "loading").unlink()

    start = Start(machine, command, variables={"STASIS_FAULT": "capture-publish:stop"})
    with stopped_at(start.process, "capture-publish"):
        start.text()
        start.process.terminate()
        wait_until(lambda: not running(machine), "the end of the program")
    equal(start.process.wait(), 0)
    contains(start.line(), ", and saved ")

    start = Start(machine, command, variables={"STASIS_FAULT": "restore-restored:stop"})
    with stopped_at(start.process, "restore-restored") as attempt:
        start.process.terminate()
        wait_until(lambda: is_pending(attempt, signal.SIGTERM), "SIGTERM for the restore")
    equal(start.process.wait(), -signal.SIGTERM)
    equal(running(machine), [])
    expect_restored(machine, command)


MOMENTS = ["run-start", "run-record", "hooks-warm", "hooks-prepared", "capture-check", "capture-stage", "image-begin",
           "capture-locked", "capture-freeze", "capture-memory", "capture-frozen", "capture-continued", "capture-seal",
           "image-manifest", "image-sync", "image-rename", "capture-published", "capture-resumed"]


@pytest.mark.parametrize("killed", ["command", "all"])
@pytest.mark.parametrize("moment", MOMENTS)
@pytest.mark.long(but=["run-record-command", "capture-frozen-all"])
def test_the_start_after_a_killed_one_serves(machine, moment, killed):
    command = vllm("--test-gpu")
    start = Start(machine, command, variables={"STASIS_FAULT": f"{moment}:stop"})
    with stopped_at(start.process, moment):
        processes = tree(start.process.pid)
        kill_at_once(processes if killed == "all" else processes[:1])
        start.process.wait()
    following = Start(machine, command)
    following.line()
    following.text()
    equal(following.stop(), 0)
    expect_restored(machine, command)
    wait_until(lambda: not any(map(alive, processes)), "the end of all that the killed start had")
    equal(run("nft", "list", "tables").stdout, "", "what the gates have left")


@pytest.mark.long(but=["capture-frozen"])
@pytest.mark.parametrize("moment", ["hooks-warm", "hooks-prepared", "capture-frozen"])
def test_the_program_serves_after_its_save_was_killed(machine, moment):
    line = expect_unsaved(machine, vllm(), why="[operation-lost]", variables={"STASIS_FAULT": f"{moment}:kill"})
    check("started again" not in line, line)


@pytest.mark.long(but=["spoiled"])
@pytest.mark.parametrize("arguments, code", [
    (["--test-spoils"], "canary-differs"),
    (["--test-breaks"], "source-asleep"),
    (["--test-faults", "faults"], "workload-ended"),
], ids=["spoiled", "asleep", "crashed"])
def test_a_source_that_its_save_has_hurt_is_started_again(machine, arguments, code):
    healthy = expect_saved(machine, vllm())
    (machine.folder / "faults").write_text("exit /checkpoint/prepare\n")
    line, text = serve_once(machine, vllm(*arguments))
    contains(line, f"[{code}]. The program was started again")
    equal(text, healthy)


@pytest.mark.long(but=["no CRIU", "bad store", "bad root"])
@pytest.mark.parametrize("options, variables, code", [
    ([], {"STASIS_CRIU": "/absent"}, "criu-"),
    (["--store", "ftp://elsewhere"], {}, "store-scheme"),
    (["--profile", "absent.yaml"], {}, "profile-invalid"),
    (["--engine", "none"], {}, "source-no-probe"),
    (["--root", "/proc/absent"], {}, "system"),
    ([], {"STASIS_FAULT": "run-start"}, "injected"),
], ids=["no CRIU", "bad store", "bad profile", "no profile", "bad root", "no workload"])
def test_the_program_starts_although_stasis_cannot(machine, options, variables, code):
    for _ in range(3):
        expect_unsaved(machine, vllm(), *options, why=f"[{code}", variables=variables)
    expect_saved(machine, vllm())


def test_a_port_that_cannot_be_closed_is_not_saved(machine):
    start = Start(machine, vllm(port=0))
    contains(start.line(), "names the port of its clients [source-no-gate]")
    equal(start.stop(), 0)


@pytest.mark.long(but=["sys_ptrace"])
@pytest.mark.parametrize("capability", ["net_admin", "sys_ptrace", "sys_time"])
def test_a_missing_capability_is_named(machine, capability):
    expect_unsaved(machine, vllm(), why=f"{capability.upper()} [capability-missing]",
                   before=["setpriv", f"--bounding-set=-{capability}", f"--inh-caps=-{capability}"])


def test_a_snapshot_with_more_capabilities_is_replaced(machine):
    fewer = ["setpriv", "--bounding-set=-sys_boot", "--inh-caps=-sys_boot"]
    expect_saved(machine, vllm())
    expect_saved(machine, vllm(), why="[own-privileges]", before=fewer)
    expect_restored(machine, vllm(), before=fewer)


@pytest.mark.long
def test_a_copy_does_not_keep_no_new_privileges(machine):
    expect_saved(machine, vllm(), before=["setpriv", "--no-new-privs"])
    expect_saved(machine, vllm(), why="differs in NoNewPrivileges")


@pytest.mark.long(but=["attached"])
@pytest.mark.parametrize("options", [[], ["--detach"]], ids=["attached", "detached"])
def test_a_seccomp_filter_is_named(machine, options):
    run("cc", "-o", machine.folder / "filtered", SOURCE / "tests/gpu/without-io-uring.c")
    start = Start(machine, vllm(), *options, before=[machine.folder / "filtered"])
    contains(start.line(), "A seccomp filter applies to snapshotctl [seccomp]")
    equal(wait_until(lambda: request("/health"), "an answer")[0], 200)


@pytest.mark.long
def test_a_container_without_privileges_is_named(machine):
    expect_unsaved(machine, vllm(), why="[not-root]. Use sudo, or a privileged container",
                   before=["setpriv", "--bounding-set=-sys_admin"])


def test_a_program_without_a_port_says_by_a_file_that_it_is_ready(machine):
    (machine.folder / "profile.yaml").write_text(f"ready: [{{file: {{path: {machine.folder}/loaded}}}}]")
    command = ["/usr/bin/python3", "-c", "import os, time; print('loading', flush=True); open('loaded', 'w').close()\n"
                                         "while not os.path.exists('go'): time.sleep(0.01)\nprint('result')"]
    for way, output in ((", and saved ", "loading\nresult\n"), ("restored auto-", "result\n")):
        start = Start(machine, command, "--profile", "profile.yaml")
        contains(start.line(), way)
        (machine.folder / "go").touch()
        equal((start.process.wait(), read(start.output)), (0, output))
        (machine.folder / "go").unlink()


def test_a_job_that_ends_during_its_save_runs_once(machine):
    (machine.folder / "profile.yaml").write_text(f"ready: [{{file: {{path: {machine.folder}/loaded}}}}]")
    start = Start(machine, ["sh", "-c", ": >loaded; until [ -e go ]; do sleep 0.01; done; echo result"],
                  "--profile", "profile.yaml", variables={"STASIS_FAULT": "hooks-prepared:stop"})
    with stopped_at(start.process, "hooks-prepared"):
        (machine.folder / "go").touch()
        wait_until(lambda: not running(machine), "the end of the job")
    equal((start.process.wait(), read(start.output)), (0, "result\n"))


def test_without_root_it_is_the_plain_program(machine):
    snapshotctl, server = (shutil.copy(program(name), machine.folder)
                           for name in ("src/programs/snapshotctl/snapshotctl", "tests/engines/vllm"))
    nobody = ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups", snapshotctl, "run", "--auto"]
    with subprocess.Popen([*nobody, server, "serve", "tiny", "--port", str(PORT)], stdout=subprocess.DEVNULL,
                          stderr=subprocess.PIPE, text=True) as process:
        machine.callers.append(process)
        contains(process.stderr.readline(), "started cold after ", "[not-root]")
        equal(wait_until(lambda: request("/health"), "an answer")[0], 200)
        process.terminate()
    done = run(*nobody, "--env", "A=b", "--cwd", "/usr", "sh", "-c", "echo $A $PWD; exit 3", check=False)
    equal((done.returncode, done.stdout), (3, "b /usr\n"))
    equal(run(*nobody, "/absent", check=False).returncode, 127)


def test_a_full_disk_keeps_no_start_from_serving(machine):
    namespaces.unshare(namespaces.MOUNT)
    disk = machine.folder / "disk"
    disk.mkdir()
    run("mount", "-t", "tmpfs", "-o", "size=1m,mode=755", "tmpfs", disk)
    try:
        expect_unsaved(machine, vllm(), "--root", disk, why="[disk-full]")
        run("sh", "-c", f"cat /dev/zero >{disk}/filler", check=False)
        expect_unsaved(machine, vllm(), "--root", disk / "new", why="No space left")
        run("mount", "-o", "remount,size=64m", disk)
        expect_saved(machine, vllm(), "--root", disk)

        start = Start(machine, vllm(), "--root", disk)
        contains(start.line(), "restored auto-")
        run("sh", "-c", f"cat /dev/zero >>{disk}/filler", check=False)
        start.text()
        equal(start.stop(), 0)
        serve_once(machine, vllm(), "--root", disk)
    finally:
        run("umount", "--lazy", disk)


def test_wrong_commands_fail_as_without_the_flag(machine):
    equal(Start(machine, ["/absent/vllm", "serve"]).process.wait(), 127)
    equal(Start(machine, vllm(), "--host-pids").process.wait(), 2)
    equal(Start(machine, [sys.executable, "-c", "exit(9)"], "--engine", "vllm").process.wait(), 9)
