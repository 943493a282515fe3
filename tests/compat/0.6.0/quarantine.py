# SPDX-License-Identifier: Apache-2.0
"""Node 3, which release 0.6.0 has quarantined for a bad page of its LMDB file, and node 2. Node 3 was killed before its successor
asked to be admitted, and the page was then repaired. Node 1 is lost."""
import mmap
import os
import pathlib
import shutil
import subprocess
from samples import EXPIRY, Moments, Twin, compare, listing, nothing_is_damaged, pack, wait, write_types
from common import run, unpack
from nodes import ENV, PORT, SKEIN, Cluster

FLAGS = ["--shards", "1", "--store", "lmdb", "--history-ms", "0"]


def write_page(path, page):
    with open(path, "r+b") as f:
        f.seek(mmap.PAGESIZE), f.write(page)


def make(root):
    data = f"{root}/node-3"
    with Twin("quarantine") as c:
        with Cluster(root, FLAGS + ["--tick-ms", "200"]) as cluster:
            c.ours = cluster.client(1)
            write_types(c), cluster.client(3)
            cluster.procs[2].terminate(), cluster.procs[2].wait()  # this writes the table
            cluster.procs[2] = cluster.start(3, SKEIN)
            c.ours = cluster.client(3)
            c("SET", "tail", "in the log only", "PXAT", EXPIRY), c.note("last"), c.save()
            cluster.procs[2].kill(), cluster.procs[2].wait()
            page = pathlib.Path(f"{data}/table/data.mdb").read_bytes()[mmap.PAGESIZE:2 * mmap.PAGESIZE]
            write_page(f"{data}/table/data.mdb", bytes(mmap.PAGESIZE))
            identity = os.stat(f"{data}/identity").st_ino
            cluster.procs[2] = subprocess.Popen([word for word in cluster.procs[2].args if word != "--refuse-damaged"], env=ENV, stderr=subprocess.DEVNULL)
            wait(lambda: os.stat(f"{data}/identity").st_ino != identity, "node 3 has a successor", pause=0.0005)
            cluster.procs[2].kill()
    write_page(f"{data}/table.damaged/data.mdb", page)
    shutil.copytree(data, f"{root}/trial")
    run(SKEIN, "cluster", "put-back", "--data", f"{root}/trial")  # it refuses if the kill came too late; then try again
    pack("quarantine", root, "node-2", "node-3")


class Survivors(Cluster):
    def start(self, n, program):
        return subprocess.Popen(["sleep", "600"]) if n == 1 else super().start(n, program)


class Alone(Cluster):
    def __init__(self, root):
        self.root, self.flags, self.key, self.nodes, self.peers = root, FLAGS, None, [3], f"3=127.0.0.1:{PORT + 23}"
        self.procs = [self.start(3, SKEIN)]


def check(name, root):
    unpack(name, root)
    expected = Moments(name).load().lines["last"]
    run(SKEIN, "cluster", "put-back", "--data", f"{root}/node-3")
    nothing_is_damaged(root)
    shutil.copytree(f"{root}/node-3", f"{root}/alone/node-3")
    with Survivors(root, FLAGS) as cluster:
        c = cluster.client(3)
        compare("with node 2", listing(c), expected)
        assert c("INCR", "{old}a") == 6, "it takes no writes"
    run(SKEIN, "cluster", "recover", "--data", f"{root}/alone/node-3", "--accept-loss")  # so that no peer can repair it
    with Alone(f"{root}/alone") as cluster:
        compare("alone", listing(cluster.client(3)), expected)
    return f"after put-back the node has its vote, and {len(expected)} lines of its own"
