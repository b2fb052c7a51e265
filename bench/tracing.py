"""What tracing costs when it samples 1% of cold reads."""
import http.server
import os
import statistics
import threading
import unittest.mock

import tls
from context import Context
from rounds import Figure


def overhead(ctx: Context) -> Figure:
    received: list[bytes] = []

    class Collector(http.server.BaseHTTPRequestHandler):
        def do_POST(self) -> None:
            received.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response_only(200)
            self.end_headers()

    def files_per_second(traced: bool) -> float:
        settings = {"OTEL_EXPORTER_OTLP_ENDPOINT": f"http://127.0.0.1:{collector.server_port}", "OTEL_SDK_DISABLED": str(not traced),
                    "OTEL_TRACES_SAMPLER": "parentbased_traceidratio", "OTEL_TRACES_SAMPLER_ARG": "0.01"}
        received.clear()
        with unittest.mock.patch.dict(os.environ, settings):
            done = tls.larder_pass(ctx, store,
                                   lambda mount: ctx.tool("larder-files", "--folder", mount, "--jobs", tls.READERS, "--seed", 1))
        if traced != any(b"store fetch" in body for body in received):
            raise RuntimeError("spans must arrive with tracing, and only then")
        return tls.SMALL_COUNT / done.seconds

    objects = {"small/f": f"{tls.SMALL_BYTES}x{tls.SMALL_COUNT}"}
    with (http.server.HTTPServer(("127.0.0.1", 0), Collector) as collector,
          tls.tls_store(ctx, objects, tls.SMALL_BYTES * tls.SMALL_COUNT) as store):
        threading.Thread(target=collector.serve_forever).start()
        try:
            rounds = [{traced: files_per_second(traced) for traced in (n % 2 == 0, n % 2 == 1)} for n in range(2 * ctx.rounds)]
        finally:
            collector.shutdown()
    rates = [f"{statistics.median(r[traced] for r in rounds):.0f} files/s" for traced in (True, False)]
    return Figure([r[True] / r[False] for r in rounds], ["twice the rounds, in alternating order"], *rates)
