#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: at odd name servers, and with each form of resolv.conf, skein/dns.h finds what the C library finds.

    resolver_test.py RESOLVE
"""
import concurrent.futures
import pathlib
import socket
import socketserver
import struct
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[1]))
from harness import Sandbox, enter_namespaces, run

ZONE = {"db.test": 1, "db.one.test": 2, "db.two.test": 3, "db": 4, "db.test.one.test": 5, "a.silent.test.one.test": 6}
EDNS_CODES = {"formerr": 1, "servfail": 2, "notimp": 4, "refused": 5}
ODD = [*EDNS_CODES, "bare", "badvers", "drops_edns", "appends", "drops_aaaa", "denies_aaaa", "truncates", "shouts",
       "odd_alias"]
# These have an answer that needs EDNS, and no working TCP. They lose the first query, or are slow with EDNS.
LARGE = ["large_lossy", "large_slow"]
LOST = set()
SERVERS = {kind: f"127.0.0.{n}" for n, kind in enumerate(["good", "lame", "dead", "only_tcp", *ODD, *LARGE], 1)}
# Each row has the servers, the rest of resolv.conf, a name, and the last byte of its address.
ROWS = [(kind, f"options attempts:{count}", "db.test", 1) for kind in ODD for count in (1, 2)] + [
    ("lame good", "", "db.test", 1),
    ("dead formerr", "options rotate", "db.test", 1),
    ("only_tcp", "options use-vc", "db.test", 1),
    ("127.1 dead", "", "db.test", 1),
    ("fe80::53%lo dead", "", "db.test", 1),
    ("", "domain two.test.", "db", 3),
    ("good", "search none.test failing.test two.test one.test", "db", 3),
    ("good", "search silent.test one.test", "db", 4),
    ("good", "search silent.test\noptions ndots:5", "db.test", 1),
    ("good", "search one.test", "a.silent.test", 6),
    ("good", "search one.test\nsearch", "db", 2),
    ("good", "search\tone.test\noptions edns0 trust-ad ndots:2, single-request", "db.test", 5),
    ("good", "search .", "db", 4),
    ("drops_aaaa", "search none.test two.test", "db", 3),
    *((kind, "options edns0 attempts:2 timeout:3", "db.test", 1) for kind in LARGE),
]


def record(owner, kind, data, ttl=30):
    return owner + struct.pack(">HHIH", kind, 1, ttl, len(data)) + data


def answer(kind, query, by_tcp):
    labels, at = [], 12
    while query[at]:
        labels.append(query[at + 1:at + 1 + query[at]].decode())
        at += 1 + query[at]
    name, question, is_a, has_edns = ".".join(labels), query[12:at + 5], query[at + 2] == 1, query[11]

    def reply(flags, records=(), extra=b""):
        asked = question.upper() if kind == "shouts" else question
        return query[:2] + struct.pack(">5H", flags, 1, len(records), 0, bool(extra)) + asked + b"".join(records) + extra

    silences = {"dead": True, "only_tcp": not by_tcp, "drops_edns": has_edns, "drops_aaaa": not is_a}
    if silences.get(kind) or name.endswith("silent.test"):
        return None
    if kind in LARGE and is_a:
        if not has_edns or by_tcp:
            return None if by_tcp else reply(0x8380)
        # The two resolvers announce different sizes, so each loses its own first query.
        if kind == "large_lossy" and query[12:] not in LOST:
            LOST.add(query[12:])
            return None
        time.sleep(1.2 if kind == "large_slow" else 0)
    if has_edns and kind in EDNS_CODES:
        return reply(0x8180 | EDNS_CODES[kind])
    if has_edns and kind == "bare":
        return query[:2] + b"\x81\x81" + bytes(8)
    if has_edns and kind == "badvers":
        return reply(0x8180, extra=record(b"\0", 41, b"", ttl=1 << 24))
    if kind == "lame":
        return reply(0x8100)
    if kind == "truncates" and not by_tcp:
        return reply(0x8380)
    if name not in ZONE or (kind == "denies_aaaa" and not is_a):
        return reply(0x8182 if name.endswith("failing.test") else 0x8183)
    if not is_a:
        return reply(0x8180)
    address, alias = bytes([192, 0, 2, ZONE[name]]), b"\3a/b\4test\0"
    if kind == "odd_alias":
        return reply(0x8180, [record(b"\xc0\x0c", 5, alias), record(alias, 1, address)])
    return reply(0x8180, [query[at + 5:] * (kind == "appends") + record(b"\xc0\x0c", 1, address)])


def serve(kind, address, family=socket.AF_INET):
    def by_udp(request, client, _):
        if data := answer(kind, request[0], False):
            request[1].sendto(data, client)

    def by_tcp(link, *_):
        while head := link.recv(2, socket.MSG_WAITALL):
            if data := answer(kind, link.recv(int.from_bytes(head, "big"), socket.MSG_WAITALL), True):
                link.sendall(struct.pack(">H", len(data)) + data)

    for base, handler in (socketserver.ThreadingUDPServer, by_udp), (socketserver.ThreadingTCPServer, by_tcp):
        server = type("Server", (base,), {"address_family": family, "daemon_threads": True})(address, handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()


def look_up(resolver, path, name):
    return run("unshare", "--mount", "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', path,
               sys.argv[1], resolver, name).stdout


def main():
    enter_namespaces()
    run("ip", "address", "add", "fe80::53/64", "dev", "lo", "nodad")
    serve("good", ("fe80::53", 53, 0, socket.if_nametoindex("lo")), socket.AF_INET6)
    for kind, address in SERVERS.items():
        serve(kind, (address, 53))
    with Sandbox() as sandbox, concurrent.futures.ThreadPoolExecutor(16) as pool:
        # The C library must ask these servers, and no daemon of the machine.
        (sandbox.dir / "nsswitch").write_text("hosts: dns\n")
        run("mount", "--bind", sandbox.dir / "nsswitch", "/etc/nsswitch.conf")
        lookups = []
        for number, row in enumerate(ROWS):
            path = sandbox.dir / str(number)
            servers = "".join(f"nameserver {SERVERS.get(kind, kind)}\n" for kind in row[0].split())
            path.write_text(f"{servers}options timeout:2 attempts:1\n{row[1]}\n")
            lookups += [(resolver, row, pool.submit(look_up, resolver, path, row[2])) for resolver in ("libc", "skein")]
        wrong = [f"{resolver} finds {found.result() or 'nothing'} for {row}" for resolver, row, found in lookups
                 if found.result() != f"192.0.2.{row[3]}"]
    assert not wrong, "\n".join(wrong)
    print(f"both resolvers agree in {len(ROWS)} set-ups")


main()
