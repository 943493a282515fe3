#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a data directory refuses the flags of any other node before it changes, offline commands
cover its partitions, and its files are private."""
import hashlib
import json
import os
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from harness.store import Store

# The record of data node 2 of the cluster "skein", in format version 1.
OWNER_SAMPLE = "534b45494e4f574e01000000080000006759964c030200736b65696e"
DATA_NODE = ("--data-node",)


def contents(folder):
    return {str(path): path.is_file() and hashlib.sha256(path.read_bytes()).digest()
            for path in folder.rglob("*")}


def refused(store, folder, why, *words):
    before = contents(folder)
    done = store.run(*words, check=False)
    assert done.returncode != 0 and why in done.stderr, (words, done.returncode, done.stderr)
    assert contents(folder) == before, words


def serve_flags(store, folder, node, *flags):
    peers = ",".join(f"{n}={store.peer(n)}" for n in sorted({1, node}))
    return ("--node", node, "--peers", peers, "--data", folder, "--listen", "127.0.0.1:0",
            "--shards", 1, *([] if "--store" in flags else ["--store", KIND]), *flags)


def wrong_starts(store, knows_name):
    member, data = store.dir / "1", store.dir / "2"
    other = ("--store", "memory" if KIND == "lmdb" else "lmdb")
    rows = [(data, "belongs to node 2", 3, *DATA_NODE), (data, "of a data node", 2),
            (data, "of a data node", 2, "--join", "--witness"),
            (data, "was begun with --store", 2, *DATA_NODE, *other),
            (member, "of a member", 2, *DATA_NODE), (member, "belongs to node 1", 2)]
    rows += [(data, 'cluster "skein"', 2, *DATA_NODE, "--cluster", "other")] * knows_name
    (store.dir / "empty.toml").write_text("")
    for folder, why, *flags in rows:
        flags = serve_flags(store, folder, *flags)
        refused(store, folder, why, "serve", *flags)
        refused(store, folder, why, "config", "check", store.dir / "empty.toml", *flags)
    store.run("config", "check", store.dir / "empty.toml", *serve_flags(store, data, 2, *DATA_NODE))
    refused(store, data, "of a data node", "serve", "--data", data, "--discover", "seeds:127.0.0.1:1",
            "--gossip", f"127.0.0.1:{store.base + 150}", "--join", "--secret-file", store.secret_file())
    refused(store, data, "is not empty", "snapshot", "restore", store.dir / "backup", "--data", data)
    refused(store, data, "a data node", "cluster", "recover", "--data", data, "--accept-loss")
    refused(store, data, "replica of one partition", "cluster", "recover", "--accept-loss",
            "--data", replicas(data)[0])


def replicas(folder):
    return sorted(path for path in (folder / "partitions").glob("*-*") if not path.suffix)


def a_kept_folder_has_an_owner(store):
    """What a member has after a recovery of the root."""
    kept = store.dir / "kept"
    shutil.copytree(store.dir / "1" / "partitions", kept / "partitions")
    refused(store, kept, "belongs to node 1", "serve", *serve_flags(store, kept, 3, "--join"))
    shutil.copytree(replicas(store.dir / "2")[0], kept / "partitions" / "99-1")
    refused(store, kept, "99-1: belongs to node 2", "serve", *serve_flags(store, kept, 1))


def a_discovered_node_needs_its_flags(store):
    folder = store.dir / "discovered"
    gossip, client = (f"127.0.0.1:{store.base + offset}" for offset in (240, 9))
    flags = ["serve", "--data", folder, "--listen", client, "--shards", "1", "--segment-bytes", "1M",
             "--discover", f"seeds:{gossip}", "--gossip", gossip, "--expect", "1",
             "--secret-file", store.secret_file()]
    store.spawn(9, [store.skein, *flags])
    until(lambda: store.run("set", "k", "v", "--connect", client, check=False).returncode == 0, "it serves")
    store.stop(9)
    refused(store, folder, "started with --discover", "serve", *serve_flags(store, folder, 1))
    refused(store, folder, 'of cluster "skein"', *flags, "--cluster", "other")


def flip(path, marker):
    data = path.read_bytes()
    assert marker in data, path
    path.write_bytes(data.replace(marker, marker[::-1]))


def verify_covers_partitions(store):
    for node in (1, 2):
        folder = store.dir / str(node)
        before = contents(folder)
        report = json.loads(store.run("log", "inspect", folder, "--json").stdout)
        assert report["node"] == node and report["verdict"] in ("whole", "torn"), report
        assert {one["directory"] for one in report["partitions"]} == {
            f"partitions/{path.name}" for path in replicas(folder)}
        assert contents(folder) == before
    listed = json.loads(store.run("cluster", "recover", "--data", store.dir / "1", "--json").stdout)["replicas"]
    assert sorted((one["partition"], one["state"], one["last_index"] > 0) for one in listed) == sorted(
        (int(path.name.split("-")[0]), "intact", True) for path in replicas(store.dir / "1"))
    state = "table/data.mdb" if KIND == "lmdb" else "checkpoint-*.skc"
    damages = [(3, state, lambda path: flip(path, b"filler-")), (3, "**/*.[sm][kd][cb]", os.unlink),
               (3, "identity", os.unlink), (3, "wal", shutil.rmtree),
               (3, "wal", lambda path: shutil.rmtree(path.parent)),
               (2, "../map", lambda path: flip(path, b"127.0.0.1"))]
    for status, pattern, damage in damages:
        copy = store.dir / "copy"
        shutil.copytree(store.dir / "2", copy)
        replica = next(one for one in replicas(copy)
                       if any(b"filler-" in path.read_bytes() for path in one.glob(state)))
        for path in list(replica.glob(pattern)):
            damage(path)
        done = store.run("log", "verify", copy, check=False)
        assert done.returncode == status and str(copy / "partitions") in done.stdout, (pattern, done)
        shutil.rmtree(copy)


def main():
    os.umask(0o022)
    with Store(sys.argv[1], 1, "--shards", "1", "--store", KIND, "--replicas", "1", "--partitions", "4") as store:
        store.fill(200)
        store.ctl("rebalance")
        store.start(2, *DATA_NODE)
        store.ctl("attach", f"2={store.peer(2)}")
        store.settled("node 2 has replicas", lambda now: now["nodes"][-1]["replicas"] > 0)
        store.run("snapshot", "save", store.dir / "backup", "--connect", store.address())
        for node in (2, 1):
            store.stop(node)
            folder = store.dir / str(node)
            assert not [path for path in [folder, *folder.rglob("*")] if path.stat().st_mode & 0o077]
        owner = store.dir / "2" / "partitions" / "owner"
        assert owner.read_bytes().hex() == OWNER_SAMPLE, owner.read_bytes().hex()
        wrong_starts(store, knows_name=True)
        a_kept_folder_has_an_owner(store)
        verify_covers_partitions(store)
        if KIND == "memory":
            a_discovered_node_needs_its_flags(store)

        owner.unlink()  # as version 0.2.0 left it
        wrong_starts(store, knows_name=False)
        store.start(1)
        store.start(2, *DATA_NODE)
        store.check_filler(1, 200)
        until(owner.exists, "the directory has its record again")
        assert owner.read_bytes().hex() == OWNER_SAMPLE


KIND = sys.argv[2]
main()
print("ok")
