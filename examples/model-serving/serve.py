"""Serves the rows of a memory-mapped embedding table: GET /42. Usage: serve.py MODEL_DIRECTORY ADDRESS PORT"""
import http.server
import json
import sys

import numpy

embeddings = numpy.load(f"{sys.argv[1]}/embeddings.npy", mmap_mode="r")


class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        try:
            row = embeddings[int(self.path[1:])]
        except (ValueError, IndexError):
            self.send_error(404)
            return
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(row.tolist()).encode())


http.server.ThreadingHTTPServer((sys.argv[2], int(sys.argv[3])), Handler).serve_forever()
