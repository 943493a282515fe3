#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The data that release 0.6.0 stored: splits in place, streamed backups, the history and its bucket, a quarantine, the folder of
`skein setup`, and skein-etcd's data with digests of ranges. Run it as 0.2.0/stored.py; `check NAME...` and `make NAME...` take only
those samples. It needs rclone and openssl; `make` also needs age, REAL=valkey-server (9 or newer), and ETCD_ENDPOINT of an empty etcd.
The listings come from those two servers, and are valid until 2046."""
import functools
import os
import sys
import tempfile
from samples import PORT, SKEIN, run
import etcd
import etcd_history
import quarantine
import revoked
import splits


def make_etcd(root):
    earlier_write = etcd_history.earlier_write

    def write(address, tag):
        earlier_write(address, tag)
        if address != os.environ["ETCD_ENDPOINT"]:
            run(SKEIN, "cluster", "verify", "--connect", f"http://127.0.0.1:{PORT + 6}")

    etcd_history.earlier_write, etcd.Nodes = write, etcd_history.WithHttp
    etcd_history.make(root)


MAKERS = {**{name: functools.partial(splits.make, name) for name in splits.SETS},
          "quarantine": quarantine.make, "setup": revoked.make, "etcd": make_etcd}
CHECKS = [*splits.CHECKS, ("quarantine", quarantine.check), ("setup", revoked.check), *etcd_history.CHECKS]

if __name__ == "__main__" and sys.argv[1:2] == ["make"]:
    for name in sys.argv[2:] or MAKERS:
        with tempfile.TemporaryDirectory() as root:
            MAKERS[name](root)
elif __name__ == "__main__":
    chosen, good = [row for row in CHECKS if row[0] in sys.argv[2:]] or CHECKS, 0
    for name, check in chosen:
        with tempfile.TemporaryDirectory() as root:
            try:
                print(f"ok    {name}: {check(name, root)}", flush=True)
                good += 1
            except Exception as e:
                print(f"FAULT {name}: {e}", flush=True)
    print(f"{good} of {len(chosen)}")
    sys.exit(good != len(chosen))
