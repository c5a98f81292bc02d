# SPDX-License-Identifier: Apache-2.0
"""A Llama with random weights, whose heads two ranks can share. The model of the other tests has nine."""
import json
import math
import random
import re
import shutil

WIDTH, INNER_WIDTH, HEADS, LAYERS = 256, 512, 4, 2
ONE = b"\x80\x3f"  # in bf16


def shapes(vocabulary):
    layer = {"input_layernorm": [WIDTH], "post_attention_layernorm": [WIDTH],
             **{f"self_attn.{name}_proj": [WIDTH, WIDTH] for name in "qkvo"},
             "mlp.gate_proj": [INNER_WIDTH, WIDTH], "mlp.up_proj": [INNER_WIDTH, WIDTH],
             "mlp.down_proj": [WIDTH, INNER_WIDTH]}
    return {"embed_tokens": [vocabulary, WIDTH], "norm": [WIDTH],
            **{f"layers.{number}.{name}": shape for number in range(LAYERS) for name, shape in layer.items()}}


def random_numbers(generator, count):
    """In bf16, with either sign, between 1/32 and 1/8."""
    data = bytearray(generator.randbytes(2 * count))
    data[1::2] = data[1::2].translate(bytes(byte & 0x80 | 0x3d for byte in range(256)))
    return data


def write(folder, example):
    """example: the folder of a Llama, whose tokenizer it gets."""
    shutil.copytree(example, folder, ignore=shutil.ignore_patterns("*.safetensors"), dirs_exist_ok=True)
    config = {**json.loads((example / "config.json").read_text()), "hidden_size": WIDTH,
              "intermediate_size": INNER_WIDTH, "num_attention_heads": HEADS, "num_key_value_heads": HEADS,
              "num_hidden_layers": LAYERS, "tie_word_embeddings": True}
    (folder / "config.json").write_text(json.dumps(config))
    generator, header, data = random.Random(0), {}, bytearray()
    for name, shape in shapes(config["vocab_size"]).items():
        start = len(data)
        data += ONE * WIDTH if name.endswith("norm") else random_numbers(generator, math.prod(shape))
        header[f"model.{name}.weight"] = {"dtype": "BF16", "shape": shape, "data_offsets": [start, len(data)]}
    text = json.dumps(header).encode()
    (folder / "model.safetensors").write_bytes(len(text).to_bytes(8, "little") + text + data)


def sum_of(folder):
    """Of the bytes of all weights."""
    content = (folder / "model.safetensors").read_bytes()
    return sum(content[8 + int.from_bytes(content[:8], "little"):])


def weights_on_device(output):
    """What an engine has read back from its GPUs (tests/engines/cuda/sitecustomize.py): the set of digests and sums."""
    lines = re.findall(r"weights on the device: digest (\w+), sum (\d+)", output)
    return {(digest, int(total)) for digest, total in lines}
