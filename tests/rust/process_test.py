#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a real node of the Rust crate has its flags, calls, log and graceful stop; a panic or a stack
overflow in apply is a fatal entry with its message; a new command waits for its edition; an invited
node joins; and a state that is slow to encode or cannot be decoded is reported, and does no harm.

    process_test.py SKEIN TEST_NODE        tools/check-rust runs it
"""
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import ENVIRONMENT, PATIENCE, Cluster, until

SKEIN, PROGRAM = (os.path.abspath(path) for path in sys.argv[1:3])


class Words(Cluster):
    def __init__(self, count, *flags, variables=()):
        super().__init__(SKEIN, count, *flags)
        self.program, self.variables = PROGRAM, variables

    def server(self):
        return ["env", "RUST_BACKTRACE=0", *self.variables, "prlimit", "--core=0", self.program]

    def upgrade(self, node):
        if self.program == PROGRAM:
            self.program = shutil.copy(PROGRAM, self.dir / "newer")
        self.kill(node)
        self.start(node)

    def ask(self, node, line):
        with socket.create_connection(("127.0.0.1", self.base + node), PATIENCE) as connection:
            connection.sendall(line.encode() + b"\n")
            return connection.makefile().readline().strip()

    def count_of(self, node, word):
        return until(lambda: (answer := self.ask(node, f"get {word}")).startswith("Ok") and answer, "a read")

    def await_problem(self, text):
        until(lambda: text in self.run("status", "--connect", self.url(1), check=False).stdout, f"status has: {text}")

    def halt_with(self, word):
        assert self.ask(1, f"add {word}") == ""
        for _ in range(2):
            assert self.processes[1].wait(PATIENCE) == -signal.SIGABRT
            self.start(1)
        status = ["status", "--connect", self.url(1)]
        return until(lambda: "fatal entry" in (out := self.run(*status, check=False).stdout) and out, "it halts")


def command_line():
    def run(*words, **variables):
        return subprocess.run(["prlimit", "--core=0", PROGRAM, *words], capture_output=True, text=True,
                              check=False, timeout=PATIENCE, env=ENVIRONMENT | variables)

    aborted = run(WORDS_SIMULATED="1")
    assert aborted.returncode == -signal.SIGABRT and "aborted in seed 7" in aborted.stderr, aborted

    shown = run("--help")
    assert shown.returncode == 0 and "WORDS_COLOUR" in shown.stdout and "--discover" in shown.stdout, shown
    assert run().returncode == 64 and run("recover", "dir").returncode == 64
    with Words(0) as cluster, socket.create_server(("127.0.0.1", 0)) as taken:
        alone = ["--node", "1", "--peers", f"1={cluster.peer(1)}", "--data", cluster.dir / "1"]
        for listen, text in [(f"0.0.0.0:{cluster.base + 1}", "--allow-unauthenticated"),
                             (f"127.0.0.1:{taken.getsockname()[1]}", "give another --listen")]:
            done = run(*alone, "--listen", listen)
            assert done.returncode != 0 and text in done.stderr, done


def life():
    with Words(1, "--farewell", "yes", variables=["WORDS_TRACED=1", "WORDS_COLOUR=blue"]) as cluster:
        assert cluster.ask(1, "calls") == "()"
        assert cluster.ask(1, "option colour") == 'Some("blue")'
        cluster.stop(1)
        lines = cluster.log(1).splitlines()
        assert any(line.startswith("traced INFO skein message=") and 'module="serve"' in line for line in lines)
        assert not any(" info serve " in line for line in lines), lines

        cluster.variables = []
        cluster.start(1)
        assert cluster.count_of(1, "farewell") == "Ok(1)"
        assert cluster.ask(1, "fail") == ""
        assert cluster.processes.pop(1).wait(PATIENCE) == 1
        assert " info serve " in cluster.log(1) and cluster.log(1).endswith("told to fail\n")

        cluster.start(1)
        cluster.await_ready(1)
        assert cluster.ask(1, "abort") == ""
        assert cluster.processes.pop(1).wait(PATIENCE) == -signal.SIGABRT and "skein: crashed" in cluster.log(1)


def fatal_entries():
    with Words(1) as cluster:
        assert cluster.ask(1, "add first") == "Ok(1)"
        status = cluster.halt_with("panic")
        assert "apply panicked at" in status and r"no such w\u{f6}rd" in status, status
        cluster.upgrade(1)
        assert cluster.count_of(1, "panic") == cluster.count_of(1, "first") == "Ok(1)"
        assert "stack overflow" in cluster.halt_with("overflow")
        cluster.stop(1)
        subprocess.run([cluster.program, "recover", cluster.dir / "1", "--accept-loss"], check=True,
                       capture_output=True, env=ENVIRONMENT, timeout=PATIENCE)
        cluster.start(1)
        assert cluster.count_of(1, "overflow") == "Ok(0)" and cluster.count_of(1, "first") == "Ok(1)"


def upgrade():
    with Words(3) as cluster:
        for number in range(20):
            until(lambda n=number: cluster.ask(1 + n % 3, f"add word-{n}").startswith("Ok"), "a write")
        assert "above Service::EDITION" in cluster.ask(1, "add new")
        for node in (1, 2):
            cluster.upgrade(node)
            cluster.await_ready(node)
        until(lambda: cluster.ask(1, "hurry new") == "Err(NotApplied(Edition))", "the command is refused")
        cluster.await_problem("applied commands of edition 1")
        cluster.upgrade(3)
        until(lambda: cluster.ask(1, "add new").startswith("Ok"), "the command is accepted")
        # The state is a HashMap, which has another order on each node.
        cluster.await_ready(3)
        cluster.run("cluster", "verify", "--connect", cluster.url(1))


def invitation():
    with Words(0) as cluster:
        cluster.start(1, "--key", cluster.key_file(1), "--peers", f"1={cluster.key(1)}@127.0.0.1:{cluster.base + 101}")
        cluster.await_ready(1)
        assert cluster.ask(1, "add early") == "Ok(1)"
        cluster.start(2, "--ticket", until(lambda: cluster.ask(1, "invite"), "a ticket"))
        cluster.await_ready(2)
        assert cluster.count_of(2, "early") == "Ok(1)" and cluster.ask(2, "link 1") == "Ok(Direct)"


def slow_digest():
    with Words(3) as cluster:
        until(lambda: cluster.ask(1, "add slow").startswith("Ok"), "a write")
        cluster.ctl("verify", at=cluster.url(1))
        cluster.await_problem("slow callback digest")
        assert all(cluster.log(node).count("callback=digest") in (1, 2) for node in (1, 2, 3))


def unreadable_state():
    with Words(1, "--checkpoint-entries", 1) as cluster:
        assert cluster.ask(1, "add unreadable") == "Ok(1)"
        cluster.await_problem("checkpoints fail")
        cluster.stop(1)
        cluster.start(1)
        assert cluster.count_of(1, "unreadable") == "Ok(1)"


for scenario in (command_line, life, fatal_entries, upgrade, invitation, slow_digest, unreadable_state):
    scenario()
    print("ok", scenario.__name__, flush=True)
