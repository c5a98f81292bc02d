# SPDX-License-Identifier: Apache-2.0
"""The flag with the engines' CUDA builds (cuda/), on the stand-ins for NVIDIA's libraries. No kernel runs, so all
answers are the same, and the engines print what they read back from the device instead."""
import json
import os
import pathlib
import shutil
import tempfile

import pytest
from auto_start import PORT, Start
from machine_gpus import install, uuids

from harness import check, contains, equal, program, programs, read, run, small_llama, stores

pytestmark = pytest.mark.usefixtures("own_network")

SITE = "lib/python3.12/site-packages"
# The build may be below /tmp.
WITH_TMP = """set -e; case $1 in /tmp/*) mkdir -p "$0${1#/tmp}"; mount --rbind "$1" "$0${1#/tmp}" ;; esac
              mount --rbind "$0" /tmp; shift; exec "$@" """


class Host:
    """A machine with an engine, a model and a bucket, and with a /tmp and a home folder of its own."""

    def __init__(self, machine, folder, engine, bucket):
        self.machine, self.folder = machine, folder
        self.tmp, self.home, self.venv, self.model = (folder / name for name in ("tmp", "home", "venv", "model"))
        self.root = str(self.home / "stasis")
        self.replace()
        for name in "venv", "upper", "work":
            (folder / name).mkdir()
        layers = f"lowerdir={stores.runtime(engine)},upperdir={folder}/upper,workdir={folder}/work"
        run("mount", "-t", "overlay", "-o", layers, "none", self.venv)  # Python adds to an installation
        small_llama.write(self.model, self.venv / "model")
        variables = {key: value for key, value in os.environ.items() if not key.startswith(("TMP", "XDG_", "PYTHON"))}
        machine.environment = {
            **variables, **bucket.environment, "STASIS_STORE": bucket.url, "HOME": str(self.home),
            "PATH": f"{self.venv}/bin:{os.environ['PATH']}", "LD_LIBRARY_PATH": program("tests/lib/fake-cuda"),
            "HF_HUB_OFFLINE": "1", "STASIS_ROOT": self.root}
        machine.timeout = 3600
        self.with_gpu = install(machine, uuids("a"), mebibytes=2048)["before"]
        # The machine's folder is in the /tmp that a start does not see.
        machine.environment["FAKE_CUDA_CONFIG"] = shutil.copy(machine.environment["FAKE_CUDA_CONFIG"], folder)

    def add_toolkit(self):
        """The nvcc of the wheels, as the engines' images have one."""
        toolkit = self.venv / SITE / "nvidia/cu13"
        libraries = f"{toolkit}/lib:{program('tests/lib/fake-cuda')}"
        self.machine.environment |= {"CUDA_HOME": str(toolkit), "LIBRARY_PATH": libraries, "LD_LIBRARY_PATH": libraries}

    def empty_tmp(self):
        shutil.rmtree(self.tmp, ignore_errors=True)
        self.tmp.mkdir()
        self.tmp.chmod(0o1777)

    def leave_files_in_tmp(self, name):
        (self.tmp / f"systemd-private-{name}").mkdir()
        (self.tmp / f"{name}.txt").write_text("of another program")

    def replace(self):
        """A new machine has the software and the model, and nothing that a start has left."""
        self.empty_tmp()
        shutil.rmtree(self.home, ignore_errors=True)
        self.home.mkdir()

    def serve(self, command, *expected):
        """Starts with the flag, asks once, and stops. Returns the digest of the weights, and the output."""
        start = Start(self.machine, command, cwd=self.home, variables={"STASIS_ROOT": self.root},
                      before=[*self.with_gpu, "sh", "-c", WITH_TMP, self.tmp, programs.build.resolve()])
        print(start.line(), read(start.output)[-2000:], read(start.errors)[-4000:], sep="\n")
        contains(start.line(), *expected)
        before = len(read(start.output))
        start.text()
        (digest, total), = small_llama.weights_on_device(read(start.output)[before:])
        equal(total, small_llama.sum_of(self.model), "the sum of the weights on the device")
        start.stop()
        return digest, read(start.output) + read(start.errors)

    def ask(self, *arguments):
        return json.loads(run(program("src/programs/snapshotctl/snapshotctl"), "--json", *arguments,
                              env=self.machine.environment).stdout)

    def memory_paths(self):
        snapshot, = self.ask("list")["snapshots"]
        return [process["memory_path"] for process in self.ask("inspect", snapshot["id"])["cuda"]["processes"]]


