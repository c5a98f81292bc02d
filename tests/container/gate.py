# SPDX-License-Identifier: Apache-2.0
"""The gate in the containers of real pods: what their startup probe says while operations of the agent start,
save and restore them, and after these are killed. The test plays the kubelet and the API server."""
import contextlib
import json
import os
import shutil
import signal
import time

import machine
import pytest
from agent_setup import AgentSetup
from labelled import ENGINE, RUN_ORDER, Labelled

from harness import children, contains, equal, program

SOURCE = {"kind": "capture", "starts_source": True, "waits_for_ready": True}
RESTORE = {"kind": "restore", "asks_again": True}


@pytest.fixture(name="setup", scope="module")
def setup_in_bed(here):
    setup = AgentSetup(here)
    (here.directory / "state").mkdir()
    programs = here.directory / "programs"
    programs.mkdir(mode=0o755)
    shutil.copy(program("src/programs/entrypoint/restore-entrypoint"), programs)
    shutil.copy(program("tests/engines/engine-server"), programs / "vllm")
    shutil.copy(program("src/host/gpu/memory/libstasis-gpumem.so"), programs)
    return setup


@pytest.fixture(name="snapshot", scope="module")
def saved_engine(setup):
    with Labelled(setup, annotations={"nvidia.com/snapshot-may-differ": "/data/weights, /data/faults"}) as pod:
        operation = pod.order(SOURCE)
        pod.await_start()
        equal(operation.result().get("code"), None)
        return pod.name


def test_source(setup):
    """It starts with the profile's variables, and its gate opens only when it is saved and awake"""
    profile = json.dumps({"extends": "vllm", "variables": {"ADDED": "a=b", "OWN": "profile"}})
    with Labelled(setup, annotations={"nvidia.com/snapshot-profile": profile}, OWN="pod",
                  STASIS_GPU_MEMORY="direct") as pod:
        (pod.data / "loading").touch()
        equal(pod.probe(), "The container waits until it is restored or started")
        operation = pod.order(SOURCE, fault="capture-check:stop")
        pod.container.wait_text("serving")
        variables = [one for one in pod.environment() if one.startswith(("ADDED", "OWN", "SNAPSHOT", "LD_"))]
        equal(sorted(variables), ["ADDED=a=b", "LD_PRELOAD=/snapshot-control/libstasis-gpumem.so", "OWN=pod"])
        equal(pod.probe(), "GET /health at port 8000 got status 503")
        (pod.data / "loading").unlink()
        pod.await_start()
        operation.await_stop()
        equal(pod.state()["asleep"], True)
        contains(pod.probe(), "is saved before it gets requests")
        operation.process.send_signal(signal.SIGCONT)
        progress, result = operation.finish()
        equal((progress, result.get("code"), result["snapshot"]), ({"stage": "saving"}, None, f"{pod.name}@1"))
        equal((pod.state()["asleep"], pod.probe()), (False, "open"))
    with Labelled(setup, OWN="pod", STASIS_GPU_MEMORY="direct") as copy:
        result = copy.order(RESTORE, pod.name).result()
        equal((result.get("code"), result.get("notes"), copy.probe()), (None, None, "open"), str(result))
        equal(copy.state()["asleep"], False)
        equal((copy.control / "libstasis-gpumem.so").exists(), True, "the library")


@pytest.mark.long
def test_probe_awaits_wake(setup):
    """A probe waits for a source that is being woken, but not for one that CRIU has yet to save"""
    with Labelled(setup) as pod:
        (pod.data / "faults").write_text("hang /checkpoint/restore\n")
        (pod.control / ".waking").touch()  # of an operation that was killed
        operation = pod.order(SOURCE, fault="capture-check:stop")
        pod.await_start()
        operation.await_stop()
        equal((pod.control / ".waking").exists(), False)
        operation.process.send_signal(signal.SIGCONT)
        pod.container.wait_text("POST /checkpoint/restore")
        begun = time.monotonic()
        contains(pod.probe(), "is saved before it gets requests")
        equal(time.monotonic() - begun >= 0.9, True, "that the probe has waited")
        operation.kill(with_children=True)


