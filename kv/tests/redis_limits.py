#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the default limits lie above what applications bring, and an import that would not fit says
so before it writes.

    kv/tests/redis_limits.py SKEIN
"""
import pathlib
import struct
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "tests"))
from harness import OK, Servers


def string(data):
    return b"\x80" + struct.pack(">I", len(data)) + data


def load(servers, *records):
    """A checksum of zero is not checked."""
    path = f"{servers.dir}/dump.rdb"
    with open(path, "wb") as file:
        file.write(b"REDIS0009\xfe\0\0" + string(b"first") + string(b"1") + b"".join(records) + b"\xff" + bytes(8))
    return subprocess.run([servers.skein, "snapshot", "load", path, "--connect", f"127.0.0.1:{servers.base + 1}"],
                          capture_output=True, text=True, check=False)


def large_string(servers):
    client = servers.client()
    value = bytes(range(251)) * 70_000
    done = load(servers, b"\xfc" + struct.pack("<Q", 2**42) + b"\0" + string(b"large") + string(value))
    assert done.returncode == 0, done.stderr
    assert client("GET", "large") == value and client("PEXPIRETIME", "large") == 2**42
    if int(client.field("value_bytes_max")) > 70_000_000:  # unless memory is limited
        assert client("SETBIT", "filter", 560_000_000, 1) == 0
        assert client("BITPOS", "filter", 1, 69_999_000) == 560_000_000
    assert client("FLUSHALL") == OK


def many_watched(servers):
    client, other = servers.client(), servers.client()
    keys = [f"w{i}" for i in range(5000)]
    for changes, wanted in ((False, [1]), (True, ("*", None))):
        assert client("WATCH", *keys) == OK
        if changes:
            other("SET", keys[4321], 1)
        assert client("WATCH", *keys[4000:]) == OK
        client.send(("MULTI",), ("INCR", "n"), ("EXEC",))
        assert [client.read() for _ in range(3)][2] == wanted
    assert "at most 262144 keys" in client("WATCH", *range(262_145))


def refusals(servers):
    filler = [b"\0" + string(b"k%d" % i) + string(bytes(90_000)) for i in range(40)]
    for records, words in (
            ([b"\0" + string(b"big\n") + string(bytes(100_001))], ('"big\\x0a"', "--value-bytes-max")),
            ([b"\1" + string(b"list") + b"\2" + string(b"a") + string(bytes(100_001))], ('"list"', "--value-bytes-max")),
            ([b"\0" + string(b"n" * 101) + string(b"1")], ("nnn...", "--key-bytes-max")),
            (filler, ("--maxmemory",))):
        done = load(servers, *records)
        assert done.returncode != 0 and all(word in done.stderr for word in words), done.stderr
        assert servers.client()("DBSIZE") == 0
    assert load(servers, b"\1" + string(b"list") + b"\2" + 2 * string(bytes(60_000))).returncode == 0


def main():
    with Servers(sys.argv[1]) as servers:
        large_string(servers)
        many_watched(servers)
    with Servers(sys.argv[1], 1, "--value-bytes-max", "100000", "--key-bytes-max", "100", "--maxmemory", "3M") as servers:
        refusals(servers)
    print("ok")


if __name__ == "__main__":
    main()
