# SPDX-License-Identifier: Apache-2.0
"""What vLLM's C++ library for CPUs does for a dense decoder, in PyTorch."""
import torch


def kernel(function):
    setattr(torch.ops._C, function.__name__, function)


def rows(requests, starts):
    """Yields the row of the batch, the request's slot, and the range of its tokens."""
    starts = starts.tolist()
    for row, request in enumerate(requests.tolist()):
        yield row, request, starts[row], starts[row + 1]


@kernel
def init_cpu_memory_env(nodes):
    pass


@kernel
def get_scheduler_metadata(*unused):
    return None


@kernel
def cpu_attn_reshape_and_cache(key, value, keys, values, slots, *unused):
    used = (slots >= 0).nonzero()[:, 0]
    block, offset = slots[used] // keys.shape[2], slots[used] % keys.shape[2]
    keys[block, :, offset] = key[used]
    values[block, :, offset] = value[used]


@kernel
def cpu_attention_with_kv_cache(query, keys, values, output, starts, lengths, scale, causal,
                                alibi, window, table, softcap, metadata, sinks, *unused):
    assert causal and alibi is None and window < 0 and not softcap and sinks is None
    for row, length, start, end in rows(lengths, starts):
        blocks = table[row, :-(-length // keys.shape[2])].long()
        k, v = (c[blocks].transpose(0, 1).flatten(1, 2)[None, :, :length] for c in (keys, values))
        mask = torch.ones(end - start, length, dtype=torch.bool).tril(length - end + start)
        output[start:end] = torch.nn.functional.scaled_dot_product_attention(
            query[start:end].transpose(0, 1)[None].float(), k.float(), v.float(), mask,
            scale=scale, enable_gqa=True)[0].transpose(0, 1)


@kernel
def gather_block_table_cpu(table, output, requests, counts, padded):
    for row, request in enumerate(requests.tolist()):
        output[row, :counts[request]] = table[request, :counts[request]]


@kernel
def compute_slot_mapping_cpu(table, slots, requests, starts, positions, size, enabled, padding):
    slots.fill_(padding)
    for _, request, start, end in rows(requests, starts) if enabled else ():
        at = positions[start:end]
        slots[start:end] = table[request, at // size].long() * size + at % size


@kernel
def prepare_prefill_inputs_cpu(ids, following, requests, starts, tokens, prefill, computed):
    for _, request, start, end in rows(requests, starts):
        done, total = int(computed[request]), int(prefill[request])
        if done < total:
            stop = done + end - start
            ids[start:end] = tokens[request, done:stop]
            following[..., request] = tokens[request, stop] if stop < total else 0


@kernel
def prepare_pos_seq_lens_cpu(requests, starts, computed, positions, lengths):
    lengths.zero_()
    for row, request, start, end in rows(requests, starts):
        done = int(computed[request])
        lengths[row] = done + end - start
        positions[start:end] = torch.arange(done, done + end - start)


@kernel
def combine_sampled_and_draft_tokens_cpu(ids, requests, last, starts, lengths, prefill, *unused):
    for row, request, _, end in rows(requests, starts):
        if lengths[row] > prefill[request]:
            ids[end - 1] = last[request].item()
    return starts[1:len(requests) + 1].long() - 1


@kernel
def post_update_cpu(requests, computed, last, counts, sampled, number, rejected, starts, tokens,
                    total):
    for row, request in enumerate(requests.tolist()):
        if request < 0:
            continue
        for token in sampled[row, :number[row]].tolist():
            last[request] = tokens[request, total[request]] = token
            total[request] += 1
            if counts is not None:
                counts[request, token] += 1
        computed[request] += (0 if starts is None else starts[row + 1] - starts[row]) - rejected[row]


@kernel
def get_prompt_logprobs_token_ids_cpu(count, starts, requests, computed, tokens):
    ids = torch.zeros(count, dtype=torch.int64)
    for _, request, start, end in rows(requests, starts):
        ids[start:end] = tokens[request, computed[request] + 1:][:end - start]
    return ids


@kernel
def cpu_topk_topp_exact(logits, k, p):
    from vllm.v1.sample.ops.topk_topp_sampler import apply_top_k_top_p_pytorch

    logits.copy_(apply_top_k_top_p_pytorch(logits.clone(), k, p))


@kernel
def gumbel_sample_cpu(logits, requests, temperatures, seeds, positions, divide, *unused):
    """As in vLLM, the noise depends only on the request's seed and the position."""
    scores = logits.to(torch.float32, copy=True)
    for row, request in enumerate(requests.tolist()):
        if temperatures[request] != 0:
            seed = hash((int(seeds[request]), int(positions[row])))
            noise = torch.empty_like(scores[row]).exponential_(
                generator=torch.Generator().manual_seed(seed))
            scores[row] = scores[row] / (temperatures[request] if divide else 1) - noise.log()
    return scores.argmax(-1)
