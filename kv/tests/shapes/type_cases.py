# SPDX-License-Identifier: Apache-2.0
"""Goal: the commands of all data types, alone and in transactions, reply as a real server does
(kv/tests/redis_types.py draws and compares them)."""
import random

from harness import Servers
import redis_types
from shape import case


@case
def replies_are_those_of_redis(shape):
    with Servers(shape.skein, 0) as real:
        place = real.start_redis("redis-server", "--hash-max-listpack-entries", "128")
        is_old = real.client(place).field("redis_version").startswith("7.0.")
        for number in (2, 3):
            clients = real.client(place, number == 2), shape.client(number, number == 2)
            for client in clients:
                client("FLUSHALL")
            faults = redis_types.compare(random.Random(number), 600, *clients, is_old, True)
            assert not faults, "\n".join(faults[:10])
