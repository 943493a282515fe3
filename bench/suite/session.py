# SPDX-License-Identifier: Apache-2.0
"""What the sections share: the programs, taking turns, and the results."""

import functools
import math
import os
import socket
import statistics
import subprocess
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, TypeVar

ROOT = Path(__file__).resolve().parents[2]
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / "skein"
CPUS = sorted(os.sched_getaffinity(0))
COMMAND_SECONDS_MAX = 1800
# The README's ratios: the margin of error that they need, and what may be spent on it.
MARGIN_MAX, PRECISE_TURNS_MAX, PRECISE_STRETCH = 0.15, 30, 2

Run = dict[str, float]
Runs = list[Run]
Name = TypeVar("Name")


class Failed(Exception):
    """A section could not measure, or what it measured was wrong."""


class Skipped(Exception):
    """A section's peer is not available on this machine."""


@dataclass(frozen=True)
class Form:
    seconds: float  # of one turn
    repeats: int
    long_repeats: int  # of turns that cannot be made short
    scale: float  # of the counts of messages and keys
    is_real: bool = True
    is_precise: bool = True  # whether the README's ratios get more and longer turns


# A shared machine's speed changes within a second, so many short turns agree better than a few long ones.
FORMS = {"full": Form(5, 7, 7, 2), "short": Form(1, 5, 3, 0.3), "quick": Form(0.8, 5, 3, 0.3, is_precise=False),
         "smoke": Form(0.2, 1, 1, 0.02, is_real=False, is_precise=False)}


@dataclass
class Result:
    """One section's part of the report. It is saved as JSON."""

    method: str = ""
    machine: str = ""
    values: dict[str, Any] = field(default_factory=dict)  # for the {names} in the method
    tables: list[list[list[str]]] = field(default_factory=list)  # each begins with its header
    headlines: list[dict[str, Any]] = field(default_factory=list)
    summary: list[list[str]] = field(default_factory=list)  # a table for the README
    targets: list[dict[str, Any]] = field(default_factory=list)
    runs: list[dict[str, Runs]] = field(default_factory=list)


@dataclass
class Session:
    build: Path
    form: Form
    folder: Path  # for data; on the disk that is measured
    valkey: str | None
    result: Result = field(default_factory=Result)
    data_mb: int = 0  # 0: the form decides
    rows: str = ""  # a pattern for the rows of the section `wide`
    finished: dict[str, str] = field(default_factory=dict)  # the paths of targets that need no building

    def program(self, target: str) -> str:
        """Builds it, and returns its path."""
        return self.finished.get(target) or built(self.build, target)

    def release(self, version: str) -> str:
        """Builds that release's `skein` unless it is cached, and returns its path."""
        kind = ["optimized"] if self.form.is_real else []
        return output(ROOT / "tools/build-release", version, *kind).strip() + "/bin/skein"

    def turns(self, names: Sequence[Name], measure: Callable[[Name], Run],
              is_decided: Callable[[dict[Name, Runs]], bool] | None = None) -> dict[Name, Runs]:
        """The order rotates, so that a change in the machine's speed meets all alike. Turns
        with `is_decided` are long ones, and end as soon as it says so."""
        runs: dict[Name, Runs] = {name: [] for name in names}
        for turn in range(self.form.long_repeats if is_decided else self.form.repeats):
            for i in range(len(names)):
                name = names[(i + turn) % len(names)]
                runs[name].append(measure(name))
            if is_decided and is_decided(runs):
                break
        self.result.runs.append({str(name): own for name, own in runs.items()})
        return runs

    def precise_turns(self, names: Sequence[Name], measure: Callable[[Name], Run],
                      also: Name | None = None, figure: str = "per_sec") -> dict[Name, Runs]:
        """Longer turns, until the ratio of the first name's `figure` to the second's is known to within
        MARGIN_MAX, and likewise its ratio to `also` if that is among the names. Only the scatter ends the
        turns, never a ratio's value. Print them with `mean` and `estimate`."""
        usual = self.form
        if not usual.is_precise:
            return self.turns(names, measure)

        def is_precise(runs: dict[Name, Runs]) -> bool:
            ours, peers = runs[names[0]], [runs[name] for name in names if name in (names[1], also)]
            return len(ours) >= usual.repeats and all(margin(ratios(ours, peer, figure)) <= MARGIN_MAX for peer in peers)

        self.form = replace(usual, seconds=usual.seconds * PRECISE_STRETCH,
                            scale=usual.scale * PRECISE_STRETCH, long_repeats=PRECISE_TURNS_MAX)
        try:
            return self.turns(names, measure, is_precise)
        finally:
            self.form = usual

    def table(self, *header: str) -> list[list[str]]:
        self.result.tables.append([list(header)])
        return self.result.tables[-1]

    def headline(self, what: str, peer: str, ratios: list[float]) -> None:
        """A bar of the plot: Skein's rate divided by the peer's."""
        self.result.headlines.append({"what": what, "peer": peer, "ratios": ratios})

    def target(self, what: str, ratios: list[float], floor: float | None, goal: float,
               at_most: bool = False) -> None:
        """Printed by the command, and not part of the page. A line needs `at_most` if less is
        better and its floor does not show that."""
        self.result.targets.append({"what": what, "ratios": ratios, "floor": floor, "goal": goal,
                                    "at_most": at_most or (floor is not None and goal < floor)})


