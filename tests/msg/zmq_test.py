# SPDX-License-Identifier: Apache-2.0
"""Every pattern that libzmq has, in both roles, with either side listening, over tcp and ipc; and
PLAIN and CURVE. Usage: zmq_test.py SKEIN [FUNCTION...]"""

import contextlib
import itertools
import json
import subprocess
import sys

import programs

try:
    import libzmq
except OSError:
    sys.exit(programs.SKIP)

LONG = "x" * 20000  # needs a long frame, and fits into a pipe


def link(case, transport, skein_listens, peer, *words):
    url = case.url(transport)
    if skein_listens:
        program, url = case.listen(*words, url=url)
        peer.connect(url)
        return program
    peer.bind(url)
    return case.skein(*words, "--connect", url, "--dialect", "zmtp")


def skein_requests(case, transport, listens, kind):
    peer = libzmq.Socket(case, kind)
    skein = link(case, transport, listens, peer, "req", "--data", LONG, "--count", 2)
    for answer in b"one", b"two":
        *envelope, body = peer.recv()
        assert body == LONG.encode()
        peer.send(*envelope, answer)
    assert skein.finish() == ["one", "two"]


def skein_replies(case, transport, listens, mode):
    peer = libzmq.Socket(case, "req")
    skein = link(case, transport, listens, peer, mode, "--count", 2)
    for parts in [b"one"], [b"two", b"", b"parts"]:
        peer.send(*parts)
        assert peer.recv() == parts
    assert skein.finish() == ["one", "two\t\tparts"]


def skein_publishes(case, transport, listens):
    peer = libzmq.Socket(case, "sub", subscribe="pri")
    skein = link(case, transport, listens, peer, "pub", "--topic", "prices.tea", "--data", "4")
    assert peer.recv() == [b"prices.tea", b"4"]
    skein.finish()


def skein_subscribes(case, transport, listens):
    peer = libzmq.Socket(case, "xpub")
    skein = link(case, transport, listens, peer, "sub", "--topic", "a.*.c", "--count", 1, "--json")
    assert peer.recv() == [b"\x01a."]
    peer.send(b"a.b.x", b"passes the prefix, but not the pattern")
    peer.send(b"a.b.c", b"wanted")
    message = json.loads(skein.finish()[0])
    assert (message["topic"], message["body"]) == ("a.b.c", "wanted")


def skein_pushes(case, transport, listens):
    peer = libzmq.Socket(case, "pull")
    skein = link(case, transport, listens, peer, "push", "--data", "job", "--count", 500)
    assert [peer.recv() for _ in range(500)] == [[b"job"]] * 500
    skein.finish()


def skein_pulls(case, transport, listens):
    peer = libzmq.Socket(case, "push")
    skein = link(case, transport, listens, peer, "pull", "--count", 2)
    peer.send(b"")
    peer.send(LONG.encode())
    assert skein.finish() == ["", LONG]


def both_send(case, transport, listens, mode, kind):
    peer = libzmq.Socket(case, kind)
    skein = link(case, transport, listens, peer, mode, "--data", "ping")
    *route, body = peer.recv()
    assert body == b"ping"
    peer.send(*route, b"pong")
    assert skein.finish() == ["pong"]


def skein_routes(case, transport, listens):
    peer = libzmq.Socket(case, "dealer")
    skein = link(case, transport, listens, peer, "router", "--count", 1, "--data", "pong")
    peer.send(b"ping")
    assert peer.recv() == [b"pong"]
    assert skein.finish() == ["ping"]


def secure_skein_server(case, mechanism):
    if mechanism == "plain":
        flag, name = "--plain=ada:se:cret", "ada"
        options = {"username": "ada", "password": "se:cret"}
    else:
        server_key, secret = (line.split()[1] for line in case.skein("keygen").finish())
        name, own = libzmq.key_pair()
        flag = f"--curve-secret-key={secret}"
        options = {"server_key": server_key, "public_key": name, "secret_key": own}
    skein, url = case.listen("rep", flag, "--count", 2, "--json")
    outsider = libzmq.Socket(case, "req")
    outsider.connect(url)
    outsider.send(b"without credentials")
    assert "mechanism" in skein.error_line()
    peer = libzmq.Socket(case, "req", **options)
    peer.connect(url)
    for parts in [b"a", b"b"], [LONG.encode()]:
        peer.send(*parts)
        assert peer.recv() == parts
    assert [json.loads(line)["identity"] for line in skein.finish()] == [name, name]


