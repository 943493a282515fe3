#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: a migration goes on at its next step after a crash, from a backup and from history, and an
old command keeps its edition there. A partitioned service says why it makes no backup meanwhile.
A value that a digest cannot read is listed as a problem.

    migration_test.py SKEIN MIGRATING
"""
import os
import pathlib
import shutil
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Cluster, run, until

SKEIN, MIGRATING = (os.path.abspath(path) for path in sys.argv[1:3])


class Service(Cluster):
    def __init__(self, *flags):
        super().__init__(SKEIN, 1, "--shards", "1", *flags, started=False)

    def reach(self, state, **env):
        (self.dir / "1.log").unlink(missing_ok=True)
        self.start(1, program=[MIGRATING], env=env)
        self.logged(1, f"first=1 {state}\n")
        self.await_ready(1)

    def manage(self, *words, **options):
        return self.run(*words, "--connect", self.url(1), **options)

    def upgrade(self):
        self.kill(1)
        self.reach("begun=1 finished=0")

    def finish(self, backup=None):
        self.kill(1)
        if backup:
            shutil.rmtree(self.data(1))
            self.run("snapshot", "restore", backup, "--data", self.data(1))
        self.reach("begun=1 finished=1", FINISH="1")


for store in ("memory", "lmdb"):
    with Service("--store", store) as service:
        backup, history, replayed = (service.dir / name for name in ("backup", "history", "replayed"))
        service.reach("begun=0 finished=0", EDITION="1")
        service.upgrade()
        service.manage("snapshot", "save", backup)
        service.manage("history", "export", history)
        service.finish()
        service.finish(backup)
        run(MIGRATING, "replay", history, replayed, "--at", "latest")
        service.finish(replayed)

with Service() as service:
    backup = service.dir / "backup"
    service.reach("begun=0 finished=0", EDITION="1")
    service.manage("cluster", "rebalance", "--partitions", "2", "--replicas", "1")
    service.manage("snapshot", "save", backup)
    service.upgrade()
    refusal = service.manage("snapshot", "save", service.dir / "refused", check=False)
    assert refusal.returncode and "being migrated to edition 2" in refusal.stderr, refusal
    service.finish()
    service.finish(backup)

with Service() as service:
    service.reach("begun=0 finished=0", EDITION="1", UNREADABLE="1")
    assert "unreadable_value" not in str(service.api(1, "GET", "cluster"))
    service.manage("cluster", "verify")
    until(lambda: "unreadable_value" in str(service.api(1, "GET", "cluster")), "the problem is listed")
