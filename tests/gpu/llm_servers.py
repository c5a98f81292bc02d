# SPDX-License-Identifier: Apache-2.0
"""vLLM and SGLang as workloads: how to start them, and what to ask."""

import concurrent.futures
import json
import os
import random
import time
import urllib.error
import urllib.request

from case import Failure, phases_text, tcp_is_listening
from cases_models import PROMPT
from harness import Skip, safetensors
from processor_use import note_processor_use

PORT = 18000
TOKENS = 32
CLIENTS, REQUESTS, PROMPT_TOKENS, ANSWER_TOKENS = 32, 128, 512, 128  # of the traffic


def text_of(tokens):
    """In the vocabulary of vllm-model.py."""
    return " ".join(f"w{token}" for token in tokens)


def model_folder(case, env, weights):
    """Made once, for all cases."""
    folder = env.scratch / ("model-with-weights" if weights else "model")
    if (folder / "config.json").exists():
        return folder
    if not env.stand_in:
        case.must([env.python, env.here / "vllm-model.py", folder, *["--weights"] * weights], 180)
    elif weights:
        safetensors.write(folder / "model.safetensors", [random.Random(n).randbytes(8 << 20) for n in range(4)])
    return folder


class Server:
    """Caches lie in the scratch folder: the first start is one with cold caches, later ones have warm ones."""

    def __init__(self, case, env, program, site, weights):
        self.case, self.env, self.program = case, env, program
        self.model = model_folder(case, env, weights)
        self.options = []
        self.caches = env.scratch / "cache" / self.name
        self.environment = {
            "HF_HUB_OFFLINE": "1", "GLOO_SOCKET_IFNAME": "lo", "TRITON_CACHE_DIR": str(self.caches / "triton"),
            "TORCHINDUCTOR_CACHE_DIR": str(self.caches / "inductor"), **({"PYTHONPATH": str(site)} if site else {})}

    def post(self, body):
        """The JSON of the answer. None: it does not serve, or not yet."""
        request = urllib.request.Request(f"http://127.0.0.1:{PORT}{self.path}", json.dumps(body).encode(),
                                         {"content-type": "application/json"})
        try:
            with urllib.request.urlopen(request, timeout=self.case.left(60)) as reply:
                return json.load(reply)
        except urllib.error.HTTPError as error:
            if error.code < 500:
                raise Failure(f"{self.name} refuses a request with {error.code}: {error.read()[:200]}") from error
            return None
        except (OSError, ValueError):
            return None

    def answer(self):
        """A text and the log-probabilities of its tokens, or None."""
        reply = self.post(self.request(text_of(PROMPT), TOKENS))
        return reply and self.parse(reply)

    def start(self, tool):
        """Below snapshotctl. Returns the workload and its answer."""
        label, start = self.start_label(), time.monotonic()
        workload = tool.run(self.name, *self.argv(), env=self.environment)
        return workload, self.ready(label, start, workload)

    def start_plain(self, *prefix, **options):
        """Without the product. Returns the workload, its answer and the seconds to that."""
        label, start = self.start_label(), time.monotonic()
        workload = self.case.start([*prefix, *self.argv()], f"{self.name}.log", env=os.environ | self.environment,
                                   **options)
        return workload, self.ready(label, start, workload), self.case.numbers[label]

    def start_label(self):
        """Flags are a part of the keys in the caches."""
        earlier = self.env.results.setdefault(f"starts of {self.name}", [])
        state = "warm" if self.argv() in earlier else "partly filled" if earlier or self.caches.exists() else "empty"
        earlier.append(self.argv())
        return f"cold start, {state} compile caches"

    def ready(self, label, start, workload):
        self.case.wait_for_start(workload, lambda: tcp_is_listening(PORT) and self.answer(), 300)
        self.case.time(label, time.monotonic() - start)
        answer = self.answer()
        self.case.need("the same when asked again", answer and self.answer() == answer)
        self.case.note("distinct tokens", len(set(answer[0].split())))
        return answer

    def same(self, label, seen, before):
        self.case.equal(f"{label}: same tokens", seen and seen[0], before[0])
        self.case.check(f"{label}: same log-probabilities", seen and seen[1] == before[1])
        self.case.check(f"{label}: asked again", self.answer() == before)

    def restore(self, tool, label, before, *arguments):
        """Restores a copy, checks and ends it. Returns what `restore` printed, and the seconds to its answer."""
        back, seconds = self.start_copy(label, before,
                                        lambda: tool.call("restore", *arguments, "--detach", seconds=180))
        self.case.note(f"{label}: phases", phases_text(back))
        return back, seconds

    def start_copy(self, label, before, restore):
        """The same, for any command that restores."""
        with note_processor_use(self.case, label):
            start = time.monotonic()
            back = restore()
            answer = self.answer()
            seconds = time.monotonic() - start
        self.case.time(f"{label} to first answer", seconds)
        self.same(label, answer, before)
        self.case.check(f"{label}: ended by us", self.case.processes.end(back["pid"]))
        return back, seconds

    def serve_traffic(self):
        """Fills a part of the key-value cache, with prompts that share nothing."""
        generator = random.Random(1)
        bodies = [self.request(text_of(generator.sample(range(3, 32000), PROMPT_TOKENS)), ANSWER_TOKENS)
                  for _ in range(REQUESTS)]
        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as clients:
            self.case.equal("requests that were served", sum(map(bool, clients.map(self.post, bodies))), REQUESTS)


