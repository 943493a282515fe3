# SPDX-License-Identifier: Apache-2.0
"""What every test with real processes uses. harness_test.py shows each part at work.

    sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
    from harness import Cluster, Disk, until

    with Cluster(sys.argv[1], 3, "--store", "lmdb") as cluster:
        assert cluster.client(1)("SET", "key", "value") == "OK"
        cluster.kill(3)
        cluster.start(3, disk=Disk(size_bytes=64 << 20), memory_bytes=500 << 20)
        until(lambda: cluster.ask(3, "GET", "key") == "value", "node 3 has the key")
"""
from .cases import enter_namespaces, need, run_cases, skip
from .cluster import Cluster, Discovered
from .disk import Disk
from .ports import free_port, reserve_ports
from .resp import OK, Client, Error, encode, exact, flat, plain
from .sandbox import ENVIRONMENT, ROOMY_DISK, Sandbox, replace_file, run
from .servers import Measured, Servers
from .waiting import PATIENCE, until
from .web import Answer, basic, bearer
from .writer import Writer

__all__ = ["ENVIRONMENT", "OK", "PATIENCE", "ROOMY_DISK", "Answer", "Client", "Cluster", "Discovered", "Disk", "Error",
           "Measured", "Sandbox", "Servers", "Writer", "basic", "bearer", "encode", "enter_namespaces", "exact",
           "flat", "free_port", "need", "plain", "replace_file", "reserve_ports", "run", "run_cases", "skip",
           "until"]
