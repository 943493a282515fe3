# SPDX-License-Identifier: Apache-2.0
"""client.py WAY PORT...: for each line of input, writes two keys and prints "ok" or the error."""
import asyncio
import sys

import glide
import redis.asyncio

WAY, PLACES = sys.argv[1], [("127.0.0.1", int(port)) for port in sys.argv[2:]]
NODES = [glide.NodeAddress(*place) for place in PLACES]


async def connect():
    if WAY == "sentinel":
        return redis.asyncio.Sentinel(PLACES).master_for("mymaster")
    if WAY == "glide-cluster":
        return await glide.GlideClusterClient.create(glide.GlideClusterClientConfiguration(NODES, request_timeout=5000))
    mode = glide.NodeDiscoveryMode.STATIC if WAY == "glide-static" else glide.NodeDiscoveryMode.STANDARD
    return await glide.GlideClient.create(
        glide.GlideClientConfiguration(NODES, request_timeout=5000, node_discovery_mode=mode))


async def main():
    glide.Logger.init(glide.LogLevel.OFF)
    client = None
    while await asyncio.to_thread(sys.stdin.readline):
        try:
            client = client or await connect()
            await client.mset({"a": "1", "b": "1"})
            print("ok", flush=True)
        except Exception as error:
            print(repr(error), flush=True)

asyncio.run(main())
