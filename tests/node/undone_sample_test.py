#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a stored log in which a service has undone commands has the same effect when it is applied again.

    undone_sample_test.py UNDONE [--write NAME]

undone_sample  Of six commands under log edition 9, one wrote and one read in another hash slot, one had too long a
               key, and one read the statistics of a partition.
torn_sample    Release 0.10.0 has undone one command in a transaction's commit, and that stays so.
tried_sample   The same has happened under log edition 10, where the commit makes the changes of its trial.

Never write a sample again once it is released.
"""
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness.sandbox import Sandbox, run

# The action that writes each sample, the action that reads it, and what that prints.
SAMPLES = {"undone_sample": ("write", "check", "2\n"), "torn_sample": ("transact", "compare", "-1\n"),
           "tried_sample": ("transact", "compare", "0\n")}


def path_of(name):
    return pathlib.Path(__file__).resolve().with_name(f"{name}.tar.xz")


def serve(sandbox, action):
    return run(sys.argv[1], action, "--node=1", f"--peers=1=127.0.0.1:{sandbox.base + 1}", "--partitions=2",
               f"--data={sandbox.dir}/data", "--segment-bytes=64K").stdout


if "--write" in sys.argv:
    with Sandbox() as sandbox:
        serve(sandbox, SAMPLES[sys.argv[3]][0])
        run("tar", "--owner=0", "--group=0", "--exclude=history", "-cJf", path_of(sys.argv[3]), "-C", sandbox.dir,
            "data")
    sys.exit()
for name, (_, action, expected) in SAMPLES.items():
    with Sandbox() as sandbox:
        run("tar", "--no-same-owner", "-xf", path_of(name), "-C", sandbox.dir)
        assert serve(sandbox, action) == expected, name
