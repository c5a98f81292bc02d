# SPDX-License-Identifier: Apache-2.0
"""usage: fastapi_app.py MODEL PORT

A server as people write them, with FastAPI and transformers. It knows nothing of Stasis, and Stasis nothing of it."""
import sys

import torch
import uvicorn
from fastapi import FastAPI
from transformers import AutoModel, AutoTokenizer

torch.set_num_threads(1)  # threads that spin for each other crawl on a busy machine
tokenizer = AutoTokenizer.from_pretrained(sys.argv[1])
model = AutoModel.from_pretrained(sys.argv[1], use_kernels=False)
app = FastAPI()


@app.post("/embed")
def embed(question: dict):
    with torch.inference_mode():
        tokens = model(**tokenizer(question["prompt"], return_tensors="pt")).last_hidden_state[0]
    return {"embedding": torch.nn.functional.normalize(tokens.mean(0), dim=0).tolist()}


uvicorn.run(app, port=int(sys.argv[2]))
