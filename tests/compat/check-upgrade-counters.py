#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the untyped examples/counters of a release becomes today's typed one in a rolling upgrade,
with a rollback. Every node serves at every stage, and no count is lost.

    check-upgrade-counters.py RELEASED-SKEIN [FLAG...]      $SKEIN is in today's build folder
"""
import collections
import os
import subprocess
import sys
from pathlib import Path

sys.dont_write_bytecode = True
sys.path.insert(0, str(Path(__file__).resolve().parents[1]))
from harness import Cluster, until, web  # noqa: E402

prefix, skein = Path(sys.argv[1]).parents[1], Path(os.environ["SKEIN"])
counts = collections.Counter()


def count_of(node, method, name):
    """Repeats a request while 503 says that it had no effect."""
    def attempt():
        answer = web.request(cluster.host, cluster.base + node, method, f"/{name}", None, None)
        assert answer.status in (200, 503), answer
        return answer.status == 200 and answer
    return int(until(attempt, f"node {node} serves").body)


def use_all_nodes():
    for node in 1, 2, 3:
        for name in range(10):
            assert count_of(node, "GET", name) == counts[name], (node, name)
            counts[name] += 1
            assert count_of(node, "POST", name) == counts[name], (node, name)


with Cluster(skein, 3, *sys.argv[2:], started=False) as cluster:
    old, new = cluster.dir / "counters", skein.parent / "examples/counters"
    subprocess.run(["cc", "-o", old, prefix / "share/doc/skein/examples/counters/counters.c", f"-I{prefix}/include",
                    f"-L{prefix}/lib", f"-Wl,-rpath,{prefix}/lib", "-lskein"], check=True)
    for node in 1, 2, 3:
        cluster.start(node, program=[old])
    cluster.await_ready(1, 2, 3)
    if "--partitions" in sys.argv:
        until(lambda: len(cluster.api(1, "GET", "partitions")["partitions"]) > 1, "there are partitions")
    use_all_nodes()
    for node, program in (1, new), (2, new), (1, old), (1, new), (3, new):
        cluster.stop(node)
        cluster.start(node, program=[program])
        cluster.await_ready(node)
        use_all_nodes()
    # Only the typed machine refuses a name that is not UTF-8.
    until(lambda: web.request(cluster.host, cluster.base + 1, "GET", "/%ff", None, None).status == 400, "it is typed")
    use_all_nodes()
