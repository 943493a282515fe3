# SPDX-License-Identifier: Apache-2.0
"""One echo with aioquic on 127.0.0.1: aioquic_peer.py server|client PORT ALPN.

The server uses cert.pem and key.pem, and the client does not verify them.
"""

import asyncio
import ssl
import sys

from aioquic.asyncio import QuicConnectionProtocol, connect, serve  # type: ignore
from aioquic.quic.configuration import QuicConfiguration  # type: ignore


async def run_client(port, configuration):
    async with connect("127.0.0.1", port, configuration=configuration) as conn:
        conn.request_key_update()
        reader, writer = await conn.create_stream()
        writer.write(b"hello from aioquic")
        writer.write_eof()
        print("aioquic got", await reader.read())


async def run_server(port, configuration):
    configuration.load_cert_chain("cert.pem", "key.pem")
    streams: asyncio.Queue = asyncio.Queue()
    conns = []

    def create_protocol(*args, **kwargs):
        conns.append(QuicConnectionProtocol(*args, **kwargs))
        return conns[-1]

    await serve(
        "127.0.0.1",
        port,
        configuration=configuration,
        create_protocol=create_protocol,
        retry=True,
        stream_handler=lambda reader, writer: streams.put_nowait((reader, writer)),
    )
    print("ready", flush=True)
    reader, writer = await streams.get()
    writer.write(await reader.read())
    writer.write_eof()
    await conns[0].wait_closed()


def main(mode, port, alpn):
    configuration = QuicConfiguration(
        is_client=mode == "client", alpn_protocols=[alpn], verify_mode=ssl.CERT_NONE
    )
    run = run_client if mode == "client" else run_server
    asyncio.run(asyncio.wait_for(run(int(port), configuration), 60))


main(*sys.argv[1:])
