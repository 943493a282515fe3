#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: no lost disk, restore or scale-up leaves two clusters of one name serving.

    one_cluster_test.py SKEIN CASE...
"""
import contextlib
import os
import pathlib
import shutil
import signal
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[3] / "tests"))
from harness import until
from sites import Discovery, FixedPeers, Tickets

MET = "met another cluster of the same name"
YIELDED = "has given way to another cluster"
EMPTIED = "so no second cluster is founded"


@contextlib.contextmanager
def opened(kind):
    with kind(skein) as site:
        yield site
        site.kill_all()


def await_report(site, nodes):
    """The cluster that stays logs the meeting, and its verdict shows it."""
    until(lambda: any("another cluster" in problem["message"] for node in nodes
                      for problem in site.api(node, "GET", "cluster")["problems"]), "the verdict")
    assert any(MET in site.log(node) for node in nodes)


def start_alone(site, *flags):
    site.serve(1, "--node", 1, "--peers", f"1={site.place(1)}", *flags)


def meet_the_founder(site, start, start_others):
    """While the others are down it cannot know. Once they are back it stops, permanently."""
    site.kill_all()
    site.empty(1)
    start()
    site.write(1, "lock", "second")
    start_others()
    site.await_failure(1, YIELDED)
    await_report(site, [2, 3])
    site.expect(2, "lock", "first")
    os.remove(site.dir / "1.log")
    start()
    site.await_failure(1, "delete the file yielded")
    assert "listening" not in site.log(1)


def emptied_founder():
    """Node 1 has founded the cluster by its first start, and gets the same flags again."""
    with opened(Tickets) as site:
        site.found(join=False)
        site.write(1, "lock", "first")
        site.empty(1)
        site.expect(2, "lock", "first")
        site.start(1)
        site.await_failure(1, EMPTIED)
        meet_the_founder(site, lambda: site.start(1), lambda: [
            site.serve(node, "--ticket-file", site.dir / f"{node}.ticket") for node in (2, 3)])
        site.replace(1)
        site.expect(1, "lock", "first")


def emptied_plaintext_founder():
    with opened(FixedPeers) as site:
        site.members = [1]
        site.start(1)
        site.grow(2)
        site.grow(3)
        site.write(1, "lock", "first")
        meet_the_founder(site, lambda: start_alone(site), lambda: [site.start(node) for node in (2, 3)])
        # The message's advice: without the file, and alone, the second cluster has its data.
        site.kill_all()
        os.remove(site.data(1) / "yielded")
        start_alone(site)
        site.expect(1, "lock", "second")


def unproven_claim():
    """With keys, a node that has no ticket of this node's key is reported and stops nothing."""
    with opened(Tickets) as site:
        peers = f"1={site.key(1)}@{site.place(1)},2={site.key(2)}@{site.place(2)}"
        site.run("cluster", "init", "--data", site.data(2), "--node", 2)
        site.run("cluster", "init", "--data", site.data(1))
        site.start(1, "--join")
        site.write(1, "key", "value")
        site.serve(2, "--node", 2, "--peers", peers, "--key", site.key_file(2))
        site.write(2, "key", "other")
        until(lambda: site.log(1).count(MET) >= 2, "the claim is repeated")
        await_report(site, [1])
        site.expect(1, "key", "value")
        assert "stops serving" not in site.log(1)


def restored_beside():
    """Nodes 1 and 2 get a restored cluster while 3 to 5 are down. Those come back as a majority."""
    with opened(FixedPeers) as site:
        site.members = [1, 2, 3, 4, 5]
        for node in site.members:
            site.start(node)
        site.write(1, "key", "old")
        site.run("snapshot", "save", site.dir / "backup", "--connect", site.address())
        site.kill_all()
        for node in (1, 2):
            site.empty(node)
        site.run("snapshot", "restore", site.dir / "backup", "--data", site.data(1))
        for node in (1, 2):
            site.start(node)
        # Two nodes are no majority of the five peers, so the restored cluster gives the others up.
        until(lambda: site.run("cluster", "remove", 3, 4, 5, "--connect", site.address(1), "--wait",
                               check=False).returncode == 0, "the lost nodes are removed")
        site.write(2, "key", "new")
        # One node of the old cluster has no leader, and stops nothing.
        site.start(3)
        until(lambda: MET in site.log(1) and MET in site.log(3), "both report")
        site.write(2, "key", "newer")
        assert "stops serving" not in site.log(1) + site.log(2)
        for node in (4, 5):
            site.start(node)
        for node in (1, 2):
            site.await_failure(node, YIELDED)
        site.expect(4, "key", "old")


