#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a service's program has its own version and help, `check` reads its certificates, one
certificate serves all its ports, and it keeps serving during its stop delay.

    web_test.py SKEIN WEB MAKE_CERTIFICATES
"""
import http.client
import os
import pathlib
import re
import ssl
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, until

SKEIN, WEB, MAKE_CERTIFICATES = map(os.path.abspath, sys.argv[1:])


def run(*words, status=0):
    result = subprocess.run(list(map(str, words)), capture_output=True, text=True, timeout=120)
    assert result.returncode == status, result
    return result.stdout + result.stderr


assert re.fullmatch(r"node_web 1\.2\.3 \(edition 1, Skein \S+\)\n", run(WEB, "--version"))
for flag in ("-h", "--help"):
    assert re.findall(r"^  --([\w-]+)", run(WEB, flag), re.M)[:4] == ["zone", "low", "high", "node"]
assert max(map(len, run(WEB, "-h").split("Options of this program")[1].splitlines())) <= 80
assert "\n  --skein-zone NAME" in run(WEB, "--help")

with Cluster(WEB, 1, started=False) as box:
    ca, certificate, key = (box.dir / name for name in ("ca.pem", "server.pem", "server.key"))
    run(MAKE_CERTIFICATES, box.dir)
    flags = ["--node", "1", "--peers", box.peers(1), "--data", box.data(1), "--preset", "testing",
             "--listen", "127.0.0.1:0", "--http", "0"]

    def check(*more, status=0):
        return run(WEB, "check", *flags, *more, status=status)

    assert check("--tls-cert", certificate, "--tls-key", key) == ""
    assert "--low exceeds --high" in check("--low", "9", status=65)
    assert "--tls-cert: " in check("--tls-cert", certificate, "--tls-key", box.dir / "client.key", status=65)
    for name in ("--tls", "--http-tls"):
        assert "absent.pem" in check(name + "-cert", box.dir / "absent.pem", name + "-key", key, status=66)

    flags += ["--tls-cert", certificate, "--tls-key", key]
    node = box.spawn("web", [WEB, *map(str, flags), "--shards", "2", "--stop-delay-ms", "1h"])
    port = box.logged("web", r"listening node=1 addr=\S+:(\d+) ")[1]
    admin = box.logged("web", r"dashboard url=https://[\d.]+:(\d+)")[1]
    url = box.logged("web", r"messaging url=(tls://\S+)")[1]

    def status_of(port, path, body=None):
        context = ssl.create_default_context(cafile=ca)
        connection = http.client.HTTPSConnection("127.0.0.1", int(port), context=context, timeout=120)
        connection.request("POST" if body else "GET", path, body)
        return connection.getresponse().status

    until(lambda: status_of(port, "/readyz") == status_of(admin, "/readyz") == 200, "readiness")
    plain = subprocess.run([SKEIN, "api", "take-snapshot", "--connect", f"http://127.0.0.1:{admin}"],
                           capture_output=True, text=True)
    assert plain.returncode and "use https://" in plain.stderr and "may not" not in plain.stderr, plain
    node.terminate()
    until(lambda: status_of(port, "/readyz") == status_of(admin, "/readyz") == 503, "the stop delay")
    until(lambda: status_of(port, "/", "fig=ripe") == 200, "a write during the delay")
    until(lambda: "ripe" in subprocess.run([SKEIN, "msg", "req", "--connect", url, "--data", "fig", "--tls-ca", ca],
                                           capture_output=True, text=True).stdout, "a reply over TLS")
    node.terminate()
    box.await_exit("web", 1)
