# SPDX-License-Identifier: Apache-2.0
"""Nodes beside a real Redis or Valkey, for comparing their replies or their speed."""
import os

from .cluster import Cluster
from .disk import Disk
from .resp import exact

REDIS = 200


class Servers(Cluster):
    """Its clients have exact replies. A single node ticks quickly, to lead sooner."""

    form = staticmethod(exact)

    def __init__(self, skein, count=1, *flags, **options):
        super().__init__(skein, count, *flags, http=False, graceful=False, **options)

    def defaults(self, node):
        return super().defaults(node) | {"--segment-bytes": "4M", "--command-timeout-ms": 60000,
                                         "--tick-ms": 10 if self.count == 1 else None}

    def start_redis(self, program, *flags, number=REDIS, name="redis"):
        """Returns its number for client()."""
        self.spawn(name, [program, "--port", self.base + number, "--bind", self.host, "--save", "",
                          "--dir", self.dir, *flags])
        self.while_running(name, lambda: self.ask(number, "PING") == "PONG", f"{program} answers")
        return number


class Measured(Servers):
    """For bench/: the real disk of $TMPDIR, the caller's variables, and the nodes' own limits.
    `sync_ms` is added to every sync of every process."""

    def __init__(self, skein, count=1, *flags, sync_ms=0):
        super().__init__(skein, count, *flags, parent=os.environ.get("TMPDIR", "/tmp"))
        self.disk = Disk(sync_ms=sync_ms)
        self.slow_disk = self.disk.attach(self.dir) if sync_ms else {}

    def defaults(self, node):
        return super().defaults(node) | {"--segment-bytes": None, "--command-timeout-ms": None}

    def environment(self, more):
        return os.environ | self.slow_disk | (more or {})
