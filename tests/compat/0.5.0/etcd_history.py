# SPDX-License-Identifier: Apache-2.0
"""What skein-etcd stored in release 0.5.0: as in 0.4.0/etcd.py, with edition 2 and the history of writes.
data/etcd-old.txt has the keys of the real etcd after the first half of the calls."""
import hashlib
import os
import etcd
from common import DATA, WINDOW, moment, run, unpack
from nodes import PORT, SKEIN

etcd.DATA = DATA
etcd.SETS = {name: flags + WINDOW for name, flags in etcd.SETS.items()}
earlier_write = etcd.write


def keys(address):
    rows = etcd.call(address, "kv/range", key=etcd.b64("/"), range_end=etcd.b64("0"))["kvs"]
    return "".join(f"{r['key']} {hashlib.sha256(r['value'].encode()).hexdigest()[:16]} {r['mod_revision']} {r.get('lease')}\n" for r in rows)


def make(_):
    moments = []

    def write(address, tag):
        earlier_write(address, tag)
        if tag == "old" and address == os.environ["ETCD_ENDPOINT"]:
            with open(f"{DATA}/etcd-old.txt", "w") as f:
                f.write(keys(address))
        elif tag == "old":
            moments.append(moment())

    etcd.write = write
    assert etcd.main("make")
    with open(f"{DATA}/etcd-moments.txt", "w") as f:
        f.writelines(f"{name} {at}\n" for name, at in zip(etcd.SETS, moments) if name != "etcd-backup")


class WithHttp(etcd.Nodes):
    def start(self, n, program):
        shared = self.flags
        self.flags = [*shared, "--http", f"127.0.0.1:{PORT + 5 + n}"]
        process = super().start(n, program)
        self.flags = shared
        return process


def check_keys(name, root):
    return f"{etcd.check(name, root)} lines on each of 3 nodes"


def check_history(name, root):
    at = dict(line.split(" ", 1) for line in open(f"{DATA}/etcd-moments.txt").read().splitlines())[name]
    unpack(name, root)
    with WithHttp(root, etcd.SETS[name]):
        run(SKEIN, "snapshot", "save", f"{root}/old.snap", "--at", at, "--program", etcd.PROGRAM, "--connect", f"http://127.0.0.1:{PORT + 6}")
    os.mkdir(f"{root}/old")
    run(SKEIN, "snapshot", "restore", f"{root}/old.snap", "--data", f"{root}/old/node-1")
    with etcd.Nodes(f"{root}/old", []) as nodes:
        assert keys(nodes.addresses[0]) == open(f"{DATA}/etcd-old.txt").read(), f"other keys at {at}"
    return "an old moment from the nodes"


CHECKS = [*((name, check_keys) for name in etcd.SETS), ("etcd", check_history), ("etcd-lmdb", check_history)]