@pytest.mark.long
def test_probe_awaits_port(setup):
    """A probe waits for a source that does not listen yet"""
    with Labelled(setup, own=["tcp", "", "8001"]) as pod:
        operation = pod.order(SOURCE)
        pod.container.wait_text("serving")
        begun = time.monotonic()
        contains(pod.probe(), "Can't connect to port 8001")
        equal(time.monotonic() - begun >= 0.85, True, "that the probe has waited")
        operation.kill(with_children=True)


@pytest.mark.long
def test_killed_before_prepare(setup):
    """The gate leaves a started source alone. The next operation has no record of its start, and lets it serve"""
    with Labelled(setup) as pod:
        operation = pod.order(SOURCE, fault="hooks-warm:stop")
        pod.await_start()
        operation.await_stop()
        (pod.data / "faults").write_text("fail /health\n")
        contains(pod.probe(), "is saved before it gets requests")
        (pod.data / "faults").unlink()
        operation.kill()
        equal((pod.order(SOURCE).result().get("code"), pod.probe()), ("reads-unknown", "open"))


def test_killed_operation(setup):
    """The waker opens the gate, and a container that may have had requests is not saved"""
    with Labelled(setup) as pod:
        operation = pod.order(SOURCE, fault="capture-check:stop")
        pod.await_start()
        operation.await_stop()
        operation.kill()
        pod.await_probe("open")
        equal(pod.state()["asleep"], False)
        equal(pod.order(SOURCE).result()["code"], "source-served")


@contextlib.contextmanager
def abandoned_source(setup):
    with Labelled(setup) as pod:
        operation = pod.order(SOURCE, fault="capture-check:stop")
        pod.await_start()
        operation.await_stop()
        operation.kill(with_children=True)
        pod.await_probe("waits for an agent to wake it")
        equal(pod.state()["asleep"], True)
        yield pod


@pytest.mark.long
def test_killed_waker(setup):
    """The next operation wakes the source and opens the gate, although it has no record of the start"""
    with abandoned_source(setup) as pod:
        equal(pod.order(SOURCE).result().get("code"), "reads-unknown")
        equal((pod.probe(), pod.state()["asleep"]), ("open", False))


def test_nobody_wakes(setup):
    """The probe ends a container that stays asleep, and the next one finds none of its files"""
    with abandoned_source(setup) as pod:
        os.utime(pod.control / ".abandoned", (0, 0))
        pod.container.exec(*pod.gate, check=False)
        pod.container.wait_gone()
        pod.start().container.wait_text("waiting for a restore")
        equal(os.listdir(pod.control), [])


def test_source_ends(setup):
    """The wait for its probe ends with the container"""
    with Labelled(setup) as pod:
        operation = pod.order(SOURCE)
        pod.container.wait_text("serving")
        pod.container.kill(signal.SIGKILL)
        equal(operation.result()["code"], "source-ended")


@pytest.mark.parametrize("late", ["probe", "hook"])
@pytest.mark.long
def test_source_is_late(setup, late):
    """It is given up before the kubelet would kill it"""
    never = {"ready": [{"file": {"path": "/never"}, "repeat": True, "timeoutSeconds": 600}]}
    with Labelled(setup, annotations={"nvidia.com/snapshot-profile": json.dumps(never)}) as pod:
        pod.spec["startupProbe"]["failureThreshold"] = 1
        if late == "hook":
            pod.container.wait_text("waiting for a restore")
            (pod.control / ".started").touch()
        result = pod.order(SOURCE).result()
        equal(result["code"], "source-not-ready")
        contains(result["message"], late)
        pod.await_probe("open")


OLD_ENTRYPOINT = """printf waits-for-agent >/proc/$$/comm
until [ -e /snapshot-control/restore-failed ]; do sleep 0.3; done; exec sleep 1000"""


UNSAVED = {
    "source-no-probe": {"command": ["sleep", "1000"], "own": ["none"]},
    "engine-unsupported": {"annotations": {"nvidia.com/snapshot-engine": "ollama"}, "limits": {"nvidia.com/gpu": 1}},
    "engine-unknown": {"annotations": {"nvidia.com/snapshot-engine": "steam"}},
    "pod-model": {"annotations": {"nvidia.com/snapshot-model": "/data/../etc"}},
    "entrypoint-old": {"command": ["sh", "-c", OLD_ENTRYPOINT], "own": ["exec", "true"], "RESTORE_SOURCE": "true"},
}


