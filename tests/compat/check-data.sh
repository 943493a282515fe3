#!/usr/bin/env bash
# SPDX-License-Identifier: Apache-2.0
# Goal: what a release stored opens whole. Each archive of 0.1.0/data is unpacked, its three nodes are started, and each
# node's own keys, values and expiries are compared with the listing (hex key, hex value, expiry in ms; valid until 2046).
#   SKEIN=path/to/skein check-data.sh        ports: see nodes.py
# The stored.py of each later release then does the same for its own.
# Exit status: 0 when all open whole, else 1. The last line is the result.
set -u
export SKEIN=${1:-${SKEIN:?the program to check}}
here=$(cd "$(dirname "$0")" && pwd)
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
export PYTHONPATH=$here
status=0
python3 -B - "$here/0.1.0/data" "$dir" <<'PYTHON' || status=1
import glob, os, signal, subprocess, sys
from nodes import *

data, tmp = sys.argv[1:]
SETS = {"memory": [], "lmdb": ["--store", "lmdb"], "groups": ["--groups", "4"], "backup": []}
signal.signal(signal.SIGALRM, lambda *_: sys.exit("out of time"))


def run(*args):
    done = subprocess.run(args, env=ENV, capture_output=True, text=True)
    assert done.returncode == 0, f"{' '.join(args[1:3])}: status {done.returncode}: {(done.stderr or done.stdout).strip()[-300:]}"


def check(name, flags):
    root, expected = f"{tmp}/{name}", set(open(f"{data}/{name}.txt").read().splitlines())
    os.mkdir(root)
    run("tar", "-xJf", f"{data}/{name}.tar.xz", "-C", root)
    if name == "backup":
        run(SKEIN, "snapshot", "verify", f"{root}/backup.snap")
        run(SKEIN, "snapshot", "restore", f"{root}/backup.snap", "--data", f"{root}/node-1")
    else:  # else the peers would silently repair what one node cannot read
        for n in (1, 2, 3):
            run(SKEIN, "log", "verify", f"{root}/node-{n}")
    with Cluster(root, flags) as cluster:
        for n in cluster.nodes:
            c = cluster.client(n)
            found = listing(c)
            assert found == expected and c("DBSIZE") == len(expected), (
                f"node {n}: {len(expected - found)} lines missing, {len(found - expected)} unexpected: {min(found ^ expected, default='DBSIZE')[:80]}")
        assert c("INCR", "once") == 3, "it takes no writes"
    assert not glob.glob(f"{root}/node-*/*.damaged"), "something was set aside"
    return len(expected)


good = 0
for name, flags in SETS.items():
    signal.alarm(600)
    try:
        print(f"ok    {name}: {check(name, flags)} keys on each of 3 nodes")
        good += 1
    except (Exception, SystemExit) as e:
        print(f"FAULT {name}: {e}")
        if isinstance(e, SystemExit) and e.code == 1:  # SIGTERM
            break
signal.alarm(0)
print(f"{good} of {len(SETS)}")
sys.exit(good != len(SETS))
PYTHON
for release in "$here"/*/stored.py; do python3 -B "$release" check || status=1; done
[ $status = 0 ] && echo "ok: the data of every release opens whole" || echo "FAILED: see the lines that begin with FAULT"
exit $status
