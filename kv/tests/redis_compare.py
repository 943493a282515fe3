#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: redis-cli prints the same for Skein as for Redis, for every command of redis_compare.txt. That
file leaves out what depends on the moment or the server, and the differences that
docs/design/store.md names.

    redis_compare.py SKEIN
"""
import pathlib
import re
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import Servers, need, run

TEXT = pathlib.Path(__file__).with_suffix(".txt").read_text()
LINES = [line for line in TEXT.split("\n") if line and line[0] != "#"]


def replies(port):
    """The lines of each reply. After the word "sorted" their order does not count."""
    script = "".join(f'echo "== next"\n{line.removeprefix("sorted ")}\n' for line in LINES)
    done = run("redis-cli", "--no-raw", "-p", port, stdin=script)
    # redis-cli prints the duration of a slow command.
    printed = re.sub(r"(?m)^\([\d.]+s\)\n", "", done.stdout)
    for line, reply in zip(LINES, printed.split('"== next"\n')[1:], strict=True):
        yield sorted(re.sub(r"(?m)^ *\d+\) ", "", reply).splitlines()) if line.startswith("sorted ") else reply
    yield done.stderr
    # QUIT would end redis-cli's own loop, so it goes alone.
    for word in ("quit", "QUIT"):
        yield run("redis-cli", "--no-raw", "-p", port, word).output


need("redis-server", "redis-cli")
with Servers(sys.argv[1], 1, "--maxmemory", 0) as servers:
    sides = [replies(servers.base + number) for number in (servers.start_redis("redis-server"), 1)]
    faults = [f"{line}\n    redis {theirs!r}\n    skein {ours!r}"
              for line, theirs, ours in zip([*LINES, "standard error", "quit", "QUIT"], *sides, strict=True)
              if theirs != ours]
assert not faults, "\n".join(faults)
print(f"{len(LINES)} commands, equal replies")