@pytest.mark.parametrize("code", UNSAVED)
@pytest.mark.long(but=["source-no-probe"])
def test_not_saved(setup, code):
    """A container that can't be a source starts cold"""
    with Labelled(setup, **UNSAVED[code]) as pod:
        machine.wait_until(lambda: machine.read(f"/proc/{pod.container.pid}/comm") == "waits-for-agent\n", "the wait")
        result = pod.order(SOURCE).result()
        equal((result["code"], result["final"]), (code, True))
        pod.await_probe("open")


def test_worker_of_dynamo(setup):
    """The label starts a worker of Dynamo cold and as it is, and says what saves it"""
    with Labelled(setup, ["sh", "-c", "sleep 1000; python3 -m dynamo.vllm"], own=["exec", "true"],
                  annotations={"nvidia.com/snapshot-reconnects": "true"}) as pod:
        machine.wait_until(lambda: machine.read(f"/proc/{pod.container.pid}/comm") == "waits-for-agent\n", "the wait")
        result = pod.order(SOURCE).result()
        equal((result["code"], result["final"]), ("engine-unsupported", True))
        contains(result["message"], "DynamoCheckpoint")
        pod.await_probe("open")
        equal([one for one in pod.environment() if one.startswith(("NCCL_", "SNAPSHOT_CONTROL_DIR"))], [])


@pytest.mark.long
def test_job_of_a_worker_with_a_connector(setup):
    """A checkpoint without hooks refuses a worker of Dynamo for a connector that only its processes show"""
    pod = Labelled(setup, KV='{"kv_connector":"NixlConnector"}')
    pod.json["metadata"]["labels"] = {}
    pod.spec["command"] = ["sh", "/data/start.sh"]
    (pod.data / "start.sh").write_text('cd /data; trap exit TERM\n'
                                       'python3 -m dynamo.vllm --kv-transfer-config "$KV" & wait')
    (pod.data / "dynamo").mkdir()
    (pod.data / "dynamo/vllm.py").write_text("import time; print('loaded', flush=True); time.sleep(1000)")
    with pod:
        pod.container.wait_text("loaded")
        result = pod.order({"kind": "capture", "last": False}).result()
        equal((result["code"], result["final"]), ("engine-unsupported", True))
        contains(result["message"], "KV connector")


def test_agent_is_late(setup):
    """The failure of a save that comes after the cold start speaks of no restore"""
    with Labelled(setup, RESTORE_AGENT_TIMEOUT="1") as pod:
        pod.container.wait_text("serving")
        result = pod.order(SOURCE).result()
        contains(result["message"], "before its save could begin", "[agent-absent]")
        equal("restore" in result["message"], False, result["message"])


def test_broken_source(setup):
    """An engine that fails its canary is not saved, and its gate opens"""
    with Labelled(setup, TEST_FLAGS="--test-faults /data/faults") as pod:
        (pod.data / "faults").write_text("nan /v1/completions")
        operation = pod.order(SOURCE)
        pod.container.wait_text("serving")
        pod.probe()
        result = operation.result()
        equal((result["code"], result.get("snapshot"), pod.probe()), ("canary-failed", None, "open"))
        contains(result["message"], "not JSON compliant: nan")
        equal(pod.state()["asleep"], False)


def test_changed_file(setup):
    """A file on a volume that the source has read and closed is compared. The refused container is saved instead"""
    with Labelled(setup) as source:
        operation = source.order(SOURCE)
        source.await_start()
        result = operation.result()
        equal((result.get("code"), [note for note in result.get("notes", []) if "[reads-" in note]), (None, []))
    with Labelled(setup) as pod:
        equal(pod.order(RESTORE, source.name).result().get("code"), None, "the error with the same contents")
    with Labelled(setup) as pod:
        (pod.data / "weights").write_text("other weights")
        result = pod.order(RESTORE, source.name).result()
        equal(result["code"], "file-changed")
        contains(result["message"], "/data/weights has changed since the workload read it")
        operation = pod.order(SOURCE)
        pod.await_start()
        equal((operation.result().get("code"), pod.state()["born"]), (None, pod.name))


