#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The data that release 0.3.0 stored: that of 0.2.0, and expiring hash fields, users, transactions across
partitions and the shards' shared logs. Run it as 0.2.0/stored.py; `make` needs REAL=valkey-server (9 or newer)."""
import importlib
import os
import sys

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "..", "0.2.0"))
stored = importlib.import_module("stored")

earlier_write, earlier_listing = stored.write, stored.listing


def write(c, tag):
    earlier_write(c, tag)
    for size in (3, 700):
        c("HPEXPIREAT", f"{tag}:{size}:hash", stored.EXPIRY - size, "FIELDS", 2, "n", b"\0item 1")
    c("MULTI"), c("COPY", f"{tag}:700:list", f"{tag}:copy"), c("MSET", *(x for i in range(8) for x in (f"{tag}:m{i}", i))), c("EXEC")
    c("LMOVE", f"{tag}:copy", f"{tag}:taken", "LEFT", "RIGHT"), c("SUNIONSTORE", f"{tag}:union", f"{tag}:3:set", f"{tag}:700:numbers")
    c("ACL", "SETUSER", tag, "on", f">{tag} secret", f"~{tag}:*", "+get")


def listing(c):
    lines = earlier_listing(c)
    for tag in ("old", "tail"):
        lines |= {f"fields {tag} {c('HPEXPIRETIME', f'{tag}:{size}:hash', 'FIELDS', 2, 'n', 'absent')}" for size in (3, 700)}
        lines.add(f"user {tag} {[c('ACL', 'DRYRUN', tag, 'GET', key) == b'OK' for key in (f'{tag}:a', 'other')]}")
    return lines


stored.DATA, stored.write, stored.listing = os.path.join(HERE, "data"), write, listing
stored.main()
