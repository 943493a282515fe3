# SPDX-License-Identifier: Apache-2.0
"""What the scripts of this folder share. They build on those of earlier releases, with this folder's data."""
import glob
import os
import runpy
import subprocess
import sys
import time

HERE = os.path.dirname(os.path.abspath(__file__))
DATA = os.path.join(HERE, "data")
sys.path += [os.path.join(HERE, "..", release) for release in ("0.5.0", "0.4.0")]
import common
from common import NODES, WINDOW, moment, run
from nodes import PORT, SKEIN, Client, Cluster

common.DATA = DATA
types = runpy.run_path(os.path.join(HERE, "..", "0.2.0", "stored.py"))
EXPIRY = types["EXPIRY"]


def skein(*words):
    return run(SKEIN, *words, "--connect", NODES)


def pack(name, root, *paths):
    run("tar", "--sparse", "--sort=name", "--owner=0", "--group=0", "-I", "xz -8", "-cf", f"{DATA}/{name}.tar.xz", "-C", root, *paths)


def wait(is_done, what, seconds=90, pause=0.2):
    until = time.time() + seconds
    while not is_done():
        assert time.time() < until, f"waited in vain until {what}"
        time.sleep(pause)


def listing(c):
    """A function is called with keys of all partitions, because each has its own copy."""
    fields = [c("HPEXPIRETIME", key, "FIELDS", 2, "n", "absent") for key in ("old:3:hash", "old:700:hash")]
    return types["listing"](c) | {f"fields {fields}", f"functions {[c('FCALL', 'twice', 1, f'key{i}', i) for i in range(24)]}"}


def compare(what, found, expected):
    assert found == expected, f"{what}: {len(found ^ expected)} lines differ: {min(found ^ expected)}"


def nothing_is_damaged(root):
    assert not glob.glob(f"{root}/node-*/**/*.damaged", recursive=True), "something was quarantined"


class Moments:
    """data/NAME.txt has a line "at MOMENT TIME" for each moment. Each other line begins with the moments at which it holds."""

    def __init__(self, name):
        self.path, self.times, self.lines = f"{DATA}/{name}.txt", {}, {}

    def load(self):
        for line in open(self.path).read().splitlines():
            names, rest = line.split(" ", 1)
            if names == "at":
                self.times.update([rest.split(" ", 1)])
            else:
                for name in names.split(","):
                    self.lines.setdefault(name, set()).add(rest)
        return self

    def save(self):
        with open(self.path, "w") as f:
            f.writelines(f"at {name} {at}\n" for name, at in self.times.items())
            for line in sorted(set().union(*self.lines.values())):
                f.write(f"{','.join(name for name in self.lines if line in self.lines[name])} {line}\n")


class Twin(Moments):
    """Gives each command to Skein and to the real server. Only the real server's state is listed."""

    def __enter__(self):
        self.proc = subprocess.Popen([os.environ.get("REAL", "valkey-server"), "--bind", "127.0.0.1", "--port", str(PORT + 4), "--save", ""],
                                     stdout=subprocess.DEVNULL)
        time.sleep(3)
        self.real, self.ours = Client(4), None
        return self

    def __exit__(self, *_):
        self.proc.kill(), self.proc.wait()

    def __call__(self, *words):
        self.real(*words), self.ours(*words)

    def pipeline(self, lines):
        for c in (self.real, self.ours):
            c.file.write("".join(line + "\r\n" for line in lines).encode())
            c.file.flush()
            for _ in lines:
                c.reply()

    def note(self, name):
        self.times[name], self.lines[name] = moment(), listing(self.real)


def write_types(c):
    types["write"](c, "old")
    for size in (3, 700):
        c("HPEXPIREAT", f"old:{size}:hash", EXPIRY - size, "FIELDS", 2, "n", b"\0item 1")


def restore(backup, root, flags=()):
    """A cluster of one node from the file."""
    run(SKEIN, "snapshot", "verify", backup)
    run(SKEIN, "snapshot", "restore", backup, "--data", f"{root}/node-1", *flags)
    return Cluster(root, ["--shards", "1", *flags, *WINDOW], 1)