def scale_up():
    with opened(Discovery) as site:
        site.found()
        site.write(1, "lock", "old")
        site.signal([1, 2, 3], signal.SIGSTOP)
        for node in (4, 5, 6, 7):
            site.start(node, "--spare-learner", seeds=range(1, 8))
        until(lambda: all("found=4 expected=3 listed=7 why=\"too many of the listed" in site.log(node)
                          for node in (4, 5, 6, 7)), "the new nodes wait")
        site.signal([1, 2, 3], signal.SIGCONT)
        for node in (4, 5, 6, 7):
            site.expect(node, "lock", "old")


def gossip_meeting():
    """Two clusters have formed apart, and a node of one gets the other as seeds. Neither stops."""
    with opened(Discovery) as site:
        site.found()
        site.write(1, "lock", "old")
        for node in (4, 5, 6):
            site.start(node, seeds=(4, 5, 6))
        site.write(4, "lock", "new")
        site.kill(6)
        site.start(6, seeds=range(1, 7))
        await_report(site, [1, 2, 3])
        until(lambda: "nothing shows which one is right" in site.log(4), "the advice")
        site.expect(4, "lock", "new")
        site.expect(1, "lock", "old")
        site.kill(5)
        site.kill(6)
        site.empty(4)
        site.start(4, "--spare-learner")
        site.expect(4, "lock", "old")


def discovery_restored_twice():
    """One of two restored nodes waits, and joins once its directory is emptied."""
    with opened(Discovery) as site:
        for node in (1, 2):
            site.run("cluster", "init", "--data", site.data(node))
        site.found()
        waiting = until(lambda: next((node for node in (1, 2)
                                      if "but another cluster is already running" in site.log(node)), None),
                        "one of them says why it waits")
        site.write(3 - waiting, "key", "value")
        assert "listening" not in site.log(waiting)
        site.replace(waiting)
        site.await_voters()
        site.expect(waiting, "key", "value")


def discovery_recovered():
    """After the loss of a majority, the emptied nodes join the recovered one."""
    with opened(Discovery) as site:
        site.found()
        site.write(1, "key", "value")
        until(lambda: site.info(3)["keys"] == "1", "node 3 has the key")
        site.kill_all()
        site.empty(1)
        site.empty(2)
        site.run("cluster", "recover", "--data", site.data(3), "--accept-loss")
        site.found()
        site.await_voters()
        site.expect(1, "key", "value")


def discovery_partitions_recovered():
    """A node that has kept only its partitions gets its number back, although that is not the next."""
    with opened(lambda program: Discovery(program, partitioned=True)) as site:
        site.found()
        site.await_voters()
        site.settled("there are three replicas", lambda now: len(now["partitions"]) > 1 and all(
            len(one["voters"]) == 3 for one in now["partitions"]))
        site.fill(50)
        kept, lost, recovered = sorted((1, 2, 3), key=site.number)
        site.kill_all()
        site.empty(lost)
        os.rename(site.data(kept) / "partitions", site.dir / "partitions")
        shutil.rmtree(site.data(kept))
        site.data(kept).mkdir()
        os.rename(site.dir / "partitions", site.data(kept) / "partitions")
        site.run("cluster", "recover", "--data", site.data(recovered), "--accept-loss")
        site.start(recovered)
        site.start(kept)
        assert site.number(kept) == 1
        site.check_filler(kept, 50)
        site.start(lost)
        site.await_voters()
        site.check_filler(lost, 50)


def backup_through_witness():
    with opened(FixedPeers) as site:
        site.members = [1, 2, 3]
        for node in site.members:
            site.start(node, "--groups", 3, *["--witness"] * (node == 3))
        site.fill(50)
        site.pipeline(1, ["SELECT 5", "SET other database", "SELECT 0"])
        site.run("snapshot", "save", site.dir / "backup", "--connect", site.address(3))
        load = ["snapshot", "load", site.dir / "backup", "--connect", site.address(2)]
        assert "--replace" in site.run(*load, check=False).stderr
        site.pipeline(1, ["FLUSHALL"])
        assert "keys 51," in site.run(*load).stdout
        site.check_filler(1, 50)
        assert site.pipeline(1, ["SELECT 5", "GET other"])[1] == "database"


skein = os.path.abspath(sys.argv[1])
for name in sys.argv[2:]:
    globals()[name]()
    print(name, "passed", flush=True)
