# SPDX-License-Identifier: Apache-2.0
"""What shipping the history costs a cluster that shares its cores with the shipper."""

import os
import shutil
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from . import servers
from .servers import SET, Server, peers, shape
from .session import Failed, Run, Session, Skipped, cpu_seconds, median, output, ratios, spread

LOSS_SECONDS = 5
# In the form's seconds. A turn has to span several uploads.
TURN_LENGTH = 10


@contextmanager
def shipper(server: Server, folder: Path) -> Iterator[subprocess.Popen[bytes]]:
    output("age-keygen", "-o", folder / "key")
    variables = {
        "PATH": f"{Path(server.session.program('skein')).parent.resolve()}:{os.environ['PATH']}",
        "SKEIN_CONNECT": f"127.0.0.1:{server.group.base + server.node()}", "TMPDIR": str(folder),
        "BACKUP_TO": f":local:{folder}/place", "BACKUP_MAX_LOSS_SECONDS": str(LOSS_SECONDS),
        "BACKUP_RECIPIENTS": output("age-keygen", "-y", folder / "key"), "RCLONE_CONFIG": ""}
    with (folder / "log").open("w") as log, subprocess.Popen(
            [server.session.program("skein"), "backup", "ship"], env=variables, stderr=log) as process:
        try:
            yield process
        finally:
            process.terminate()


def await_shipped(folder: Path, moment: float) -> float:
    """Returns how long after that Unix time it was stored."""
    stamp = time.strftime("%Y-%m-%dT%H%M%S", time.gmtime(moment)) + f".{int(moment % 1 * 1000):03}"

    def later_pieces() -> list[Path]:
        return sorted(piece for piece in folder.glob("place/history/*/0*") if piece.name.split("_")[2] > stamp)

    peers.until(later_pieces, "the history is shipped")
    return later_pieces()[0].stat().st_ctime - moment


def bare_loop(file: Path, folder: Path) -> float:
    """The CPU seconds that age and rclone alone take for the file."""
    before = sum(os.times()[2:4])
    output("age", "--encrypt", "--identity", folder / "key", "--output", folder / "bare", file)
    output("rclone", "--config=", "copyto", folder / "bare", f":local:{folder}/copy")
    for name in ("bare", "copy"):
        (folder / name).unlink()
    return sum(os.times()[2:4]) - before


def shipped_turn(server: Server, seconds: float, script_pid: int, folder: Path) -> Run:
    cpu_before, began = cpu_seconds(script_pid), time.time()
    run = server.load(*SET, *shape(50, 16), seconds=seconds)
    delay = await_shipped(folder, began + run["end_s"])
    if "gap" in (log := (folder / "log").read_text()):
        raise Failed(f"shipping has not kept up: {log}")
    count, script_seconds = run["per_sec"] * run["end_s"], cpu_seconds(script_pid) - cpu_before
    sizes = {piece: piece.stat().st_size for piece in folder.glob("place/history/*/0*.log.age")}
    largest = max(sizes, key=sizes.__getitem__)
    bare_seconds = bare_loop(largest, folder) * sum(sizes.values()) / sizes[largest]
    # Nothing restores them, and all turns together would fill the disk.
    for piece in sizes:
        piece.unlink(missing_ok=True)
    return run | {"delay_s": delay, "script_us": script_seconds * 1e6 / count, "bare_us": bare_seconds * 1e6 / count}


def shipping(session: Session) -> None:
    """50 clients send pipelines of 16 SETs of 256 bytes to three nodes, which keep no history or have it
    shipped. `skein backup ship` runs on the same cores with its shortest interval. It encrypts with `age`,
    and `rclone` copies to the nodes' disk. CPU is for each SET, and the bare loop is those two programs
    alone, on as many bytes. The delay is the time from the last write until that is stored."""
    if not shutil.which("age") or not shutil.which("rclone"):
        raise Skipped("it needs age and rclone")
    with (tempfile.TemporaryDirectory(dir=session.folder) as name,
          servers.skein(session, 3, ("--shards", "1", "--history-ms", "0")) as plain,
          servers.skein(session, 3) as shipped, shipper(shipped.warm(), folder := Path(name).resolve()) as script):
        plain.warm()
        await_shipped(folder, time.time())
        for piece in folder.glob("place/history/*/0*.log.age"):
            piece.unlink(missing_ok=True)
        seconds = TURN_LENGTH * session.form.seconds

        def measure(setup: str) -> Run:
            if setup == "plain":
                return plain.load(*SET, *shape(50, 16), seconds=seconds)
            return shipped_turn(shipped, seconds, script.pid, folder)

        runs = session.turns(["shipped", "plain"], measure, lambda runs: False)
    shares = ratios(runs["shipped"], runs["plain"])
    rows = session.table("history", "SETs per second", "ratio", "nodes' CPU, µs", "shipper's CPU, µs",
                         "bare loop, µs", "delay, s")
    rows.append(["none", median(runs["plain"]), "", median(runs["plain"], "cpu_us"), "", "", ""])
    rows.append(["shipped", median(runs["shipped"]), spread(shares),
                 *(median(runs["shipped"], figure) for figure in ("cpu_us", "script_us", "bare_us", "delay_s"))])
    session.target("SET 50x16 while the history is shipped, to no history", shares, None, 0.8)
