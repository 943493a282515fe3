#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: grpcurl lists, describes and calls our services through reflection alone.

    grpcurl_test.py GRPC_SERVER
"""
import json
import pathlib
import subprocess
import sys

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness.peer_tools import program
from harness.serving import serving

GRPCURL = program("grpcurl", "grpcurl=1.9.3")

with serving(sys.argv[1]) as address:
    def grpcurl(*words, data="{}"):
        flags = ["-d", data] if "/" in words[0] else []
        return subprocess.run([GRPCURL, "-plaintext", *flags, address, *words], check=True,
                              stdout=subprocess.PIPE, text=True).stdout

    assert grpcurl("list").split() == ["example.Echo", "grpc.health.v1.Health"]
    assert "rpc Chat ( stream .example.Note )" in grpcurl("describe")
    assert json.loads(grpcurl("example.Echo/Say", data='{"text": "hi"}')) == {"text": "hi"}
    assert json.loads(grpcurl("example.Echo/Count", data="{} {} {}")) == {"count": 3}
    assert json.loads(grpcurl("grpc.health.v1.Health/Check")) == {"status": "SERVING"}
print("grpcurl works through reflection")