@pytest.mark.long
def test_settings_by_host_name(setup):
    """A start that has looked for a file with its pod's name is restored in that pod, and in no other"""
    command = ["sh", "-c", '[ -e "/data/$(uname -n).json" ]; exec "$@"', "sh", *ENGINE]
    with Labelled(setup, command) as source:
        operation = source.order(SOURCE)
        source.await_start()
        equal(operation.result().get("code"), None)
        with Labelled(setup, command) as other:
            contains(other.order(RESTORE, source.name).result()["message"], f" in /data/{source.name}.json")
        source.container.stop()
        equal(source.start().order(RESTORE).result().get("code"), None)


@pytest.mark.long
def test_temporary_volume(setup):
    """Other names in a temporary folder on a volume don't count, and a folder that the start ensures comes back"""
    def with_names(*names):
        pod = Labelled(setup, ["sh", "-c", 'ls $TMPDIR; mkdir -p $TMPDIR/user/kernels; exec "$@"', "sh", *ENGINE],
                       TMPDIR="/data/tmp")
        for name in "", *names:
            (pod.data / "tmp" / name).mkdir()
            os.chown(pod.data / "tmp" / name, 1000, 1000)
        return pod

    with with_names("old", "user", "user/kernels") as source:
        operation = source.order(SOURCE)
        source.await_start()
        equal(operation.result().get("code"), None)
    with with_names("new") as pod:
        result = pod.order(RESTORE, source.name).result()
        equal(result.get("code"), None, str(result))
        equal((pod.data / "tmp/user/kernels").stat().st_uid, 1000)


def test_wrong_copy(setup, snapshot):
    """A copy that fails its canary is ended, and the same container starts cold"""
    with Labelled(setup) as pod:
        (pod.data / "weights").write_text("wrong weights")
        equal(pod.order(RESTORE, snapshot).result()["code"], "canary-differs")
        pod.await_probe("open")
        equal(pod.state()["born"], pod.name)
        equal(sorted(os.listdir(pod.control)), [".cold-start", ".released", ".restore-progress",
                                                "restore-context.json", "restore-failed"])


@pytest.mark.parametrize("victim", ["operation", "everything"])
@pytest.mark.long(but=["everything"])
def test_killed_restore(setup, snapshot, victim):
    """A copy that was not woken never serves. Its container waits again, or ends if files remain"""
    with Labelled(setup) as pod:
        (pod.data / "faults").write_text("hang /checkpoint/restore\n")
        operation = pod.order(RESTORE, snapshot)
        pod.container.wait_text("POST /checkpoint/restore")
        equal(((pod.control / "restore-complete").exists(), (pod.control / ".unfit").exists()), (True, True))
        operation.kill(with_children=victim == "everything")
        if victim == "everything":
            pod.container.wait_text("this container ends")
        else:
            machine.wait_until(lambda: not (pod.control / ".unfit").exists(), "the end of the restore")
            contains(pod.probe(), "waits until it is restored")
            equal((pod.control / "restore-complete").exists(), False, "the sign of the ended copy")
            (pod.data / "faults").unlink()
            equal((pod.order(RESTORE, snapshot).result().get("code"), pod.probe()), (None, "open"))


@pytest.mark.long
def test_asks_again(setup, snapshot):
    """The container keeps waiting if a version is missing. Without a gate, its restore has a note"""
    with Labelled(setup) as pod:
        equal(pod.order({**RESTORE, "version": "9"}, snapshot).result()["ok"], False)
        equal((pod.control / "restore-failed").exists(), False, "an answer")
        del pod.spec["startupProbe"]
        result = pod.order(RESTORE, snapshot).result()
        equal(result["ok"], True, str(result))
        contains(str(result["notes"]), "[target-no-gate]")


KNOCK = """import socket, sys
try: socket.create_connection(("127.0.0.1", int(sys.argv[1])), 30)
except ConnectionRefusedError: sys.exit(7)"""
# Like the agent of a mesh, it answers a probe after it has connected to the engine.
RELAY = """import socket, sys
server = socket.create_server(("", int(sys.argv[1])))
print("listening", flush=True)
while True:
    client = server.accept()[0]
    if client.recv(4096):
        status = 503 if socket.socket().connect_ex(("127.0.0.1", 8000)) else 200
        client.sendall(b"HTTP/1.1 %d X\\r\\nContent-Length: 0\\r\\n\\r\\n" % status)
    client.close()"""
