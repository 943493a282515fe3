# SPDX-License-Identifier: Apache-2.0
"""The LMDB store with most of its data on the disk."""

import os
import random
import time
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from .on_disk import LIMIT_BYTES_MIN, MIB, both_programs, cold, command, dirtied_bytes, evict, memory_limit
from .servers import peers
from .session import Failed, Run, Session, Skipped, median, number, output, ratios, spread

# Of the hashes, and of the fields in each.
HASH_COUNT = 500
SMALL_KEY_BYTES, SMALL_VALUE_BYTES = 16, 100
SEGMENTS = ("--segment-bytes", "16M")


def measure_pings(skein: str, limited: list[str], data_bytes: int) -> dict[str, Run]:
    with peers.Cluster(skein, 1, "--store", "lmdb", "--shards", 1, "--segment-bytes", "64M", started=False,
                       parent=os.environ["TMPDIR"]) as cluster:
        cluster.start(1, wrap=limited)
        cluster.await_ready(1)
        work = cold.ColdWork(cluster, 1, data_bytes)
        work.fill()
        return {step.__name__.replace("_", " "): work.take(step) for step in work.steps}


def start(group: Any, name: str, program: str, limited: list[str], *flags: str) -> int:
    """Starts the server, or starts it again, with nothing in the page cache."""
    if 1 in group.processes:
        group.processes[1].terminate()
        group.processes[1].wait()
        evict(group.dir)
    group.spawn(1, [*limited, *command(name, program, group.dir, group.base + 1, LIMIT_BYTES_MIN), *flags])
    group.await_ready(1)
    return int(group.processes[1].pid)


def measure_hget(name: str, program: str, limited: list[str], data_bytes: int, count: int) -> Run:
    with peers.Measured("", 0) as group:
        pid, value = start(group, name, program, limited), random.randbytes(1000)
        fields = [word for i in range(count) for word in (f"{i:012}", value)]
        with peers.Client(group.base + 1) as client:
            cold.write(client, (("HSET", f"hash:{i:012}", *fields) for i in range(count)), 1)
            cold.write_ballast(client, "ballast", data_bytes - count * count * len(value))
        dirtied_bytes(pid)
        start(group, name, program, limited)
        line = output("redis-benchmark", "-p", group.base + 1, "-n", count * count // 10, "-c", 8, "-P", 64, "-r", count,
                      "--csv", "HGET", "hash:__rand_int__", "__rand_int__").strip().splitlines()[-1]
        if not line.startswith('"HGET'):
            raise Failed(f"redis-benchmark: {line}")
        return {"per_sec": float(line.split(",")[1].strip('"'))}


def measure_file(skein: str, limited: list[str], key_count: int, seconds: float) -> Run:
    value = random.randbytes(SMALL_VALUE_BYTES)

    def mset(keys: Iterable[int]) -> list[bytes]:
        return [b"MSET", *(word for key in keys for word in (b"key:%012d" % key, value))]

    with peers.Measured("", 0) as group:
        file = Path(group.dir) / "data/table/data.mdb"
        # One flush is quick, and leaves the smallest file to compare with.
        start(group, "Skein", skein, [], "--checkpoint-log-bytes", "1G", *SEGMENTS)
        with peers.Client(group.base + 1) as client:
            cold.write(client, (mset(range(first, first + 1000)) for first in range(0, key_count, 1000)), 8)
            flush_count = group.log(1).count(" persisted ")
            client("CONFIG", "SET", "checkpoint-entries", 1)
            # A start reads the whole log, which would not fit into the limit.
            peers.until(lambda: client("DEL", "nothing") == 0 and group.log(1).count(" persisted ") > flush_count
                        and len(list(group.dir.glob("data/wal/*.wal"))) <= 2, "the keys are only in the file")
        start(group, "Skein", skein, limited, "--snapshot-bytes-per-second", "100M", *SEGMENTS)
        sizes = [file.stat().st_size]
        with peers.Client(group.base + 1) as client:
            def overwrite() -> None:
                cold.write(client, [mset(random.choices(range(key_count), k=1000))], 1)
                sizes.append(file.stat().st_size)

            tool = group.spawn("tool", [skein, "snapshot", "save", group.dir / "backup", "--connect", group.address(1)])
            while tool.poll() is None:
                overwrite()
            group.await_exit("tool")
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                time.sleep(0.5)
                overwrite()
        return {"before": sizes[0], "largest": max(sizes), "after": sizes[-1]}


def cold_data(session: Session) -> None:
    """One node with `--store lmdb` holds {data} MiB, mostly in values of 60 KB, in a cgroup that gives
    it and its page cache {limit} MiB. The first table has the slowest `PING` while {sessions:,} sessions
    expire at once, and during work on collections of 6,000 elements and on all keys. Its disk reads
    are those for which the shard has waited. For `HGET`, 8 clients with 64 outstanding commands each
    read a tenth of {fields:,} fields of 1,000 bytes, after a restart with an empty page cache. For the
    file, the node has {small} MB of keys with values of 100 bytes, which one client overwrites at random:
    as fast as it can during a backup, and then about 2,000 a second."""
    programs, is_real = both_programs(session), session.form.is_real
    data_bytes = 10 * LIMIT_BYTES_MIN if is_real else 40 * MIB
    count, small_mb = (HASH_COUNT, 400) if is_real else (100, 4)
    with memory_limit(LIMIT_BYTES_MIN) as limited:
        if not limited:
            raise Skipped("this needs a cgroup with a memory limit")
        steps = measure_pings(programs["Skein"], limited, data_bytes)
        runs = session.turns(list(programs), lambda name: measure_hget(name, programs[name], limited, data_bytes, count),
                             lambda runs: len(runs["Skein"]) >= (3 if session.form.scale > 1 else 1))
        file = measure_file(programs["Skein"], limited, small_mb * 10**6 // (SMALL_KEY_BYTES + SMALL_VALUE_BYTES),
                            60 if is_real else 1)
    session.result.values |= {"data": data_bytes // MIB, "limit": LIMIT_BYTES_MIN // MIB, "fields": count * count,
                              "sessions": data_bytes // cold.BYTES_PER_SESSION, "small": small_mb}
    session.table("work", "seconds", "MiB read", "slowest PING, in disk reads", "in ms").extend(
        [name, number(run["seconds"]), number(run["read_mib"]), f"{run['ping_reads']:,}", number(run["ping_ms"])]
        for name, run in steps.items())
    rates = ratios(runs["Skein"], runs["Kvrocks"])
    session.table("figure", *programs, "ratio").append(
        ["pipelined cold HGET/s", median(runs["Skein"]), median(runs["Kvrocks"]), spread(rates)])
    session.table("file before the backup, MB", "at its largest", "a minute after the backup").append(
        [number(size / 1e6) for size in file.values()])
    session.target("slowest PING on cold data, in disk reads", [max(run["ping_reads"] for run in steps.values())], 100, 20)
    session.target("pipelined cold HGET, to Kvrocks", rates, 0.7, 1.5)
    session.target("LMDB's file a minute after a backup, to before", [file["after"] / file["before"]], 1.5, 1.1)
