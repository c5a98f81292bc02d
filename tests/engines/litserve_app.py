# SPDX-License-Identifier: Apache-2.0
"""usage: litserve_app.py MODEL PORT

A server as people write them, with LitServe and transformers. A worker process has the model."""
import sys

import litserve


class Embedder(litserve.LitAPI):
    def setup(self, device):
        from transformers import pipeline

        self.extractor = pipeline("feature-extraction", sys.argv[1], device=device)

    def predict(self, question):
        return {"embedding": self.extractor(question["prompt"])[0][0]}


if __name__ == "__main__":
    litserve.LitServer(Embedder(), accelerator="cpu").run(port=int(sys.argv[2]))
