#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: gRPC's basic interoperability cases pass against grpc-go's own client and server.

    interop_test.py INTEROP_SERVER INTEROP_CLIENT
"""
import pathlib
import socket
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness.serving import serving

CASES = ["empty_unary", "large_unary", "client_streaming", "server_streaming", "ping_pong", "empty_stream",
         "timeout_on_sleeping_server", "cancel_after_begin", "cancel_after_first_response",
         "status_code_and_message", "special_status_message", "custom_metadata", "unimplemented_method",
         "unimplemented_service"]
SERVER, CLIENT = sys.argv[1:3]

built = subprocess.run([pathlib.Path(__file__).resolve().with_name("build-grpc-go")],
                       stdout=subprocess.PIPE, text=True, check=False)
if built.returncode:
    sys.exit(built.returncode)
GO = pathlib.Path(built.stdout.strip())

# grpc-go's server listens on all addresses, so the test gets a network of its own.
if sys.argv[3:] != ["--isolated"]:
    isolated = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    if subprocess.run([*isolated, "true"], check=False).returncode:
        sys.exit(77)
    sys.exit(subprocess.run([*isolated, sys.executable, *sys.argv, "--isolated"], check=False).returncode)

with serving(SERVER, "127.0.0.1:0") as address:
    host, port = address.split(":")
    for case in CASES:
        subprocess.run([GO / "client", f"-server_host={host}", f"-server_port={port}", f"-test_case={case}"],
                       check=True, timeout=180)
        print("our server passes", case)

with socket.create_server(("127.0.0.1", 0)) as probe:
    port = probe.getsockname()[1]
with subprocess.Popen([GO / "server", f"-port={port}"]) as server:
    try:
        for case in CASES:
            subprocess.run([CLIENT, f"127.0.0.1:{port}", case], check=True, timeout=180)
            print("our client passes", case)
    finally:
        server.kill()
