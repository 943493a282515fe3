#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: three nodes hold ten times their cgroup's memory, and may each read 3,000 times a second. They go
through a mass expiry, every kind of large collection, a SCAN and a backup without an election.

    cold_data_test.py SKEIN [MEMORY_MIB]

It needs root, 10 GB in /var/tmp, and a machine that does not itself stall for an election timeout.
"""
import contextlib
import pathlib
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, skip
from harness.cold import MIB, ColdWork, cgroup, loop_disk

MEMORY_BYTES = int(sys.argv[2] if sys.argv[2:] else 128) * MIB
READS_PER_SECOND = 3000
PING_READS_MAX = 100

with contextlib.ExitStack() as stack:
    folder = stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp"))
    try:
        device = stack.enter_context(loop_disk(folder, 200 * MEMORY_BYTES))
        limits = {node: stack.enter_context(cgroup(node, MEMORY_BYTES, device, READS_PER_SECOND)) for node in (1, 2, 3)}
    except OSError as error:
        skip(f"this needs a loop device, and cgroups that limit memory and reads: {error}")
    cluster = stack.enter_context(Cluster(sys.argv[1], 3, "--store", "lmdb", "--shards", 1, "--segment-bytes", "64M",
                                          started=False, parent=folder))
    for node, words in limits.items():
        cluster.start(node, wrap=words)
    cluster.await_ready(*limits)

    def term():
        return max(int(cluster.info(node, "skein")["term"]) for node in limits)

    work = ColdWork(cluster, cluster.leading() % 3 + 1, 10 * MEMORY_BYTES)
    work.fill()
    first_term, results = term(), {}
    for step in work.steps:
        results[step] = work.take(step)
        print("{:20}{seconds:6.1f} s, {read_mib:5.0f} MiB read; a PING waited for {ping_reads} reads and {ping_ms:.0f} ms; "
              "{} elections".format(step.__name__, term() - first_term, **results[step]), flush=True)
    assert term() == first_term, "there was an election"
    assert all(results[step]["read_mib"] > 1 for step in (work.read_list, work.back_up)), "the data was not cold"
    assert max(figures["ping_reads"] for figures in results.values()) <= PING_READS_MAX, "a shard kept waiting for the disk"
