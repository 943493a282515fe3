# SPDX-License-Identifier: Apache-2.0
"""Runs messaging programs as child processes, and test cases side by side."""

import contextlib
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import threading
import traceback
from concurrent.futures import ThreadPoolExecutor

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import free_port

PATIENCE_SECONDS = int(os.environ.get("SKEIN_TEST_PATIENCE_SECONDS", "60"))
SKIP = 77


class Program:
    """A child that is killed when its case ends or takes too long."""

    def __init__(self, words, stdin=None):
        self.words = [str(word) for word in words]
        self.child = subprocess.Popen(
            self.words,
            stdin=subprocess.DEVNULL if stdin is None else subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
        )
        self.stdin = stdin
        self.errors = ""
        self.watchdog = threading.Timer(PATIENCE_SECONDS, self.child.kill)
        self.watchdog.start()

    def line(self):
        line = self.child.stdout.readline()
        assert line, f"no output from {self.words}: {self.child.stderr.read()}"
        return line.decode().rstrip("\n")

    def error_line(self):
        return self.child.stderr.readline().decode().rstrip("\n")

    def finish(self, status=0):
        """Wait for the end, and return the lines that were not read yet."""
        if self.stdin is not None:
            output, errors = self.child.communicate(self.stdin)
        else:
            output, errors = self.child.stdout.read(), self.child.stderr.read()
        self.errors = errors.decode(errors="replace")
        assert self.child.wait() == status, (self.words, self.child.returncode, self.errors)
        return output.decode(errors="surrogateescape").split("\n")[:-1]

    def stop(self):
        self.child.send_signal(signal.SIGTERM)
        return self.finish()

    def close(self, failure, *_):
        self.watchdog.cancel()
        with self.child:
            self.child.kill()
            if failure and not self.child.stderr.closed:  # the cause may be a peer that has ended
                print(f"{self.words} ended with {self.child.wait()}: {self.errors or self.child.stderr.read()}")


class Case(contextlib.ExitStack):
    def start(self, *words, stdin=None):
        program = Program(words, stdin)
        self.push(program.close)
        return program

    def skein(self, *words, stdin=None):
        return self.start(sys.argv[1], "msg", *words, stdin=stdin)

    def listen(self, *words, url="tcp://127.0.0.1:0", stdin=None):
        """Start `skein msg` as a listener. Returns it and its URL."""
        program = self.skein(*words, "--listen", url, stdin=stdin)
        line = program.error_line()
        assert "listening on" in line, line
        return program, line.split()[-1]

    def url(self, transport):
        """An address that no other case or test uses."""
        if transport == "ipc":
            return f"ipc://{self.enter_context(tempfile.TemporaryDirectory())}/socket"
        return f"{transport}://127.0.0.1:{free_port()}"


def run(cases, at_once=8):
    """Run each (function, arguments...) with a new Case, and exit. argv[2:] selects by name."""

    def one(entry):
        try:
            with Case() as case:
                entry[0](case, *entry[1:])
        except Exception:  # noqa: BLE001
            print(f"FAILED {entry[0].__name__}{entry[1:]}\n{traceback.format_exc()}", flush=True)
            return 1
        return 0

    for name in [name for name in os.environ if name.startswith("SKEIN_MSG_")]:
        del os.environ[name]
    cases = [entry for entry in cases if not sys.argv[2:] or entry[0].__name__ in sys.argv[2:]]
    with ThreadPoolExecutor(at_once) as pool:
        failed = sum(pool.map(one, cases))
    print(f"{len(cases)} cases, {failed} failed")
    sys.exit(1 if failed or not cases else 0)
