#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: `skein dev` brings up a cluster, and starts a killed node again. Ctrl-C ends all of it with
status 0, and no node survives a `kill -9` of the command itself.

    dev_test.py SKEIN
"""
import os
import pathlib
import re
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import PATIENCE, Cluster, until


def start(cluster, name, **variables):
    """Its nodes get the ports that the harness gives nodes 1 to 3."""
    cluster.spawn(name, [cluster.skein, "dev", "--data", cluster.dir / "data", "--base-port", cluster.base + 1], variables)
    cluster.logged(name, "(?m)^Ready")


def pids(cluster, name):
    return {int(node): int(pid) for node, pid in re.findall(r"^node (\d): started, pid (\d+),", cluster.log(name), re.M)}


def is_alive(pid):
    try:
        return "State:\tZ" not in pathlib.Path(f"/proc/{pid}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return False


with Cluster(sys.argv[1], 3, started=False) as dev:
    patient = "--timeout-ms", PATIENCE * 1000
    start(dev, "first")
    dev.run("set", "--connect", dev.address(1), *patient, "k", "v")
    dev.check_keys(2, {"k": "v"})
    assert "\nskein_replica_applied_index " in dev.run("metrics", "--connect", f"127.0.0.1:{dev.base + 201}").stdout

    leader = int(re.findall(r"^node (\d): leads", dev.log("first"), re.M)[-1])
    os.kill(pids(dev, "first")[leader], signal.SIGKILL)
    assert dev.run("get", "--connect", dev.address(*{1, 2, 3} - {leader}), *patient, "k").stdout == "v\n"
    dev.set_keys(leader % 3 + 1, {"k2": "v2"})
    dev.logged("first", f"node {leader}: killed by signal 9")
    dev.check_keys(leader, {"k2": "v2"})
    assert dev.kill("first", signal.SIGINT) == 0 and not any(map(is_alive, pids(dev, "first").values()))

    # The nodes find their data again, and inherit the password.
    start(dev, "second", SKEIN_REQUIREPASS="sesame")
    assert dev.run("get", "--connect", dev.address(), *patient, "--password", "sesame", "k").stdout == "v\n"
    assert len(nodes := pids(dev, "second")) == 3
    dev.kill("second")
    until(lambda: not any(map(is_alive, nodes.values())), "the nodes have ended with it")
