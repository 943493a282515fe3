#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a command waits for a node for as long as that node's distances require, and no longer."""
import contextlib
import http.server
import json
import pathlib
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness.sandbox import run

SKEIN = sys.argv[1]


@contextlib.contextmanager
def node(number, unit_ms, delay):
    """A node that lists its members after `delay` seconds, or with None never."""
    ended = threading.Event()

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            answer = {"timeout_unit_ms": unit_ms}
            if self.path.endswith("/members"):
                answer = {"node": number, "leader": number, "members": [{"node": number, "role": "voter"}]}
                if ended.wait(delay):
                    return
            body = json.dumps(answer).encode()
            with contextlib.suppress(ConnectionError):
                self.send_response(200)
                self.send_header("Content-Type", "application/json")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        def log_message(self, *_):
            pass

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        try:
            yield f"127.0.0.1:{server.server_port}"
        finally:
            ended.set()
            server.shutdown()


def informant(*addresses):
    done = run(SKEIN, "cluster", "members", "--json", "--connect", "http://" + ",".join(addresses))
    return json.loads(done.stdout)["members"][0]["node"]


# At a round trip of 700 ms, a node waits this long for a leader that is down.
with node(1, 5600, 2.8) as distant, node(2, 5600, 2.8) as other:
    assert informant(distant, other) in (1, 2)
# A node that gives no usable unit is left for the next one, as on a LAN.
with node(1, "much", None) as stuck, node(2, 1000, 0) as prompt:
    assert informant(stuck, prompt) == 2
