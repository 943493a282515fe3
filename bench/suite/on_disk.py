# SPDX-License-Identifier: Apache-2.0
"""The LMDB store beside Kvrocks, which keeps Redis' data in RocksDB."""

import importlib
import math
import os
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

from .servers import peers
from .session import ROOT, Failed, Run, Session, Skipped, cpu_seconds, median, output, ratios, spread

cold: Any = importlib.import_module("harness.cold")

KVROCKS_PACKAGE = "kvrocks=2.14"
VALUE_BYTES = 1000
MIB = 1 << 20
LIMIT_BYTES_MIN = 160 * MIB
FIGURES = {
    "set_per_sec": "SET/s", "set_p99_ms": "SET p99, ms", "set_max_ms": "slowest SET, ms",
    "cpu_us": "CPU for a SET, us", "written": "bytes written to the device, for each byte set",
    "file_gb": "files, GB", "get_per_sec": "cold GET/s", "limited_get_per_sec": "limited: GET/s",
    "limited_set_per_sec": "limited: SET/s", "limited_set_max_ms": "limited: slowest SET, ms"}


@contextmanager
def memory_limit(limit_bytes: int) -> Iterator[list[str]]:
    """Yields the words that run a command in a new cgroup below this process's own, or none if the
    machine does not allow that."""
    with ExitStack() as stack:
        try:
            words = stack.enter_context(cold.cgroup("bench", limit_bytes))
        except OSError as error:
            print(f"not measuring with limited memory: {error}", file=sys.stderr)
            words = []
        yield words


