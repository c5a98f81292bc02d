#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Converts SmolLM2 from the files of its publisher to GGUF, the format of llama.cpp.

usage: gguf.py FOLDER OUTPUT

Needs no library: the weights stay in bfloat16, so they are only renamed and reordered."""
import json
import pathlib
import struct
import sys

ALIGNMENT = 32
UINT32, INT32, FLOAT32, BOOL, STRING, ARRAY = 4, 5, 6, 7, 8, 9  # types of values
TENSOR_F32, TENSOR_BF16 = 0, 30
NORMAL_TOKEN, CONTROL_TOKEN = 1, 3
NAMES = {"embed_tokens": "token_embd", "norm": "output_norm", "input_layernorm": "attn_norm",
         "post_attention_layernorm": "ffn_norm", "q_proj": "attn_q", "k_proj": "attn_k", "v_proj": "attn_v",
         "o_proj": "attn_output", "gate_proj": "ffn_gate", "up_proj": "ffn_up", "down_proj": "ffn_down"}


def encode(kind, value):
    if kind == STRING:
        return struct.pack("<Q", len(value.encode())) + value.encode()
    return struct.pack({UINT32: "<I", INT32: "<i", FLOAT32: "<f", BOOL: "<?"}[kind], value)


def encode_setting(name, kind, value):
    if isinstance(value, list):
        return encode(STRING, name) + struct.pack("<IIQ", ARRAY, kind, len(value)) + \
            b"".join(encode(kind, one) for one in value)
    return encode(STRING, name) + struct.pack("<I", kind) + encode(kind, value)


def settings(config, tokenizer):
    vocabulary = tokenizer["model"]["vocab"]
    tokens = sorted(vocabulary, key=vocabulary.get)
    special = {one["content"] for one in tokenizer["added_tokens"]}
    return [("general.architecture", STRING, "llama"),
            ("llama.block_count", UINT32, config["num_hidden_layers"]),
            ("llama.context_length", UINT32, config["max_position_embeddings"]),
            ("llama.embedding_length", UINT32, config["hidden_size"]),
            ("llama.feed_forward_length", UINT32, config["intermediate_size"]),
            ("llama.attention.head_count", UINT32, config["num_attention_heads"]),
            ("llama.attention.head_count_kv", UINT32, config["num_key_value_heads"]),
            ("llama.attention.layer_norm_rms_epsilon", FLOAT32, config["rms_norm_eps"]),
            ("llama.rope.freq_base", FLOAT32, config["rope_theta"]),
            ("tokenizer.ggml.model", STRING, "gpt2"),
            ("tokenizer.ggml.pre", STRING, "smollm"),
            ("tokenizer.ggml.tokens", STRING, tokens),
            ("tokenizer.ggml.token_type", INT32,
             [CONTROL_TOKEN if token in special else NORMAL_TOKEN for token in tokens]),
            ("tokenizer.ggml.merges", STRING, tokenizer["model"]["merges"]),
            ("tokenizer.ggml.bos_token_id", UINT32, config["bos_token_id"]),
            ("tokenizer.ggml.eos_token_id", UINT32, config["eos_token_id"]),
            ("tokenizer.ggml.add_bos_token", BOOL, False)]


def pair_rows(data, rows, head_size):
    """The rotary embedding turns rows i and i + half of a head together; llama.cpp turns neighbours."""
    size = len(data) // rows
    order = (head + half * (head_size // 2) + row for head in range(0, rows, head_size)
             for row in range(head_size // 2) for half in (0, 1))
    return b"".join(data[row * size:(row + 1) * size] for row in order)


def widen(data):
    """A bfloat16 is the upper half of a float32."""
    return b"".join(b"\0\0" + data[at:at + 2] for at in range(0, len(data), 2))


def tensors(file, config):
    """(name, shape, type, bytes) of each one in a safetensors file."""
    content = memoryview(file.read_bytes())
    length, = struct.unpack_from("<Q", content)
    index, content = json.loads(bytes(content[8:8 + length])), content[8 + length:]
    index.pop("__metadata__", None)
    for name, entry in index.items():
        if entry["dtype"] != "BF16":
            sys.exit(f"{name} is not in bfloat16")
        parts, shape, data = name.split("."), entry["shape"], content[slice(*entry["data_offsets"])]
        name = (f"blk.{parts[2]}." if parts[1] == "layers" else "") + f"{NAMES[parts[-2]]}.weight"
        if parts[-2] in ("q_proj", "k_proj"):
            data = pair_rows(data, shape[0], config["hidden_size"] // config["num_attention_heads"])
        yield (name, shape, TENSOR_F32, widen(data)) if len(shape) == 1 else (name, shape, TENSOR_BF16, data)


def convert(folder, output):
    config, tokenizer = (json.loads((folder / name).read_bytes()) for name in ("config.json", "tokenizer.json"))
    values, weights = settings(config, tokenizer), list(tensors(folder / "model.safetensors", config))
    head = b"GGUF" + struct.pack("<IQQ", 3, len(weights), len(values))
    head += b"".join(encode_setting(*value) for value in values)
    offset = 0
    for name, shape, kind, data in weights:
        head += encode(STRING, name)
        head += struct.pack(f"<I{len(shape)}QIQ", len(shape), *reversed(shape), kind, offset)
        offset += len(data) + -len(data) % ALIGNMENT
    with open(output, "wb") as file:
        for part in (head, *(data for *_, data in weights)):
            file.write(part)
            file.write(bytes(-len(part) % ALIGNMENT))


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    convert(pathlib.Path(sys.argv[1]), sys.argv[2])
