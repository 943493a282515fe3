#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a node whose log or checkpoint has one flipped bit either has all of its data, or does not
start and names the file and the place.

    damage_test.py SKEIN [COUNT [SEED]]
"""
import pathlib
import random
import re
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, until
from harness.disk import flip


def main(skein, count="20", seed="1"):
    draw, refused_count = random.Random(seed), 0
    values = {f"key:{n}": f"{n:02000}" for n in range(400)}
    with Cluster(skein, 1, "--tick-ms", 10, "--checkpoint-log-bytes", "1M", "--keep-log-bytes", "16K") as cluster:
        for _ in range(3):
            assert set(cluster.client().pipeline([["SET", *pair] for pair in values.items()])) == {"OK"}
        cluster.api(1, "POST", "snapshot")
        later = {f"key:{n}": f"again-{n}" for n in range(60)}
        cluster.set_keys(1, later)
        cluster.stop(1)
        good = cluster.data(1).rename(cluster.dir / "good")
        files = sorted(path for path in good.rglob("*") if path.suffix in (".wal", ".skc") and path.stat().st_size)
        for turn in range(int(count)):
            file = shutil.copytree(good, cluster.data(1)) / files[turn % len(files)].relative_to(good)
            # Most of a segment is empty, so most of the bits are in its first sixteenth.
            offset, bit = draw.randrange(file.stat().st_size // draw.choice((1, 16, 16, 16))), draw.randrange(8)
            print(f"bit {bit} of byte {offset} of {file.name}", flush=True)
            flip(file, offset, 1 << bit)
            node = cluster.start(1)
            until(lambda: node.poll() is not None or cluster.serves(1), "the node serves or exits")
            if node.returncode is None:
                cluster.check_keys(1, values | later)
                cluster.stop(1)
            else:
                assert re.search(re.escape(file.name) + r".*\d", cluster.last_words(1))
                refused_count += 1
            shutil.rmtree(cluster.data(1))
    print(f"{refused_count} of {count} starts were refused, and the others had all data")


main(*sys.argv[1:])
