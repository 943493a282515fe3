# SPDX-License-Identifier: Apache-2.0
"""One echo with iroh on 127.0.0.1: iroh_peer.py server PORT ALPN | client PORT ALPN PEER_KEY.

Run it only in a network namespace with nothing but loopback. The binding has no switch for iroh's
port mapper, which stays silent only where there is no gateway.
"""

import asyncio
import socket
import sys

import iroh  # type: ignore


async def main(mode, port, alpn):
    iroh.iroh_ffi.uniffi_set_event_loop(asyncio.get_running_loop())
    options = iroh.EndpointOptions(
        preset=iroh.preset_minimal(),
        relay_mode=iroh.RelayMode.disabled(),
        alpns=[alpn],
        bind_addr=f"127.0.0.1:{port + (mode == 'client')}",
    )
    endpoint = await iroh.Endpoint.bind(options)
    print("self", endpoint.id().to_bytes().hex(), flush=True)
    if mode == "server":
        conn = await (await (await endpoint.accept_next()).accept()).connect()
        print("peer", conn.remote_id().to_bytes().hex())
        stream = await conn.accept_bi()
        await stream.send().write_all(await stream.recv().read_to_end(256))
        await stream.send().finish()
        print("closed:", await conn.closed())
    else:
        key = iroh.EndpointId.from_bytes(bytes.fromhex(sys.argv[4]))
        conn = await endpoint.connect(iroh.EndpointAddr(key, None, [f"127.0.0.1:{port}"]), alpn)
        print("peer", conn.remote_id().to_bytes().hex())
        stream = await conn.open_bi()
        await stream.send().write_all(b"hello from iroh")
        await stream.send().finish()
        print("ECHO OK", await stream.recv().read_to_end(256))
        conn.close(0, b"")
    await endpoint.close()


if any(name not in ("lo", "tunl0", "sit0", "ip6tnl0") for _, name in socket.if_nameindex()):
    sys.exit("iroh_peer.py runs only in a network namespace with nothing but loopback")
asyncio.run(asyncio.wait_for(main(sys.argv[1], int(sys.argv[2]), sys.argv[3].encode()), 60))
