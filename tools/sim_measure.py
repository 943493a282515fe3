# SPDX-License-Identifier: Apache-2.0
"""What tools/coverage and tools/mutants share: the measured sources, and the simulator's runs."""
import pathlib
import shlex

ROOT = pathlib.Path(__file__).resolve().parent.parent
FOLDERS = ("src/raft", "src/disk", "src/replica", "src/cluster", "src/kv")


def lines_of(name: str) -> list[str]:
    """The lines of a list in tools/, without its comments."""
    lines = (ROOT / "tools" / name).read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def sources(folder: str) -> list[str]:
    paths = (ROOT / folder).rglob("*.c")
    return sorted(str(p.relative_to(ROOT)) for p in paths if not p.name.endswith("_test.c"))


def runs(count: int, only: str = "") -> list[list[str]]:
    """The arguments of `count` runs, of the kinds whose flags contain `only`."""
    kinds = [shlex.split(line) for line in lines_of("sim-runs") if only in line]
    return [["sim", *kinds[i % len(kinds)], "--seed", str(i + 1)] for i in range(count)]
