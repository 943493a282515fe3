#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a partition that outgrows --split-bytes splits by itself, and the others stay as they are.

    load_test.py SKEIN
"""
import itertools
import sys

sys.dont_write_bytecode = True
from store import SLOTS, Store, slot  # noqa: E402


def main():
    with Store(sys.argv[1], 3, "--partitions", "2", "--shards", "1", "--split-bytes", "300K", keyed=False) as store:
        store.settled("there are two partitions", lambda now: len(now["partitions"]) == 2)
        keys = list(itertools.islice((key for key in map(str, itertools.count()) if slot(key) < SLOTS // 2), 400))
        assert set(store.pipeline(1, [f"SET {key} {key:01000}" for key in keys])) == {"+OK"}
        now = store.settled("the large one has split", lambda now: len(now["partitions"]) == 3)
        assert [one["first_slot"] for one in now["partitions"]] == [0, SLOTS // 4, SLOTS // 2], now
        assert store.pipeline(2, [f"GET {key}" for key in keys]) == [f"{key:01000}" for key in keys]
    print("ok")


if __name__ == "__main__":
    main()