def secure_zmq_server(case, mechanism, admitted):
    context = libzmq.context(case)
    authenticator = libzmq.Socket(case, "rep", context)
    authenticator.bind("inproc://zeromq.zap.01")
    if mechanism == "plain":
        flag, options = "--plain=ada:secret", {"plain_server": 1}
    else:
        public, secret = libzmq.key_pair()
        flag, options = f"--curve-server-key={public}", {"curve_server": 1, "secret_key": secret}
    peer, url = libzmq.Socket(case, "xpub", context, **options), case.url("tcp")
    peer.bind(url)
    skein = case.skein("sub", "--connect", url, flag, "--topic", "news", "--count", 1)
    asked = authenticator.recv()
    assert mechanism == "curve" or asked[-2:] == [b"ada", b"secret"]
    authenticator.send(b"1.0", asked[1], b"200" if admitted else b"400", b"", b"", b"")
    if not admitted:
        assert skein.finish(1) == [] and "refused" in skein.errors, skein.errors
        return
    assert peer.recv() == [b"\x01news"]
    peer.send(b"news", LONG.encode())
    assert skein.finish() == [LONG]


def start_proxy(case, sockets):
    proxy, front = case.listen("proxy", sockets, "--back-listen", "tcp://127.0.0.1:*")
    return proxy, front, proxy.error_line().split()[-1]


def proxies_requests(case):
    proxy, front, back = start_proxy(case, "router-dealer")
    client, worker = libzmq.Socket(case, "req"), libzmq.Socket(case, "rep")
    client.connect(front)
    worker.connect(back)
    client.send(b"two", b"parts")
    assert worker.recv() == [b"two", b"parts"]
    worker.send(b"", b"answer")
    assert client.recv() == [b"", b"answer"]
    proxy.stop()


def proxies_publications(case):
    proxy, front, back = start_proxy(case, "xsub-xpub")
    source, sink = libzmq.Socket(case, "xpub"), libzmq.Socket(case, "sub", subscribe="weather")
    source.connect(front)
    sink.connect(back)
    assert source.recv() == [b"\1weather"]
    for parts in [b"weather 21"], [b"weather", b"21"], [b"weather.rome", b"", b"7"]:
        source.send(*parts)
        assert sink.recv() == parts
    proxy.stop()


def proxies_jobs(case):
    proxy, front, back = start_proxy(case, "pull-push")
    sink = libzmq.Socket(case, "pull")
    sink.connect(back)
    case.skein("push", "--connect", front, "--data", "job").finish()
    assert sink.recv() == [b"job"]
    proxy.stop()


def skein_names_itself(case):
    router, url = libzmq.Socket(case, "router"), case.url("tcp")
    router.bind(url)
    words = ["--routing-id", "worker-7", "--data", "ready", "--dialect", "zmtp"]
    skein = case.skein("dealer", "--connect", url, *words)
    assert router.recv() == [b"worker-7", b"ready"]
    router.send(b"worker-7", b"job")
    assert skein.finish() == ["job"]


def skein_waits_for_a_slow_worker(case):
    """libzmq stops reading at 1,000 messages, and on ipc:// drops the rest if the sender closes."""
    worker = libzmq.Socket(case, "pull")
    skein = link(case, "ipc", False, worker, "push", "--data", "x" * 20, "--count", 3000)
    worker.recv()
    with contextlib.suppress(subprocess.TimeoutExpired):
        assert skein.child.wait(timeout=1) is None, "it closed too early"
    for _ in range(2999):
        worker.recv()
    skein.finish()


SHAPES = [
    (skein_requests, "rep"),
    (skein_requests, "router"),
    (skein_replies, "rep"),
    (skein_replies, "router"),
    (skein_publishes,),
    (skein_subscribes,),
    (skein_pushes,),
    (skein_pulls,),
    (both_send, "pair", "pair"),
    (both_send, "dealer", "router"),
    (both_send, "dealer", "dealer"),
    (skein_routes,),
]
programs.run(
    [
        (shape[0], transport, listens, *shape[1:])
        for shape, transport, listens in itertools.product(SHAPES, ["tcp", "ipc"], [True, False])
    ]
    + [(proxies_requests,), (proxies_publications,), (proxies_jobs,)]
    + [(skein_names_itself,), (skein_waits_for_a_slow_worker,)]
    + [(secure_skein_server, mechanism) for mechanism in ["plain", "curve"]]
    + [(secure_zmq_server, *row) for row in itertools.product(["plain", "curve"], [True, False])]
)
