# SPDX-License-Identifier: Apache-2.0
"""A load that shows whether a cluster loses acknowledged writes."""
import contextlib
import itertools
import threading
import traceback

from .resp import Error
from .waiting import until


class Writer(threading.Thread):
    """For the length of a `with`, writes new keys through each of `nodes` in turn, if it answers."""

    def __init__(self, cluster, nodes, value_bytes=20):
        super().__init__(daemon=True)
        self.cluster, self.nodes, self.value_bytes = cluster, nodes, value_bytes
        self.acknowledged, self.stopping = {}, threading.Event()
        self.fault = None

    def __enter__(self):
        self.start()
        return self

    def __exit__(self, *_):
        self.stopping.set()
        self.join()
        assert not self.fault, self.fault

    def run(self):
        try:
            self.write()
        except Exception:
            self.fault = traceback.format_exc()

    def write(self):
        for serial, node in enumerate(itertools.cycle(self.nodes)):
            if self.stopping.wait(0.01):
                return
            key, value = f"written-{serial}", f"{serial:0{self.value_bytes}}"
            # A node that is not yet a member holds a write for long, so the next one gets its turn.
            with contextlib.suppress(OSError), self.cluster.client(node, seconds=3) as client:
                if not isinstance(client("SET", key, value), Error):
                    self.acknowledged[key] = value

    def await_more(self, count=5):
        goal = len(self.acknowledged) + count
        until(lambda: len(self.acknowledged) >= goal, "more writes are acknowledged")

    def check(self, node):
        assert self.acknowledged, "no write was acknowledged"
        self.cluster.check_keys(node, dict(self.acknowledged))