def command(name: str, program: str, folder: Path, port: int, limit_bytes: int) -> list[str]:
    if name == "Skein":
        return [program, "serve", "--node", "1", "--peers", f"1=127.0.0.1:{port + 100}", "--listen",
                f"127.0.0.1:{port}", "--data", str(folder / "data"), "--store", "lmdb"]
    settings = {"bind": "127.0.0.1", "port": port, "dir": folder, "workers": 2, "rocksdb.compression": "no"}
    if limit_bytes:  # Kvrocks does not size itself by its cgroup
        settings |= {"rocksdb.block_cache_size": limit_bytes // 8 // MIB,
                     "rocksdb.write_buffer_size": limit_bytes // 12 // MIB}
    (folder / "conf").write_text("".join(f"{key} {value}\n" for key, value in settings.items()))
    return [program, "-c", str(folder / "conf")]


def load(port: int, test: str, count: int, outstanding: int, keys: int) -> Run:
    lines = output("redis-benchmark", "-p", port, "-t", test, "-n", count, "-c", 50, "-P", outstanding,
                   "-d", VALUE_BYTES, "-r", keys, "--csv").strip().splitlines()
    cells = lines[-1].replace('"', "").split(",")
    if cells[0] != test.upper():
        raise Failed(f"redis-benchmark: {lines[-1]}")
    return {f"{test}_{name}": float(cells[i]) for name, i in {"per_sec": 1, "p99_ms": 6, "max_ms": 7}.items()}


def dirtied_bytes(pid: int) -> int:
    """Waits for the flushes and compactions that the load has left behind."""
    before = -2 * MIB
    while (now := int(Path(f"/proc/{pid}/io").read_text().split("write_bytes:")[1].split()[0])) > before + MIB:
        before = now
        time.sleep(0.5)
    return now


def device_bytes(folder: Path) -> int:
    """A process's own count is too high, since it includes the clean pages of large folios. Returns 0
    for a file system that is not on one device."""
    device = folder.stat().st_dev
    stat = Path(f"/sys/dev/block/{os.major(device)}:{os.minor(device)}/stat")
    return int(stat.read_text().split()[6]) * 512 if stat.exists() else 0


def evict(folder: Path) -> int:
    """Drops the files from the page cache, and returns their size."""
    files = [path for path in folder.rglob("*") if path.is_file()]
    for path in files:
        with path.open("rb") as file:
            os.fsync(file)
            os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return sum(path.stat().st_blocks for path in files) * 512


def measure(name: str, program: str, sets: int, limit_bytes: int) -> Run:
    with memory_limit(limit_bytes) as limited, peers.Measured("", 0) as group:
        folder, port, gets = Path(group.dir), group.base + 1, min(sets // 5, 40_000)

        def start(prefix: list[str], *flags: str) -> int:
            group.spawn(1, [*prefix, *command(name, program, folder, port, limit_bytes if prefix else 0), *flags])
            group.await_ready(1)
            return int(group.processes[1].pid)

        def stop() -> int:
            group.processes[1].terminate()
            group.processes[1].wait()
            return evict(folder)

        before, pid = device_bytes(folder), start([])
        run = load(port, "set", sets, 16, sets)
        run["dirtied"] = dirtied_bytes(pid) / (sets * VALUE_BYTES)
        run["cpu_us"] = cpu_seconds(pid) * 1e6 / sets
        run["file_gb"] = stop() / 1e9
        run["written"] = (device_bytes(folder) - before) / (sets * VALUE_BYTES) or run["dirtied"]
        start([])
        run |= load(port, "get", gets, 1, sets)
        if limited:
            stop()
            if name == "Skein":  # flush the rest of the log, which was sized for a node without a limit
                dirtied_bytes(start([], "--checkpoint-entries", "1"))
                stop()
            start(limited)
            own = load(port, "get", gets, 1, sets) | load(port, "set", sets // 20, 16, sets)
            run |= {f"limited_{figure}": value for figure, value in own.items()}
        return run


def both_programs(session: Session) -> dict[str, str]:
    folder = output(ROOT / "tools/conda-env", KVROCKS_PACKAGE, statuses=(0, 1, 77)).strip()
    if not folder:
        raise Skipped(f"tools/conda-env cannot install {KVROCKS_PACKAGE}")
    return {"Skein": session.program("skein"), "Kvrocks": f"{folder}/kvrocks"}


def kvrocks(session: Session) -> None:
    """One node with `--store lmdb`, which syncs its log, runs beside Kvrocks 2.14, which does not, for
    {turns}. 50 clients with 16 outstanding commands each send {sets:,} SETs of 1,000 bytes, at
    random to as many keys. Neither server compresses. Each then restarts with its files dropped from
    the page cache, and 50 clients send 40,000 GETs. For the "limited" rows it restarts so again, in a
    cgroup that gives it and its page cache {limit} MiB, a tenth of its data, and also gets {more:,}
    SETs."""
    programs = both_programs(session)
    sets = 3_000_000 if session.form.is_real else 20_000
    limit_bytes = max(LIMIT_BYTES_MIN, int(sets * (1 - 1 / math.e)) * VALUE_BYTES // 10)
    # A turn takes minutes, so only the full form repeats it.
    turns = 3 if session.form.scale > 1 else 1
    runs = session.turns(list(programs), lambda name: measure(name, programs[name], sets, limit_bytes),
                         lambda runs: len(runs["Skein"]) >= turns)
    session.result.values |= {"sets": sets, "more": sets // 20, "limit": limit_bytes // MIB,
                              "turns": "one turn" if turns == 1 else f"{turns} turns"}
    ours, theirs = runs["Skein"], runs["Kvrocks"]
    session.table("figure", *programs, "ratio").extend(
        [text, median(ours, figure), median(theirs, figure), spread(ratios(ours, theirs, figure))]
        for figure, text in FIGURES.items() if figure in ours[0])
    for figure, goal in {"set_max_ms": 1.5, "set_per_sec": 1.5, "get_per_sec": 1.2, "written": 1}.items():
        session.target(f"{FIGURES[figure]}, to Kvrocks", ratios(ours, theirs, figure), None, goal,
                       at_most=not figure.endswith("per_sec"))