@pytest.fixture(name="host")
def host_with_engine(machine, request):
    with tempfile.TemporaryDirectory(prefix="stasis-host.", dir="/var/lib") as name, stores.Minio() as minio:
        folder = pathlib.Path(name)
        folder.chmod(0o755)
        try:
            yield Host(machine, folder, request.param, minio)
        finally:
            run("umount", "--lazy", folder / "venv", check=False)


def with_engine(name):
    return pytest.mark.parametrize("host", [name], indirect=True, ids=[name])


def expect_restores(host, command, weights):
    host.leave_files_in_tmp("one")
    equal(host.serve(command, "restored auto-", "@1 ")[0], weights, "the weights, with files of others in /tmp")

    host.empty_tmp()
    equal(host.serve(command, "restored auto-", "@1 ")[0], weights, "the weights, with an empty /tmp")

    host.replace()
    host.leave_files_in_tmp("two")
    equal(host.serve(command, "restored auto-", "@1 ")[0], weights, "the weights on a new machine")


@with_engine("cuda-vllm")
def test_the_stock_command_is_restored_whatever_tmp_and_the_caches_have(host):
    command = ["vllm", "serve", host.model, "--enable-sleep-mode", "--port", PORT]
    weights, output = host.serve(command, ", and saved ", "[snapshot-missing]")
    contains(output, "torch.compile", "Graph capturing finished", "POST /checkpoint/prepare")
    equal(set(host.memory_paths()), {"direct"})
    expect_restores(host, command, weights)


def test_the_linter_finds_nothing_in_the_stand_in():
    # tools/lint can't check these files, because they need the headers of the wheels.
    if not shutil.which("clang-tidy-14"):
        pytest.skip("clang-tidy 14 is not here")
    include = stores.runtime("cuda-vllm") / SITE / "nvidia/cu13/include"
    sources = sorted((programs.SOURCE / "tests/lib/fake-cuda-runtime").glob("*.c"))
    run("clang-tidy-14", "--quiet", "--warnings-as-errors=*", *sources, "--", "-isystem", include, "-DNCCL_VERSION=1",
        timeout=600)


@pytest.mark.long
@with_engine("cuda-vllm")
def test_a_start_that_compiles_with_nvcc(host):
    host.add_toolkit()
    command = ["vllm", "serve", host.model, "--enable-sleep-mode", "--enforce-eager", "--port", PORT]
    weights, output = host.serve(command, ", and saved ", "[snapshot-missing]")
    contains(output, "Using FlashInfer for top-p & top-k sampling")
    check(any(host.home.glob(".cache/flashinfer/**/*sampling*.so")), "expected the sampler that nvcc has compiled")
    expect_restores(host, command, weights)


@pytest.mark.long
@with_engine("cuda-sglang")
def test_sglang(host):
    host.add_toolkit()
    # The defaults need a larger GPU, and NVIDIA's own runtime for the graphs of a prefill.
    command = ["sglang", "serve", "--model-path", host.model, "--enable-memory-saver", "--port", PORT,
               "--mem-fraction-static", "0.2", "--cuda-graph-backend-prefill", "disabled",
               "--sampling-backend", "pytorch"]  # FlashInfer's takes minutes to compile
    weights, output = host.serve(command, ", and saved ", "[snapshot-missing]")
    contains(output, "POST /release_memory_occupation")
    check(any(host.home.glob(".cache/sglang/jit/**/*.so")), "expected a kernel that nvcc has compiled")
    equal(host.memory_paths().count("direct"), 1, "processes with device memory")
    check("nccl-without-library" not in output, "expected no warning about the processes without any")
    expect_restores(host, command, weights)
