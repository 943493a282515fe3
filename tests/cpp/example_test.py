#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: the page on C++ shows the example as it is, and that serves grpcio and HTTP as the page says.

    example_test.py SHOP
"""
import http.client
import pathlib
import re
import sys

TOP = pathlib.Path(__file__).resolve().parents[2]
sys.path.insert(0, str(TOP / "tests"))
try:
    import grpc
    from harness.serving import serving
except ImportError:
    sys.exit(77)

page = (TOP / "docs/library/cpp.md").read_text()
for name in "shop.proto", "shop.cc":
    assert re.sub(r"\A(//.*\n)+", "", (TOP / "examples/cpp" / name).read_text()) in page, name

TEA, NO_CAKE, FISH = b"\n\x03tea", b"\n\x04cake\x10\x00", b"\n\x04fish"
PRICE_OF_TEA = b"\x08\xfa\x01"

with serving(sys.argv[1], "127.0.0.1:0") as address, \
        grpc.insecure_channel(address, [("grpc.enable_http_proxy", 0)]) as channel:
    web = http.client.HTTPConnection(address)
    for path, status in ("/tea/two", 500), ("/no/such", 404), ("/tea/3", 200):
        web.request("GET", path)
        response = web.getresponse()
        body = response.read()
        assert response.status == status, (path, response.status)
    assert body == b"750"
    quote, total = channel.unary_unary("/shop.Prices/Quote"), channel.stream_unary("/shop.Prices/Total")
    assert quote.future(FISH).code().name == "NOT_FOUND"
    assert quote.future(b"\xff").code().name == "INTERNAL"
    assert total.future(iter([TEA, FISH])).code().name == "INTERNAL"
    assert quote(TEA) == total(iter([NO_CAKE, TEA])) == PRICE_OF_TEA
    reflect = channel.stream_stream("/grpc.reflection.v1.ServerReflection/ServerReflectionInfo")
    [files] = reflect(iter([b"\x22\x0bshop.Prices"]))
    assert b"shop.proto" in files and b"cents" in files