MESH_RULES = """table ip mesh {
    chain inbound { type nat hook prerouting priority -100; meta l4proto tcp redirect to 15020; }
    chain outbound { type nat hook output priority -100; oifname != lo meta l4proto tcp redirect to 15020; }
}"""


class WithSidecar(Labelled):
    def __init__(self, setup, *arguments, listens=15020, **options):
        super().__init__(setup, *arguments, **options)
        self.sidecar_spec = {"name": "proxy"}
        self.json["spec"]["containers"].append(self.sidecar_spec)
        self.sidecar = self.pod.run("python", "proxy", ["python3", "-S", "-c", RELAY, str(listens)], user="1000:1000")
        self.sidecar.wait_text("listening")

    def is_open(self, port=8000):
        """For the sidecar."""
        done = self.sidecar.exec("python3", "-S", "-c", KNOCK, str(port), check=False)
        equal(done.returncode in (0, 7), True, f"a connection or a refusal: {done}")
        return done.returncode == 0

    def add_rules(self, rules):
        machine.run("nsenter", f"--net={self.pod.netns()}", "nft", rules)


def port_notes(result):
    equal(result.get("code"), None, str(result))
    return [note for note in result.get("notes", []) if "[port-open]" in note]


def test_sidecar(setup):
    """It reaches a source only when that is saved, and a copy after its canary. The container reaches itself"""
    with WithSidecar(setup) as pod:
        operation = pod.order(SOURCE, fault="agent-done-file:stop")
        pod.container.wait_text("serving")
        equal((pod.is_open(), pod.state()["asleep"]), (False, False))
        pod.await_start()
        operation.await_stop()
        equal((pod.probe(), pod.is_open()), ("open", True), "while the operation hangs")
        operation.process.send_signal(signal.SIGCONT)
        equal(port_notes(operation.result()), [])
    with WithSidecar(setup) as copy:
        operation = copy.order(RESTORE, pod.name, fault="hooks-copy-awake:stop")
        operation.await_stop()
        copy.container.wait_text("POST /checkpoint/restore")
        equal(copy.is_open(), False)
        operation.process.send_signal(signal.SIGCONT)
        equal((port_notes(operation.result()), copy.is_open()), ([], True))


@pytest.mark.long
def test_sidecar_cold_start(setup, snapshot):
    """The port is open for the program that starts after a wrong copy. An init container can be a sidecar"""
    with WithSidecar(setup) as pod:
        pod.json["spec"] = {"containers": [pod.spec], "initContainers": [{"name": "proxy", "restartPolicy": "Always"}]}
        (pod.data / "weights").write_text("wrong weights")
        operation = pod.order(RESTORE, snapshot, fault="hooks-copy-awake:stop")
        operation.await_stop()
        equal(pod.is_open(), False)
        operation.process.send_signal(signal.SIGCONT)
        equal(operation.result()["code"], "canary-differs")
        pod.container.wait_text("serving")
        equal(pod.is_open(), True)


def child_named(operation, name):
    return next(pid for pid in children(operation.process.pid) if machine.read(f"/proc/{pid}/comm") == f"{name}\n")


@pytest.mark.parametrize("then", ["wakes", "killed"])
@pytest.mark.long
def test_sidecar_killed_operation(setup, then):
    """The port stays closed for as long as the waker works, and no longer"""
    with WithSidecar(setup) as pod:
        operation = pod.order(SOURCE, fault="capture-check:stop")
        pod.await_start()
        operation.await_stop()
        waker, port = child_named(operation, "stasis-waker"), child_named(operation, "stasis-gate")
        os.kill(waker, signal.SIGSTOP)
        operation.kill()
        equal(pod.is_open(), False)
        os.kill(waker, signal.SIGCONT if then == "wakes" else signal.SIGKILL)
        machine.wait_until(lambda: not machine.read(f"/proc/{port}/cmdline"), "the end of stasis-gate")
        equal((pod.is_open(), pod.state()["asleep"]), (True, then == "killed"))


