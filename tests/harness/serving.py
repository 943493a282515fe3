# SPDX-License-Identifier: Apache-2.0
"""Runs a server built on skein_http_main for the length of a test."""
import contextlib
import subprocess


@contextlib.contextmanager
def serving(program, address="0"):
    """Yields HOST:PORT. Afterwards the server must stop on SIGTERM with status 0."""
    server = subprocess.Popen([program, address], stdout=subprocess.PIPE, text=True)
    try:
        line = server.stdout.readline()
        assert line.startswith("listening on "), line
        yield line.split()[-1].split("//")[-1].rstrip("/")
        server.terminate()
        assert server.wait(60) == 0
    finally:
        server.kill()
        server.wait()
