#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: on a starved machine, failure detection causes no more elections than in the last release.

A cluster of each program runs under full load.
  busy    Two busy loops run beside them. The clusters run together, so both meet the same disturbances.
  quota   Each node has a CPU quota of half a core, in a cgroup below this process's own. The clusters
          take turns, because on two cores none of six nodes would reach its quota.
"""
import argparse
import contextlib
import os
import pathlib
import shutil
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(ROOT / "tests"))
from harness import Cluster, run, until  # noqa: E402

SKIP = 77


def own_cgroup():
    paths = dict(line.split(":", 2)[1:] for line in pathlib.Path("/proc/self/cgroup").read_text().splitlines())
    name = next((name for name in paths if "cpu" in name.split(",")), "")
    return pathlib.Path(f"/sys/fs/cgroup/{name}{paths[name]}")


def make_quota(stack, name):
    group = own_cgroup() / f"skein-test-{os.getpid()}-{name}"
    try:
        group.mkdir()
        stack.callback(group.rmdir)
        if (group / "cpu.max").exists():
            (group / "cpu.max").write_text("50000 100000")
        else:
            (group / "cpu.cfs_quota_us").write_text("50000")
    except OSError as problem:
        print(f"SKIP: cannot set a CPU quota: {problem}")
        sys.exit(SKIP)
    return group


def throttled_periods(group):
    return int(dict(line.split() for line in (group / "cpu.stat").read_text().splitlines())["nr_throttled"])


class Contender:
    def __init__(self, stack, name, program, mode):
        self.name = name
        self.groups = [make_quota(stack, f"{name}-{node}") for node in (1, 2, 3) if mode == "quota"]
        self.cluster = stack.enter_context(Cluster(program, 3, "--segment-bytes", "16M", graceful=False))
        for node, group in enumerate(self.groups, 1):
            (group / "cgroup.procs").write_text(str(self.cluster.processes[node].pid))
        self.first_term = self.highest("term")

    def highest(self, field):
        return until(lambda: max(int(self.cluster.info(node)[field]) for node in (1, 2, 3)), "the nodes answer")

    def keep_loaded(self):
        """redis-benchmark ends at the first error, which an election can cause."""
        load = self.cluster.processes.get("load")
        if load is None or load.poll() is not None:
            self.cluster.spawn("load", ["redis-benchmark", "-p", self.cluster.base + self.cluster.leading(), "-t", "set",
                                        "-c", 50, "-P", 16, "-r", 100000, "-n", 2000000000, "--csv"])

    def finish(self):
        self.cluster.kill("load")
        elections = self.highest("term") - self.first_term
        logs = "".join((self.cluster.dir / f"{node}.log").read_text() for node in (1, 2, 3))
        print(f"{self.name}: {elections} elections, {logs.count('peer is silent')} suspicions, "
              f"{self.highest('applied')} entries, {sum(map(throttled_periods, self.groups))} throttled periods")
        assert self.cluster.ask(1, "DBSIZE") > 1000, "the load did not run"
        assert "declines to lead" not in logs, "a node was found unreliable, although all are equally starved"
        return elections


def count_elections(programs, options):
    with contextlib.ExitStack() as stack:
        contenders = [Contender(stack, name, program, options.mode) for name, program in programs.items()]
        first, end = contenders[0], time.monotonic() + options.seconds
        for loop in range(2 if options.mode == "busy" else 0):
            first.cluster.spawn(f"loop{loop}", [sys.executable, "-c", f"import time\nwhile time.monotonic() < {end}: pass"])
        while time.monotonic() < end:
            for contender in contenders:
                contender.keep_loaded()
            time.sleep(0.5)
        counts = [contender.finish() for contender in contenders]
        if first.groups and not any(map(throttled_periods, first.groups)):
            print("SKIP: the machine is so busy that no node has reached its quota")
            sys.exit(SKIP)
        return counts


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("skein")
    parser.add_argument("mode", choices=["busy", "quota"])
    parser.add_argument("--release", help="the program of release 0.10.0; by default it is built")
    parser.add_argument("--seconds", type=int, default=600)
    options = parser.parse_args()
    if not shutil.which("redis-benchmark"):
        sys.exit(SKIP)
    if not options.release:
        built = run(ROOT / "tools/build-release", "0.10.0", "optimized", status=None, seconds=3600)
        if built.returncode != 0:
            print(built.output)
            sys.exit(built.returncode)
        options.release = built.stdout.strip() + "/bin/skein"
    current, release = {"current": options.skein}, {"release": options.release}
    if options.mode == "busy":
        ours, theirs = count_elections(current | release, options)
    else:
        [ours] = count_elections(current, options)
        [theirs] = count_elections(release, options) if ours else [0]  # it cannot have fewer than none
    assert ours <= theirs, "failure detection has deposed a live leader"


main()
