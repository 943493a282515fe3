#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: Python's websockets works with our server and with our client, also over TLS, and bad
handshakes get the right status.

    websockets_test.py HTTP_SERVER WEBSOCKET_CHAT WEBSOCKET_CLIENT [MAKE_CERTIFICATES]
"""
import asyncio
import http.client
import os
import pathlib
import ssl
import subprocess
import sys
import tempfile

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
try:
    import websockets
    from harness.serving import serving
except ImportError:
    sys.exit(77)

HTTP_SERVER, CHAT, CLIENT, *MAKE_CERTIFICATES = sys.argv[1:]


def status_of(address, **changes):
    headers = {"Upgrade": "WebSocket", "Connection": "keep-alive, Upgrade", "Sec-WebSocket-Version": "13",
               "Sec-WebSocket-Key": "AAAAAAAAAAAAAAAAAAAAAA=="}
    headers.update({name.replace("_", "-"): value for name, value in changes.items()})
    connection = http.client.HTTPConnection(address)
    connection.request("GET", "/chat", headers=headers)
    status = connection.getresponse().status
    connection.close()
    return status


async def echo(address):
    for compression in ("deflate", None):
        async with websockets.connect(f"ws://{address}/ws", compression=compression) as ws:
            # Version 14 moved the extensions into the connection's protocol object.
            assert bool(getattr(ws, "protocol", ws).extensions) == bool(compression)
            for message in ("", "héllo" * 50000, os.urandom(70000)):
                await ws.send(message)
                assert await ws.recv() == message
            await ws.send(["frag", "men", "ts"])
            assert await ws.recv() == "fragments"
            await (await ws.ping(b"there?"))
            await ws.close(4001, "done")
            assert ws.close_code == 4001


async def chat(address):
    async with websockets.connect(f"ws://{address}/chat") as first:
        assert await first.recv() == "guest 1 joined"
        async with websockets.connect(f"ws://{address}/chat") as second:
            await second.send("hi")
            assert [await first.recv() for _ in range(2)] == ["guest 2 joined", "guest 2: hi"]
            await second.send("x" * 1001)
            await second.wait_closed()
            assert second.close_code == 1009
        assert await first.recv() == "guest 2 left"
    assert status_of(address, Origin=f"http://{address}") == 101
    assert status_of(address, Origin="http://elsewhere.example") == 403
    assert status_of(address, Sec_WebSocket_Version="8") == 426
    assert status_of(address, Upgrade="h2c") == 426
    assert status_of(address, Sec_WebSocket_Key="short") == 400


async def our_client(scheme, tls, *arguments):
    async def their_echo(ws, *_):
        async for message in ws:
            await ws.send(message)

    async with websockets.serve(their_echo, "127.0.0.1", 0, ssl=tls, subprotocols=["two"]) as server:
        url = f"{scheme}://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
        client = await asyncio.create_subprocess_exec(CLIENT, url, *arguments, stdout=subprocess.PIPE)
        output, _ = await client.communicate()
        assert output.decode() == "protocol two, compressed, closed with 1000\n", output


with serving(HTTP_SERVER) as where:
    asyncio.run(echo(where))
with serving(CHAT) as where:
    asyncio.run(chat(where))
asyncio.run(our_client("ws", None))
if MAKE_CERTIFICATES:
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([*MAKE_CERTIFICATES, folder], check=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(f"{folder}/server.pem", f"{folder}/server.key")
        asyncio.run(our_client("wss", context, f"{folder}/ca.pem"))
print("websockets works as client and as server")
