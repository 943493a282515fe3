#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the commands that a service has undone under log edition 9 are undone again when its stored log is applied.

    undone_sample_test.py UNDONE [--write]

Of six commands, one wrote and one read in another hash slot, one had too long a key, and one read the statistics of
a partition. Never write the sample again once it is released.
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness.sandbox import Sandbox, run

SAMPLE = pathlib.Path(__file__).resolve().with_name("undone_sample.tar.xz")


def serve(sandbox, action):
    return run(sys.argv[1], action, "--node=1", f"--peers=1=127.0.0.1:{sandbox.base + 1}", "--partitions=2",
               f"--data={sandbox.dir}/data", "--segment-bytes=64K").stdout


if "--write" in sys.argv:
    with Sandbox() as sandbox:
        serve(sandbox, "write")
        run("tar", "--owner=0", "--group=0", "--exclude=history", "-cJf", SAMPLE, "-C", sandbox.dir, "data")
with Sandbox() as sandbox:
    run("tar", "--no-same-owner", "-xf", SAMPLE, "-C", sandbox.dir)
    assert serve(sandbox, "check") == "2\n"
