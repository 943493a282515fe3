# SPDX-License-Identifier: Apache-2.0
"""One INCR with redis-py.   incr.py HOST PORT single|cluster default|safe"""

import sys

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

host, port, mode, settings = sys.argv[1:]
options = {"retry": Retry(NoBackoff(), 0)} if settings == "safe" else {}
client = (redis.RedisCluster if mode == "cluster" else redis.Redis)(host=host, port=int(port), **options)
try:
    print(client.incr("counter"))
except redis.ConnectionError as error:
    print("failed:", error)
