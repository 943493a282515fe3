# SPDX-License-Identifier: Apache-2.0
"""redis-py's cluster client counts each key once, and outlives its master.   failover.py HOST PORT PID"""

import os
import signal
import sys
import time

import redis

client = redis.RedisCluster(host=sys.argv[1], port=int(sys.argv[2]))
assert client.dbsize(target_nodes=client.PRIMARIES) == 100
assert len(list(client.scan_iter())) == 100
assert [node.port for node in client.get_primaries()] == [int(sys.argv[2])]
os.kill(int(sys.argv[3]), signal.SIGKILL)
for _ in range(300):
    try:
        if client.get("key:7") == b"7":
            sys.exit(0)
    except (redis.RedisError, redis.exceptions.RedisClusterException):
        time.sleep(0.2)
sys.exit("the client never recovered")
