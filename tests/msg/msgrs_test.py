# SPDX-License-Identifier: Apache-2.0
"""Both patterns of msg-rs, in both roles, over tcp, ipc and quic, with and without a token and with
each compressor; and one port that serves msg-rs, nng and libzmq at once. It skips until
tests/msg/build-msgpeer has built the peer. Usage: msgrs_test.py SKEIN [FUNCTION...]"""

import itertools
import os
from pathlib import Path

import programs
from harness import skip

CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
PEER = Path(os.environ.get("SKEIN_MSGPEER") or CACHE / "skein/msgpeer/release/msgpeer")
if not PEER.exists():
    skip(f"{PEER} is missing; tests/msg/build-msgpeer builds it")

BODY = "compressible " * 1000


def peer_listens(case, mode, transport, *words):
    url = case.url(transport)
    peer = case.start(PEER, mode, url, *words)
    assert peer.error_line() == "ready"
    return peer, url


def dial(url):
    """Over QUIC, msg-rs listens with a throwaway certificate."""
    return ["--connect", url] + (["--tls-insecure"] if url.startswith("quic:") else [])


def skein_requests(case, transport, *flags):
    peer, url = peer_listens(case, "rep", transport, *flags)
    skein = case.skein("req", *dial(url), "--data", BODY, "--count", 3, *flags)
    assert skein.finish() == [BODY] * 3
    assert [peer.line() for _ in range(3)] == [BODY] * 3  # and no frame of our extensions


def skein_replies(case, transport, *flags):
    skein, url = case.listen("rep", "--count", 3, *flags, url=case.url(transport))
    peer = case.start(PEER, "req", url, "--data", BODY, "--count", 3, "--outstanding", 3, *flags)
    assert peer.finish() == [BODY] * 3
    assert skein.finish() == [BODY] * 3


def skein_publishes(case, transport, *flags):
    words = ["pub", "--topic", "a.b.c", "--data", BODY, "--count", 3, "--timeout-ms", 30000]
    skein, url = case.listen(*words, *flags, url=case.url(transport))
    peer = case.start(PEER, "sub", url, "--topic", "a.>", "--count", 3, "--idle-ms", 30000, *flags)
    assert peer.finish() == [f"a.b.c {BODY}"] * 3
    skein.finish()


def skein_subscribes(case, transport, *flags):
    words = ["--topic", "a.b", "--data", BODY, "--count", 10000, "--wait-ms", 0]
    _, url = peer_listens(case, "pub", transport, *words, *flags)
    skein = case.skein("sub", *dial(url), "--topic", "a.*", "--count", 3, *flags)
    assert skein.finish() == [BODY] * 3


def wrong_tokens(case):
    _, url = peer_listens(case, "rep", "tcp", "--token", "right")
    skein = case.skein("req", "--connect", url, "--data", "x", "--token", "wrong")
    assert skein.finish(1) == [] and "token" in skein.errors
    skein, url = case.listen("rep", "--token", "right")
    case.start(PEER, "req", url, "--token", "wrong")
    assert "token" in skein.error_line()
    assert skein.stop() == []


def one_port(case, transport):
    import libzmq

    words = ["--topic", "news", "--data", "!", "--count", 3, "--peers", 3, "--timeout-ms", 30000]
    skein, url = case.listen("pub", *words, url=case.url(transport))
    zmq = libzmq.Socket(case, "sub", subscribe="news")
    zmq.connect(url)
    nng = case.start("nngcat", "--sub0", "--dial", url, "--quoted")
    peer = case.start(PEER, "sub", url, "--topic", "news", "--idle-ms", 30000)
    assert (zmq.recv(), nng.line(), peer.line()) == ([b"news", b"!"], '"news!"', "news !")
    skein.finish()


ROLES = [skein_requests, skein_replies, skein_publishes, skein_subscribes]
TOKENS = [[], ["--token", "open sesame"]]
COMPRESSORS = [[]] + [["--compress", name] for name in ["gzip", "zstd", "snappy", "lz4"]]
MATRIX = itertools.product(ROLES, ["tcp", "ipc", "quic"], TOKENS, COMPRESSORS)
programs.run(
    [(role, transport, *token, *compress) for role, transport, token, compress in MATRIX]
    + [(wrong_tokens,), (one_port, "tcp"), (one_port, "ipc")]
)