class Vllm(Server):
    name, path = "vllm", "/v1/completions"

    def __init__(self, case, env, weights=False, stock=False):
        """`stock`: no flags but its address, for a checkpoint with its profile."""
        if not env.stand_in:
            program, site = [env.python, "-m", "vllm.entrypoints.cli.main"], env.vllm_site(case)
        elif stock:
            program, site = [env.stand_in / "tests/engines/vllm"], None
        else:
            program, site = [env.python, env.here / "stand-in-vllm.py"], None
        super().__init__(case, env, program, site, weights)
        self.environment.update(VLLM_NO_USAGE_STATS="1", VLLM_HOST_IP="127.0.0.1", VLLM_USE_FLASHINFER_SAMPLER="0",
                                VLLM_CACHE_ROOT=str(self.caches / "vllm"))
        # `snapshotctl run` sets them, and a start by hand would miss the compile caches without them.
        self.environment.update(VLLM_ALLREDUCE_USE_SYMM_MEM="0", VLLM_FLASHINFER_ALLREDUCE_BACKEND="trtllm")
        self.options += env.options.vllm_option + ["--test-gpu"] * bool(env.stand_in)
        if not stock:
            self.options += ["--max-model-len", 4096, "--gpu-memory-utilization", env.options.vllm_share,
                             "--no-enable-prefix-caching"]
        if not weights:
            self.options += ["--load-format", "dummy", "--seed", 0]

    def argv(self):
        return [*self.program, "serve", self.model, "--host", "127.0.0.1", "--port", PORT, *self.options]

    @staticmethod
    def request(prompt, tokens):
        """A cached prefix is computed with other roundings. PROMPT is shorter than a block, so it is not cached."""
        return {"prompt": prompt, "max_tokens": tokens, "temperature": 0, "logprobs": 1, "ignore_eos": True}

    @staticmethod
    def parse(reply):
        return reply["choices"][0]["text"], reply["choices"][0]["logprobs"]["token_logprobs"]


class Sglang(Server):
    name, path = "sglang", "/generate"

    def __init__(self, case, env):
        if env.stand_in:
            program, site = [env.stand_in / "tests/engines/sglang", "serve", "--test-gpu"], None
        elif env.options.sglang_site:
            program, site = [env.python, "-m", "sglang.launch_server"], env.options.sglang_site.resolve()
        else:
            raise Skip("no SGLang: --sglang-site is not given")
        super().__init__(case, env, program, site, weights=True)

    def argv(self):
        return [*self.program, "--model-path", self.model, "--host", "127.0.0.1", "--port", PORT, *self.options]

    @staticmethod
    def request(prompt, tokens):
        """Log-probabilities from the prompt's start keep it from using its cache."""
        return {"text": prompt, "return_logprob": True, "logprob_start_len": 0,
                "sampling_params": {"max_new_tokens": tokens, "temperature": 0, "ignore_eos": True}}

    @staticmethod
    def parse(reply):
        return reply["text"], [token[0] for token in reply["meta_info"]["output_token_logprobs"]]
