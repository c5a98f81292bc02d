# SPDX-License-Identifier: Apache-2.0
"""The archive of `make dist` on an ordinary server: with a real engine under systemd, and in Docker."""
import tempfile

import pytest
from on_server import ask, await_success, booted_server, follow, line_of
from server import HOST

from harness import SOURCE, contains, equal, program, run
from harness.stores import runtime

DOCKER = "guides/docker.md"
# Emulated, a token takes seconds. vLLM computes thousands of them while it starts.
QUESTION = {"prompt": "The largest planet is", "n_predict": 4, "temperature": 0, "n_probs": 1, "cache_prompt": False}
LLAMA = "llama-server --model /srv/model.gguf --host 0.0.0.0 --port 8000 --ctx-size 256 --parallel 1"


@pytest.fixture(name="archive", scope="module")
def made_archive():
    with tempfile.TemporaryDirectory(prefix="archive.", dir="/var/tmp") as output:
        run(SOURCE / "tools/make-dist", "--build", program(""), output, timeout=900)
        yield output


@pytest.fixture(name="server")
def server_with_archive(archive, own_network):
    with booted_server() as server:
        server.run(f"cp {HOST}{archive}/*.tar.gz /home/admin")
        server.open_port(8000)
        yield server


def in_home(command):
    return f"cd /home/admin; {command}"


def test_main_job(server):
    """The real llama.cpp, started by the example unit, is restored after a reboot, and gives the same answer"""
    server.run(in_home("tar -xzf stasis-*.tar.gz; sudo -u admin sudo stasis-*/install"))
    server.run(f"cp -r {HOST}{runtime('llama-server')} /opt/vllm; cp {HOST}{runtime('model')}/model.gguf /srv\n"
               "useradd --system --create-home vllm\n"
               f"sed 's|-- vllm serve .*|-- {LLAMA}|' /usr/local/share/doc/stasis/examples/systemd/vllm.service "
               ">/etc/systemd/system/vllm.service; systemctl enable --now vllm")
    contains(line_of(server, "vllm"), ", and saved auto-llama-server-")
    before = ask(server, 8000, "/completion", QUESTION)

    server.reboot()
    contains(line_of(server, "vllm"), "snapshotctl: restored auto-llama-server-")
    after = ask(server, 8000, "/completion", QUESTION)
    print(QUESTION["prompt"] + after["content"])
    equal(len(after["completion_probabilities"]), QUESTION["n_predict"], "tokens")
    equal(after["completion_probabilities"], before["completion_probabilities"], "the tokens and their probabilities")
    server.run("systemctl disable --now vllm")


def test_docker(server):
    """The guide for Docker works with cgroup v2, systemd's driver and AppArmor"""
    docker, containerd = runtime("docker"), runtime("containerd-1.7")
    server.run(f"cp {HOST}{docker}/* {HOST}{containerd}/* /usr/local/bin; groupadd docker\n"
               "systemd-run --unit docker -p Type=notify -p Delegate=yes dockerd")
    contains(server.run("docker info").stdout, "Cgroup Driver: systemd", "Cgroup Version: 2", "apparmor")
    server.run(f"install -D {HOST}{program('tests/engines/engine-server')} /srv/image/usr/bin/vllm\n"
               "cp --parents -L /lib64/ld-linux-x86-64.so.2 /lib/x86_64-linux-gnu/libc.so.6 /srv/image\n"
               "mkdir /srv/image/tmp; tar -c -C /srv/image . |\n"
               "docker import --change 'ENV TEST_FLAGS=\"--host 0.0.0.0\"' - vllm/vllm-openai")

    follow(server, DOCKER, "1. Unpack the archive", in_home)
    follow(server, DOCKER, "2. Start the container", lambda command: command.replace("--gpus all", "--pull never"))
    await_success(server, "docker logs llm 2>&1 | grep ^snapshotctl:", "the line of the first start")
    follow(server, DOCKER, "3. Restart it when it is saved")
    await_success(server, "docker logs llm 2>&1 | grep ^snapshotctl: | sed -n 2p | grep .", "the second line")
    follow(server, DOCKER, "4. See that it was restored")
    follow(server, DOCKER, "Clean up")
