#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A vanished machine is noticed within four heartbeats, and a slow worker keeps its connection.

The test runs in a network namespace of its own, where a packet filter makes ports vanish. All
situations run side by side, with the default heartbeat of 5 s.
"""
import concurrent.futures
import os
import pathlib
import socket
import subprocess
import sys
import threading
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "bindings/python"))
SKIP = 77
JOB = bytes(1000)
# Four heartbeats, and time for a busy machine. TCP alone would need minutes.
NOTICED_S = 20 + 10
# By then TCP probes a full window only every 25 s.
STALL_S = 30


def vanish(port):
    rules = (f"table inet lost{port} {{\nchain input {{\ntype filter hook input priority 0\n"
             f"tcp dport {port} drop\ntcp sport {port} drop\n}}\n}}\n")
    subprocess.run(["nft", "-f", "-"], input=rules.encode(), check=True)


def listener(pattern, scheme="tcp", **options):
    own = skein.Socket(pattern, **options)
    url = own.listen(f"{scheme}://127.0.0.1:0")
    return own, url, int(url.split(":")[2].split("/")[0])


def fill(sender):
    count = 0
    try:
        while True:
            sender.send(JOB, timeout=1)
            count += 1
    except skein.Timeout:
        return count


def expect_noticed(own, port, meanwhile=lambda: None):
    assert own.stats().peers == 1, "a peer that was alive lost its connection"
    vanish(port)
    start = time.monotonic()
    while own.stats().peers > 0:
        assert time.monotonic() - start < NOTICED_S, "the vanished peer is still connected"
        meanwhile()
        time.sleep(0.2)
    return f"noticed after {time.monotonic() - start:.0f} s"


def skein_worker_with_a_backlog(stall_s, scheme="tcp"):
    push, url, port = listener("push", scheme)
    pull = skein.Socket("pull")
    pull.connect(url)
    push.wait_peers(1, timeout=60)
    fill(push)
    time.sleep(stall_s)
    return expect_noticed(push, port)


def sender_of_a_worker_with_a_backlog():
    pull, url, port = listener("pull", peer_recv_bytes_max=1)
    push = skein.Socket("push")
    push.connect(url)
    for _ in range(1000):
        push.send(b"job")
    push.flush()
    time.sleep(3)
    result = expect_noticed(pull, port)
    for _ in range(1000):
        pull.recv(timeout=60)
    return result


def zeromq_worker_that_keeps_up():
    push, url, port = listener("push")
    pull = zmq.Context.instance().socket(zmq.PULL)
    pull.connect(url)
    push.send(JOB)
    pull.recv()
    return expect_noticed(push, port, lambda: push.send(JOB))


def idle_zeromq_sender():
    pull, url, port = listener("pull")
    push = zmq.Context.instance().socket(zmq.PUSH)
    push.connect(url)
    push.send(JOB)
    pull.recv(timeout=60)
    return expect_noticed(pull, port)


def expect_kept(push, receive):
    push.wait_peers(1, timeout=60)
    count = fill(push)
    time.sleep(STALL_S + NOTICED_S - 5)
    assert push.stats().peers == 1 and not push.last_error()
    for _ in range(count):
        receive()
    return "kept"


def slow_zeromq_worker():
    push, url, _ = listener("push")
    pull = zmq.Context.instance().socket(zmq.PULL)
    pull.rcvtimeo = 60000
    pull.connect(url)
    return expect_kept(push, pull.recv)


def slow_worker_behind_a_relay():
    """A relay that terminates TCP does not pass the worker's keepalives on."""
    def copy(source, sink):
        while data := source.recv(65536):
            sink.sendall(data)

    push, _, port = listener("push")
    relay = socket.create_server(("127.0.0.1", 0))
    pull = skein.Socket("pull")
    pull.connect(f"tcp://127.0.0.1:{relay.getsockname()[1]}")
    ends = relay.accept()[0], socket.create_connection(("127.0.0.1", port))
    for pair in ends, ends[::-1]:
        threading.Thread(target=copy, args=pair, daemon=True).start()
    return expect_kept(push, lambda: pull.recv(timeout=60))


def sender_that_has_closed():
    """Its kernel still holds jobs, which any byte from the worker would make it discard."""
    pull, url, _ = listener("pull", peer_recv_bytes_max=1)
    push = skein.Socket("push", linger=1)
    push.connect(url)
    for _ in range(400):
        push.send(JOB)
    push.flush(timeout=60)
    time.sleep(3)
    push.close(warn=False)
    time.sleep(STALL_S)
    for _ in range(400):
        pull.recv(timeout=60)
    return "nothing lost"


def main():
    cases = [(skein_worker_with_a_backlog, 0), (skein_worker_with_a_backlog, STALL_S),
             (skein_worker_with_a_backlog, STALL_S, "ws"), (sender_of_a_worker_with_a_backlog,),
             (zeromq_worker_that_keeps_up,), (idle_zeromq_sender,), (slow_zeromq_worker,),
             (slow_worker_behind_a_relay,), (sender_that_has_closed,)]
    with concurrent.futures.ThreadPoolExecutor(len(cases)) as threads:
        futures = [threads.submit(*case) for case in cases]
    for case, future in zip(cases, futures):
        print(case[0].__name__, *case[1:], repr(future.exception() or future.result()), flush=True)
    os._exit(any(future.exception() for future in futures))  # vanished peers cannot be closed well


if sys.argv[1:] != ["inside"]:
    namespace = ["unshare", "-rn", "sh", "-c", 'ip link set lo up && exec "$@"', "sh"]
    probe = [*namespace, "nft", "add", "table", "inet", "probe"]
    if subprocess.run(probe, check=False).returncode != 0:
        print("SKIP: cannot filter packets in a network namespace")
        sys.exit(SKIP)
    for python in sys.executable, "/usr/bin/python3":
        if subprocess.run([python, "-c", "import zmq"], capture_output=True, check=False).returncode == 0:
            os.execvp("unshare", [*namespace, python, "-B", __file__, "inside"])
    print("SKIP: pyzmq is not installed")
    sys.exit(SKIP)

import skein  # noqa: E402
import zmq  # noqa: E402

main()