@pytest.mark.long
def test_sidecar_killed_port(setup):
    """Without the process that keeps it closed, the port is open, and the source is saved with a note"""
    with WithSidecar(setup) as pod:
        operation = pod.order(SOURCE)
        pod.container.wait_text("serving")
        os.kill(child_named(operation, "stasis-gate"), signal.SIGKILL)
        machine.wait_until(pod.is_open, "an open port")
        pod.await_start()
        contains(port_notes(operation.result())[0], "was killed")


@pytest.mark.long
def test_sidecar_relays_probe(setup):
    """In a mesh, a probe that goes through the sidecar can't pass before the save, which does not wait for it"""
    with WithSidecar(setup, own=["http", "", "15020", "/app-health"]) as pod:
        pod.add_rules(MESH_RULES)
        operation = pod.order(SOURCE)
        pod.container.wait_text("serving")
        contains(pod.probe(), "got status 503")
        equal((port_notes(operation.result()), pod.probe()), ([], "open"))


@pytest.mark.long
def test_sidecar_precedes_probe(setup):
    """The port opens for a sidecar whose work the container's own probe waits for"""
    with WithSidecar(setup, own=["exec", "test", "-e", "/data/adapter"]) as pod:
        operation = pod.order(SOURCE)
        pod.container.wait_text("serving")
        machine.wait_until(pod.is_open, "an open port", timeout=60, poll=1)
        (pod.data / "adapter").touch()
        pod.await_start()
        contains(port_notes(operation.result())[0], "may wait for the work of a sidecar")


@pytest.mark.long
def test_sidecar_precedes_engine(setup):
    """The port opens for a sidecar without which the engine does not get ready"""
    with WithSidecar(setup, own=["none"]) as pod:
        pod.spec["startupProbe"]["failureThreshold"] = 120
        (pod.data / "loading").touch()
        operation = pod.order(SOURCE)
        pod.await_start()
        machine.wait_until(pod.is_open, "an open port", timeout=60, poll=1)
        (pod.data / "loading").unlink()
        contains(port_notes(operation.result())[0], "without getting ready")


@pytest.mark.parametrize("allowed", [30, 2])
@pytest.mark.long
def test_sidecar_liveness(setup, allowed):
    """The port opens before a sidecar's probe has used up its time, unless a cold start would take longer, too"""
    with WithSidecar(setup) as pod:
        pod.sidecar_spec["livenessProbe"] = {"periodSeconds": 1, "failureThreshold": allowed}
        (pod.data / "loading").touch()
        operation = pod.order(SOURCE, fault="hooks-warm:stop")
        machine.wait_until(lambda: pod.container.text().count("GET /health") >= 2, "two looks, a second apart")
        (pod.data / "loading").unlink()
        pod.await_start()
        operation.await_stop()
        machine.wait_until(lambda: pod.is_open() == (allowed == 30), "the state of the port", timeout=60, poll=1)
        operation.process.send_signal(signal.SIGCONT)
        equal(["container 'proxy'" in note for note in port_notes(operation.result())], [True] * (allowed == 30))


@pytest.mark.long
def test_native_sidecar_started_earlier(setup):
    """The time that the probe of a sidecar allows counts from the start of that container"""
    with WithSidecar(setup) as pod:
        pod.json["spec"]["initContainers"] = [pod.json["spec"]["containers"].pop()]
        pod.sidecar_spec |= {"restartPolicy": "Always", "livenessProbe": {"periodSeconds": 1, "failureThreshold": 1030}}
        started = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() - 1000))
        status = {"name": "proxy", "state": {"running": {"startedAt": started}}}
        pod.json["status"] = {"initContainerStatuses": [status]}
        operation = pod.order(SOURCE, fault="hooks-warm:stop")
        pod.await_start()
        operation.await_stop()
        machine.wait_until(pod.is_open, "an open port", timeout=60, poll=1)
        operation.process.send_signal(signal.SIGCONT)
        contains(port_notes(operation.result())[0], "container 'proxy'")


