#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: deleted keys and departed clients leave nothing behind, and a quiet node writes little."""
import contextlib
import pathlib
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import until
from nodes import main


def start(nodes, *flags):
    nodes.start(1, "--shards", 1, "--segment-bytes", "1M", *flags)
    nodes.await_serving(1)
    return nodes.client(1)


def fill(client, count, size):
    assert set(client.pipeline([["SET", n, str(n).ljust(size)] for n in range(count)])) == {"OK"}


def scattered_deletes_return_memory(nodes):
    client = start(nodes, "--history-ms", 0, "--keep-log-bytes", "1M")
    fill(client, 30000, 2000)
    full_mib = nodes.memory_mib(1, "RssAnon")
    assert client("DEL", *(n for n in range(30000) if n % 10)) == 27000
    assert client("MEMORY PURGE") == "OK"
    until(lambda: nodes.memory_mib(1, "RssAnon") < full_mib - 45, "the memory has returned")
    nodes.check_keys(1, {n: str(n).ljust(2000) for n in range(0, 30000, 10)})


def tracker(nodes):
    client = nodes.client(1, resp3=True)
    assert client("CLIENT TRACKING ON") == "OK"
    return client


def read_keys(client, prefix, count):
    """Returns the keys that were invalidated meanwhile."""
    invalidated = []
    for first in range(0, count, 500):
        client.send(["MGET", *(f"{prefix}:{n:0100}" for n in range(first, first + 500))])
        for _ in range(2):
            client.send("PING")
            while (reply := client.read()) != "PONG":
                invalidated += reply[1] if reply[0] == "invalidate" else []
    return invalidated


def departed_trackers_leave_first(nodes):
    """The table has room for about 11,000 of these keys."""
    observer, live = start(nodes, "--query-bytes-max", "1M", "--value-bytes-max", "64K"), tracker(nodes)
    for release in range(4):
        with tracker(nodes) as departing:
            assert not read_keys(departing, f"old{release}", 8000)
            assert departing("CLIENT TRACKING OFF") == "OK"
        assert not read_keys(live, f"new{release}", 500)
    until(lambda: observer.field("tracking_total_items") == "2000", "only the live client's keys are tracked")
    # A client that stays also has keys that it will never read again. They must not keep new ones out.
    assert read_keys(live, "old9", 12000)
    for _ in range(3):
        read_keys(live, "hot9", 1000)
    assert not read_keys(live, "hot9", 1000)


def lone_writes_keep_the_log_short(nodes):
    """Together they have far less than the setting, but each takes a block."""
    client = start(nodes, "--history-ms", 0, "--checkpoint-log-bytes", "1M")
    for _ in range(600):
        client("INCR visits")
    nodes.logged(1, "checkpoint")


def history_has(nodes, text):
    for path in (nodes.data(1) / "history").iterdir():
        with contextlib.suppress(FileNotFoundError):
            if text in path.read_bytes():
                return True
    return False


def an_idle_worker_causes_no_checkpoint(nodes):
    client = start(nodes, "--history-ms", 1000)
    fill(client, 1000, 2000)
    assert client("LPUSH letters confidential") == 1

    def bases_after_polls(count):
        for _ in range(count):
            assert client("BRPOP jobs 0.02") is None
        return {path.name for path in (nodes.data(1) / "history").glob("*.base")}

    until(lambda: len(bases := bases_after_polls(1)) == 1 and bases == bases_after_polls(100),
          "one base has served for two windows")
    assert history_has(nodes, b"confidential")
    assert client("BRPOP letters 1") == ["letters", "confidential"]
    until(lambda: bases_after_polls(1) and not history_has(nodes, b"confidential"), "the element has left the history")


main(scattered_deletes_return_memory, departed_trackers_leave_first, lone_writes_keep_the_log_short,
     an_idle_worker_causes_no_checkpoint)
