#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: each row of the table of clients in docs/store/clients.md holds. Installs the libraries.

    kv/tests/shapes/libraries_test.py SKEIN
"""
import contextlib
import os
import pathlib
import shutil
import subprocess
import sys

from shape import Shape, until

HERE = pathlib.Path(__file__).resolve().parent
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME", pathlib.Path.home() / ".cache"), "skein", "shape-libraries")
PIP = ["redis==8.2.1", "valkey-glide==2.6.2"]
NPM = ["ioredis@6.2.0", "bullmq@6.9.0", "socket.io@4.8.4", "socket.io-client@4.8.4", "@socket.io/redis-adapter@8.3.0"]
GO = "github.com/redis/go-redis/v9@v9.24.1"
# For each mode: a program, its way, a part of what it prints, and whether it must outlive the first node.
ROWS = {
    "standalone": [("python", "sentinel", "ok", True), ("node", "sentinel", "ok", True), ("go", "sentinel", "ok", True),
                   ("go", "addresses", "cluster support disabled", False), ("python", "glide", "Primary conflict", False),
                   ("python", "glide-static", "ok", False), ("node", "socket.io", "ok", False),
                   ("node", "bullmq", "ok", False)],
    "cluster": [("python", "glide-cluster", "ok", True), ("go", "addresses", "ok", True)]}


def output(*words):
    return subprocess.run(words, check=True, stdout=subprocess.PIPE, text=True, timeout=900, cwd=CACHE).stdout.strip()


def install():
    CACHE.mkdir(parents=True, exist_ok=True)
    output("npm", "install", "--prefix", CACHE, "--no-audit", "--no-fund", "--ignore-scripts", *NPM)
    shutil.copy(HERE / "libraries/client.go", CACHE)
    (CACHE / "go.mod").write_text("module client\n")
    output("go", "get", GO)
    output("go", "build", "client.go")
    return {"python": [output(HERE / "../../../tools/python-env", *PIP) + "/python", HERE / "libraries/client.py"],
            "node": ["node", HERE / "libraries/client.js"], "go": [CACHE / "client"]}


def says(process, wanted):
    print(file=process.stdin, flush=True)
    line = process.stdout.readline().strip()
    assert line, f"{process.args} has ended"
    return line == "ok" if wanted == "ok" else wanted in line


def check(shape, programs, rows, stack):
    shape.ctl("transfer", 1, "--wait")
    running = []
    for program, way, wanted, survives in rows:
        process = stack.enter_context(subprocess.Popen(
            [*programs[program], way, *(str(shape.port(number)) for number in (1, 2, 3))], text=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, env=os.environ | {"NODE_PATH": str(CACHE / "node_modules")}))
        stack.callback(process.kill)
        until(lambda: says(process, wanted), f"{program} {way} says {wanted}")  # noqa: B023
        if survives:
            running.append(process)
        else:
            process.kill()
    shape.kill(1)
    shape.await_serving(shape.node_of(2))
    for process in running:
        until(lambda: says(process, "ok"), f"{process.args} fails over")  # noqa: B023


def main():
    if not shutil.which("npm") or not shutil.which("go"):
        sys.exit(77)
    programs = install()
    for name in ("replicated", "partitioned"):
        for mode, rows in ROWS.items():
            with Shape(sys.argv[1], name, "--redis-mode", mode) as shape, contextlib.ExitStack() as stack:
                check(shape, programs, rows, stack)
            print("ok", name, mode, flush=True)


if __name__ == "__main__":
    main()
