# SPDX-License-Identifier: Apache-2.0
"""Every pattern of nng, in both roles, with either side listening, over tcp, ipc and ws;
and one port that serves nng, libzmq and Skein at once.

Usage: nng_test.py SKEIN [FUNCTION...]"""

import itertools
import pathlib
import shutil
import sys

import programs

if not shutil.which("nngcat"):
    sys.exit(programs.SKIP)

# nngcat drops what it publishes before it has a peer, so these senders repeat until the case ends.
REPEAT = ["--interval", "1"]
OFTEN = ["--interval-ms", "50"]
WAIT = ["--timeout-ms", "30000"]
PEER = [sys.executable, pathlib.Path(__file__).with_name("nng_peer.py")]


def link(case, transport, skein_listens, skein_words, nng_words):
    # Given no path, nng sends a WebSocket request that is not valid HTTP.
    url = case.url(transport) + ("/feed" if transport == "ws" else "")
    if nng_words[0] not in ("--pub0", "--push0"):
        nng_words = [*nng_words, "--quoted"]
    program = PEER if nng_words[0] in ("--surveyor0", "--bus0") else ["nngcat"]
    if skein_listens:
        skein, url = case.listen(*skein_words, url=url)
        return skein, case.start(*program, *nng_words, "--dial", url)
    nng = case.start(*program, *nng_words, "--listen", url)
    return case.skein(*skein_words, "--connect", url, "--dialect", "sp"), nng


def skein_asks(case, transport, listens, mode, flag):
    words = [mode, "--data", "ping", *WAIT]
    skein, nng = link(case, transport, listens, words, [flag, "--data", "pong"])
    assert (nng.line(), skein.line()) == ('"ping"', "pong")
    if mode == "req":  # it ends by itself, and a signal might arrive when it no longer handles one
        skein.finish()
    else:
        skein.stop()


def skein_answers(case, transport, listens, mode, flag):
    skein, nng = link(case, transport, listens, [mode, "--data", "pong"], [flag, "--data", "ping"])
    assert (skein.line(), nng.line()) == ("ping", '"pong"')
    skein.stop()


def skein_publishes(case, transport, listens):
    words = ["pub", "--topic", "prices.", "--data", "4", *OFTEN, *WAIT]
    skein, nng = link(case, transport, listens, words, ["--sub0", "--subscribe", "pri"])
    assert nng.line() == '"prices.4"'
    skein.stop()


def skein_subscribes(case, transport, listens):
    words = ["sub", "--topic", "prices", "--count", 1]
    skein, _ = link(case, transport, listens, words, ["--pub0", "--data", "prices 4", *REPEAT])
    assert skein.finish() == ["prices 4"]


def skein_pushes(case, transport, listens):
    words = ["push", "--data", "job", "--count", 100, *WAIT]
    skein, nng = link(case, transport, listens, words, ["--pull0"])
    assert [nng.line() for _ in range(100)] == ['"job"'] * 100
    skein.finish()


def skein_pulls(case, transport, listens):
    words = ["--push0", "--data", "job", *REPEAT]
    skein, _ = link(case, transport, listens, ["pull", "--count", 1], words)
    assert skein.finish() == ["job"]


def both_send(case, transport, listens, mode, flag):
    skein, nng = link(case, transport, listens, [mode, "--data", "from skein", *WAIT], [flag, "--data", "from nng"])
    assert skein.finish() == ["from nng"]
    assert nng.line() == '"from skein"'


def one_port(case, transport):
    import libzmq

    server, url = case.listen("rep", url=case.url(transport))
    zmq = libzmq.Socket(case, "req")
    zmq.connect(url)
    skein = case.skein("req", "--connect", url, "--data", "skein", *OFTEN, *WAIT)
    for _ in range(2):
        nng = case.start("nngcat", "--req0", "--dial", url, "--data", "nng", "--quoted")
        zmq.send(b"zmq")
        assert (zmq.recv(), nng.line(), skein.line()) == ([b"zmq"], '"nng"', "skein")
    assert set(server.stop()) == {"zmq", "nng", "skein"}


SHAPES = [
    (skein_asks, "req", "--rep0"),
    (skein_asks, "survey", "--respondent0"),
    (skein_answers, "rep", "--req0"),
    (skein_answers, "respond", "--surveyor0"),
    (skein_publishes,),
    (skein_subscribes,),
    (skein_pushes,),
    (skein_pulls,),
    (both_send, "pair", "--pair0"),
    (both_send, "pair", "--pair1"),
    (both_send, "bus", "--bus0"),
]
programs.run(
    [(one_port, "tcp"), (one_port, "ipc")]
    + [
        (shape[0], transport, listens, *shape[1:])
        for shape, transport, listens in itertools.product(SHAPES, ["tcp", "ipc"], [True, False])
    ]
    + [
        (shape[0], "ws", listens, *shape[1:])
        for shape, listens in itertools.product(SHAPES, [True, False])
        if "--pair0" not in shape
    ],
    at_once=24,
)