@pytest.mark.long
def test_sidecar_has_default_port(setup):
    """A script starts the engine with another port. That one is closed, and the sidecar's own one never is"""
    script = ["sh", "-c", 'until [ -e /data/go ]; do sleep 0.1; done; "$0" "$@" --port $((8000 + 200))', *ENGINE]
    with WithSidecar(setup, script, ["tcp", "", "8200"], {"nvidia.com/snapshot-engine": "vllm"}, listens=8000) as pod:
        operation = pod.order(SOURCE)
        pod.container.wait_text("the agent saves this container")
        equal(pod.is_open(8000), True)
        (pod.data / "go").touch()
        pod.container.wait_text("serving")
        machine.wait_until(lambda: not pod.is_open(8200), "a closed port")
        pod.await_start()
        contains(port_notes(operation.result())[0], "has listened before its port was closed")
        equal(pod.is_open(8200), True)


@pytest.mark.parametrize("reason", ["network of its node", "No profile names its port", "with nftables"])
@pytest.mark.long
def test_sidecar_open_port(setup, reason):
    """Where the port can't be closed, the source is saved with a note"""
    engine = "none" if "profile" in reason else "vllm"
    with WithSidecar(setup, annotations={"nvidia.com/snapshot-engine": engine}) as pod:
        pod.json["spec"]["hostNetwork"] = "node" in reason
        if "nftables" in reason:
            pod.add_rules("add table inet stasis-gate-21332")  # the kernel refuses a second one
        operation = pod.order(SOURCE)
        pod.container.wait_text("serving")
        equal(pod.is_open(), True)
        pod.await_start()
        note, = port_notes(operation.result())
        contains(note, reason)


NEVER_ACCEPTS = """import signal, socket
listener, client = socket.create_server(("", 8000)), socket.socket()
signal.signal(signal.SIGUSR2, lambda *_: print("connected", client.connect(("127.0.0.1", 8000)), flush=True))
print("serving", flush=True)
while True: signal.pause()"""


def test_stock_pod(setup):
    """A waiting connection of a probe does not fail its checkpoint, but one of its own does. It is not killed"""
    capture = {"kind": "capture", "control": None}
    with Labelled(setup, ["python3", "-S", "-c", NEVER_ACCEPTS], ["tcp", "", "8000"], RESTORE_SOURCE="true",
                  STASIS_GPU_MEMORY="driver") as pod:
        pod.json["metadata"] = {}
        pod.container.wait_text("serving")
        equal(pod.probe(), "open")
        pod.spec["startupProbe"] = {"tcpSocket": {"port": 8000}}
        equal(pod.order(capture).result().get("code"), None)
        pod.container.kill(signal.SIGUSR2)
        pod.container.wait_text("connected")
        equal(pod.order(capture).result().get("code"), "tcp-backlog")
        pod.json["metadata"] = {"annotations": {"nvidia.com/snapshot-ready-by": "hooks"}}
        result = pod.order({"kind": "tell", "control": None, "kill": True}).result()
        equal((result["ok"], result.get("ended"), pod.container.alive()), (True, None, True))


# Shows an operation the labels of Bottlerocket. The kernel then refuses a change to the container's for real.
WITH_LABELS = """#!/bin/sh
exec unshare --mount sh -c 'mount --bind {0}/control_t /proc/$$/attr && mount --bind {0}/container_t /proc/{1}/attr &&
    exec "$@"' - {2} "$@"
"""


@pytest.mark.long
@pytest.mark.parametrize("order", [SOURCE, RESTORE], ids=["source", "restore"])
def test_label_that_a_restore_could_not_give(setup, snapshot, order, folder, monkeypatch):
    """A container is neither saved nor restored, and starts cold"""
    for name in ("control_t", "container_t"):
        (folder / name).mkdir()
        (folder / name / "current").write_text(f"nobody_u:system_r:{name}:s0")
    with Labelled(setup) as pod:
        pod.container.wait_text("waiting for a restore")
        (folder / "run-order").write_text(WITH_LABELS.format(folder, pod.container.pid, RUN_ORDER))
        (folder / "run-order").chmod(0o755)
        monkeypatch.setattr("labelled.RUN_ORDER", folder / "run-order")
        (result,) = pod.order(order, snapshot if order is RESTORE else None).finish()
        equal((result["code"], result["final"]), ("label-restore", True))
        contains(result["message"], "SELinux", "container_t")
        pod.await_probe("open")
