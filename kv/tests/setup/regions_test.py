#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the commands of docs/store/regions.md do what they say, across an emulated distance.

    regions_test.py SKEIN plain|partitions
"""
import os
import pathlib
import re
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
import guide_test
import serve_test
from serve_test import SKIP, TOP, skein

HOSTS = ["west.1", "west.2", "west.3", "east.4", "east.5", "east.6", "admin"]
CONTROL = ["--control", "/run/netem"]
KEYS = [f"key{i}" for i in range(40)]


def blocks(page):
    return re.findall(r"^```sh\n(.*?)^```", (TOP / "docs/store" / page).read_text(), re.M | re.S)


def shell(commands, check=True):
    """A new shell on the workstation."""
    enter = "cd skein-admin\n" * os.path.exists("skein-admin")
    done = subprocess.run(["nsenter", "--net=/run/netns/n7", "sh", "-ec", enter + commands],
                          input="yes\n", stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True, env={"PATH": os.environ["PATH"]}, timeout=300, check=False)
    assert done.returncode == 0 or not check, f"{commands}\n{done.stdout}"
    return done.stdout


def link(setting):
    subprocess.run([skein, "netem", "set", *CONTROL, "west:east", setting], check=True)


def start_hosts():
    def start(*words):
        process = serve_test.sandbox.spawn(words[1], [skein, "netem", *words], stdout=subprocess.PIPE, text=True)
        return process.stdout.readline().strip()

    if not start("run", "--hosts", ",".join(HOSTS), "--link", "west:east delay=40ms", *CONTROL):
        sys.exit(SKIP)  # without /dev/net/tun
    os.makedirs("/run/netns", exist_ok=True)
    for n, host in enumerate(HOSTS, 1):
        pid = start("exec", host, *CONTROL, "--", "sh", "-c", "echo $$; exec sleep 900")
        os.symlink(f"/proc/{pid}/ns/net", f"/run/netns/n{n}")
        os.mkdir(f"n{n}")
    guide_test.furnish()
    pathlib.Path("etc/hosts").unlink(missing_ok=True)
    pathlib.Path("etc/hosts").write_text("".join(f"10.77.0.{n} db{n}\n" for n in range(1, 7)))


def app(node, *words, password="app.password"):
    return shell(f"REDISCLI_AUTH=$(cat {password}) redis-cli -h db{node} -p 7001 --tls --cacert ca.pem "
                 f"--user app {' '.join(words)}", check=False).split()


def write(node, value):
    until(lambda: app(node, "MSET", *(f"{key} {value}" for key in KEYS)) == ["OK"], f"db{node} writes")


def expect(node, value, **login):
    until(lambda: app(node, "MGET", *KEYS, **login) == [value] * len(KEYS), f"db{node} has {value}")


def lag(node):
    time.sleep(0.3)  # it is polled, and each look costs a TLS handshake
    text = shell(f"curl -sf --cacert ca.pem -u default:$(cat admin.password) https://db{node}:7201/metrics")
    return int(re.search(r"^skein_copy_lag_seconds\S* (\S+)", text, re.M)[1])


def await_copies(*nodes):
    """Until the lag says that they have everything that was written before this call."""
    begun = time.monotonic()
    for node in nodes:
        until(lambda node=node: time.monotonic() - begun >= lag(node) > 0, f"db{node} is current")


def life(partitioned):
    add, status, move, save, take_over, take_back = blocks("regions.md")
    start_hosts()
    for block in blocks("secure-cluster.md")[:2]:
        shell(block)
    until(lambda: "tolerated: 1" in shell("skein status", check=False), "all have joined")
    if partitioned:
        shell("skein cluster rebalance --partitions 4 --replicas 3")
    write(1, "first")
    shell(add)
    await_copies(4, 5, 6)
    assert lag(1) == 0
    until(lambda: re.search(r"copy on node 5 is at most \d+ s", shell(status, False)), "status has the lag")

    # After the move, the second region needs nothing from the first.
    shell(move)
    link("partition=on")
    expect(5, "first")
    write(5, "moved")
    link("partition=off")
    await_copies(1, 2, 3)
    shell(move.translate(str.maketrans("123456", "456123")))
    expect(2, "moved")

    # The lag is a promise: a take-over has whatever is older.
    write(1, "kept")
    await_copies(4)
    link("partition=on")
    write(1, "lost")
    lost = time.monotonic()
    until(lambda: lag(4) > 4, "the lag grows")
    assert time.monotonic() - lost <= lag(4)
    assert "copy on node 4 is at most" in shell("skein status --connect db4:7001", check=False)
    shell(save)
    shell(take_over)
    expect(6, "kept")

    # The first region returns. It neither stops the new cluster nor takes its applications.
    link("partition=off")
    until(lambda: "does not have the listed key" in pathlib.Path("n1/log").read_text(), "the two have met")
    assert "NOAUTH" in app(1, "SET", "astray", "1")
    expect(1, "lost", password="../before-*/app.password")
    write(4, "new")
    expect(5, "new")

    # It becomes the copy, under its former numbers.
    shell(take_back)
    await_copies(1, 2, 3)
    expect(1, "new")


sys.exit(serve_test.main({"test_plain": lambda: life(False), "test_partitions": lambda: life(True)}))
