# SPDX-License-Identifier: Apache-2.0
"""What tools/coverage and tools/mutants share: the measured sources, and the simulator's runs."""
import math
import pathlib
import shlex
import subprocess
import sys

ROOT = pathlib.Path(__file__).resolve().parent.parent
FOLDERS = ("src/raft", "src/disk", "src/peer", "src/replica", "src/cluster", "kv")


def lines_of(name: str) -> list[str]:
    """The lines of a list in tools/, without its comments."""
    lines = (ROOT / "tools" / name).read_text().splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def sources(folder: str) -> list[str]:
    paths = (ROOT / folder).rglob("*.c")
    return sorted(str(p.relative_to(ROOT)) for p in paths if not p.name.endswith("_test.c")
                  and not p.is_relative_to(ROOT / "kv/sim") and not p.is_relative_to(ROOT / "kv/tests"))


def scenario_file(path: str) -> pathlib.Path:
    if path.startswith("kv/"):
        return ROOT / "kv/tests/scenario" / path.removeprefix("kv/")
    if path.startswith("src/"):
        return ROOT / path
    return ROOT / "tests/scenario" / path


def scenarios() -> list[str]:
    """The command of each scenario test, with the names that tests/scenario/meson.build gives."""
    paths = [line.split()[0] for line in lines_of("../tests/scenario/TESTS")]
    return [f"tests/scenario/transcript_test {shlex.quote(str(scenario_file(path)))} SEED"
            if path.endswith(".txt")
            else f"tests/scenario/{path.removeprefix('src/').split('/')[0]}_test "
                 f"{scenario_file(path).relative_to(ROOT)} SEED"
            for path in paths]


def kinds(scripted: bool) -> list[tuple[float, str]]:
    """Each kind of run, after the number of its turns. Only random simulation has any number."""
    rows = [line.split(maxsplit=1) for line in lines_of("sim-runs")]
    return [(math.inf if turns == "*" else int(turns), kind) for turns, row in rows if scripted or turns == "*"
            for kind in (scenarios() if row == "SCENARIOS" else [row])]


def runs(count: int, only: str = "", scripted: bool = True) -> list[tuple[str, list[str]]]:
    """The kind and the command of `count` runs, of the kinds that contain `only`."""
    all_kinds = [kind for kind in kinds(scripted) if only in kind[1]]
    turns = [kind for turn in range(count) for turns_max, kind in all_kinds if turn < turns_max]
    return [(kind, shlex.split(kind.replace("SEED", str(seed)))) for seed, kind in enumerate(turns[:count], 1)]


def programs(scripted: bool = True) -> list[str]:
    return sorted({kind.split()[0] for _, kind in kinds(scripted)})


def build(tree: pathlib.Path, kind: str, folder: pathlib.Path, jobs: int, targets: list[str]) -> None:
    """Builds in a folder of tools/configure. It prints only what fails."""
    for command in ([str(tree / "tools/configure"), kind, str(folder)],
                    ["ninja", "--quiet", "-j", str(jobs), "-C", str(folder), *targets]):
        ended = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=False)
        if ended.returncode != 0:
            sys.exit(ended.stdout[-4000:])
