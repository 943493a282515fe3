#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node serves on each backend, and logs which it has and why. Where a seccomp filter refuses
io_uring it takes epoll, unless it was asked for io_uring by name.

    backend_test.py SKEIN REFUSE_IO_URING
"""
import os
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, run, skip

SKEIN, REFUSE = map(os.path.abspath, sys.argv[1:3])


def serves(pattern, *flags, wrap=()):
    with Cluster(SKEIN, 1, "--tick-ms", 10, *flags, started=False) as cluster:
        cluster.start(1, wrap=wrap)
        cluster.logged(1, pattern)
        cluster.set_keys(1, {"key": "value"})
        cluster.stop(1)
        cluster.start(1, wrap=wrap)
        cluster.check_keys(1, {"key": "value"})


serves('info.*backend name=poll why="asked for"', "--backend", "poll")
if "backend epoll: available" not in run(SKEIN, "version").stdout:  # built with -Dportable=true
    serves('info.*backend name=poll why="io_uring: this build')
    sys.exit()
if run(REFUSE, "EPERM", "true", status=None).returncode == 77:
    skip("no seccomp filter can be set")
run(SKEIN, "serve", "--backend", "kqueue", status=64)
with Cluster(SKEIN, 1, "--backend", "io_uring", started=False) as refused:
    refused.start(1, wrap=[REFUSE, "EPERM"])
    assert "io_uring: the kernel refuses" in refused.last_words(1)
if "backend io_uring: available" in run(SKEIN, "version").stdout:
    serves("info.*backend name=io_uring", "--backend", "auto")
    serves('warn.*backend name=epoll why="io_uring: .*seccomp', wrap=[REFUSE, "enter"])
serves('info.*backend name=epoll why="asked for"', "--backend", "epoll")
serves('warn.*backend name=epoll why="io_uring: .*(seccomp|disabled)', wrap=[REFUSE, "EPERM"])
serves('warn.*backend name=epoll why="io_uring: .*kernel has no usable io_uring', wrap=[REFUSE, "ENOSYS"])
