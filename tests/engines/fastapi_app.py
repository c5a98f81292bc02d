# SPDX-License-Identifier: Apache-2.0
"""usage: fastapi_app.py MODEL PORT

A server as people write them, with FastAPI and transformers. It knows nothing of Stasis, and Stasis nothing of it."""
import sys

import torch
import uvicorn
from fastapi import FastAPI
from transformers import AutoModelForCausalLM, AutoTokenizer

torch.set_num_threads(1)  # threads that spin for each other crawl on a busy machine
tokenizer = AutoTokenizer.from_pretrained(sys.argv[1])
model = AutoModelForCausalLM.from_pretrained(sys.argv[1], dtype=torch.float32, use_kernels=False)
app = FastAPI()


@app.post("/v1/completions")
def complete(question: dict):
    prompt = tokenizer(question["prompt"], return_tensors="pt")
    answer = model.generate(**prompt, max_new_tokens=question["max_tokens"], do_sample=False, output_logits=True,
                            return_dict_in_generate=True)
    return {"choices": [{"text": tokenizer.decode(answer.sequences[0, prompt.input_ids.shape[1]:]),
                         "logits": answer.logits[0][0].topk(3).values.tolist()}]}


uvicorn.run(app, port=int(sys.argv[2]))