def output(*words: object, statuses: Sequence[int] = (0,), env: dict[str, str] | None = None,
           with_errors: bool = False) -> str:
    command = [str(word) for word in words]
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True,
                          check=False, timeout=COMMAND_SECONDS_MAX, env=os.environ | (env or {}))
    if done.returncode not in statuses:
        raise Failed(f"{' '.join(command)}:\n{(done.stdout + done.stderr)[-2000:]}")
    return done.stdout + done.stderr * with_errors


@functools.cache
def built(build: Path, target: str) -> str:
    command = ["ninja", "-C", str(build), target]
    if subprocess.run(command, capture_output=True, check=False).returncode:
        # The library of a peer may have been installed after the build was configured.
        output("meson", "setup", "--reconfigure", build, ROOT)
        output(*command)
    return str(build / target)


def pinned(index: int, *words: object) -> list[str]:
    return ["taskset", "-c", str(CPUS[index]), *map(str, words)]


def free_port(kind: int = socket.SOCK_STREAM) -> int:
    with socket.socket(type=kind) as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def cpu_seconds(pid: int) -> float:
    """With the children that have ended, because Valkey forks to rewrite its log."""
    fields = Path(f"/proc/{pid}/stat").read_text().rsplit(") ", 1)[1].split()
    clock = ~pid << 3 | 2  # as clock_getcpuclockid makes it; the file counts only ticks of 10 ms
    return time.clock_gettime(clock) + sum(map(int, fields[13:15])) / os.sysconf("SC_CLK_TCK")


def status_bytes(pid: int, name: str) -> int:
    lines = Path(f"/proc/{pid}/status").read_text().splitlines()
    return next(int(line.split()[1]) * 1024 for line in lines if line.startswith(name + ":"))


def number(value: float) -> str:
    """Three significant digits, which is more than the runs agree on."""
    value = float(f"{value:.3g}")
    return f"{value:,.{0 if value >= 100 else 1 if value >= 10 else 2}f}"


def median(runs: Runs | None, figure: str = "per_sec") -> str:
    return number(statistics.median(run[figure] for run in runs)) if runs else ""


def ratios(runs: Runs, others: Runs, figure: str = "per_sec") -> list[float]:
    return [run[figure] / other[figure] for run, other in zip(runs, others, strict=True)]


def spread(values: list[float]) -> str:
    text = number(statistics.median(values))
    return f"{text} ({number(min(values))}-{number(max(values))})" if len(values) > 1 else text


def mean(runs: Runs | None, figure: str = "per_sec") -> str:
    """The geometric mean. Unlike two medians, two of these divide to the mean of their ratios."""
    return number(statistics.geometric_mean(run[figure] for run in runs)) if runs else ""


def margin(values: list[float]) -> float:
    """The share by which the geometric mean may be off, with 95 % confidence."""
    freedom = len(values) - 1
    if freedom < 1:
        return 0
    student = 1.96 + 2.37 / freedom + 2.82 / freedom**2 + 2.56 / freedom**3  # Cornish-Fisher expansion of t
    return math.expm1(student * statistics.stdev(map(math.log, values)) / math.sqrt(len(values)))


def is_tie(ratios: list[float]) -> bool:
    """Whether the margin includes 1, so that the turns do not show which side is ahead."""
    return len(ratios) > 1 and abs(math.log(statistics.geometric_mean(ratios))) <= math.log1p(margin(ratios))


def estimate(ratios: list[float]) -> str:
    text = number(statistics.geometric_mean(ratios))
    if len(ratios) > 1:
        text += f" ±{100 * margin(ratios):.0f} %"
    return text + " (tie)" * is_tie(ratios)
