#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""The data that release 0.7.0 stored: logs and history of log edition 7, the records of backups, the marks of a restore, a cluster
behind a relay with its tickets, and a folder of `skein setup` with backups. Run it as 0.6.0/stored.py. It needs rclone and openssl;
`make` also needs age and REAL=valkey-server (9 or newer). The listings come from that server, and are valid until 2046."""
import functools
import sys
import tempfile
import failovers
import relays
import shipping_folder

MAKERS = {**{name: functools.partial(failovers.make, name) for name in failovers.SETS}, "relays": relays.make, "setup": shipping_folder.make}
CHECKS = [*failovers.CHECKS, ("relays", relays.check), ("setup", shipping_folder.check)]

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
