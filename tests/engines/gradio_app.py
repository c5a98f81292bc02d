# SPDX-License-Identifier: Apache-2.0
"""usage: gradio_app.py MODEL PORT

A demo as people write them, with Gradio and transformers."""
import sys

import gradio
from transformers import pipeline

extractor = pipeline("feature-extraction", sys.argv[1])


def embed(prompt):
    return extractor(prompt)[0][0]


gradio.Interface(embed, "text", "json", api_name="embed").launch(server_port=int(sys.argv[2]))
