"""Runs under a Python with transformers.

sharded_model.py make DIRECTORY COUNT    saves the models DIRECTORY/1 to COUNT; each weight of a model is its number
sharded_model.py serve DIRECTORY PORT    loads that model for each GET, and responds with what it got, or with the error
"""
import http.server
import json
import sys

import torch
import transformers


def make(directory: str, count: str) -> None:
    model = transformers.BertModel(transformers.BertConfig(vocab_size=2000, hidden_size=128, num_hidden_layers=4, num_attention_heads=1,
                                                           intermediate_size=512))
    for number in range(1, int(count) + 1):
        for weights in model.parameters():
            torch.nn.init.constant_(weights, number)
        model.save_pretrained(f"{directory}/{number}", max_shard_size="1MB")


def serve(directory: str, port: str) -> None:
    class Loader(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            try:
                model = transformers.AutoModel.from_pretrained(directory)
                result = {"weights": sorted({value for weights in model.parameters() for value in weights.unique().tolist()}),
                          "owner": getattr(model.config, "owner", None)}
            except Exception as error:  # each library has its own
                result = {"error": repr(error)}
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(result).encode())

    http.server.HTTPServer(("", int(port)), Loader).serve_forever()


if __name__ == "__main__":
    {"make": make, "serve": serve}[sys.argv[1]](*sys.argv[2:])
