# SPDX-License-Identifier: Apache-2.0
"""`skein msg` against itself, and the examples. Usage: tool_test.py SKEIN [FUNCTION...]"""

import contextlib
import http.client
import json
import signal
import socket
import struct
import sys
from pathlib import Path

import programs
from harness import until

WAIT = ["--timeout-ms", 30000]


def refuses(case, hint, *words):
    program = case.skein(*words)
    assert program.finish(64) == [] and hint in program.errors, program.errors


def nobody_listens(case, mode):
    url = case.url("tcp")
    program = case.skein(mode, "--connect", url, "--data", "x", "--timeout-ms", 100)
    assert program.finish(1) == [] and "timed out" in program.errors, program.errors


def lines_are_requests(case, dialect):
    server, url = case.listen("rep")
    text = b"\xef\xbb\xbfone\r\n\ntwo\xff\nlast"
    client = case.skein("req", "--connect", url, "--dialect", dialect, *WAIT, stdin=text)
    assert client.finish() == ["one", "", "two\udcff", "last"]
    assert len(server.stop()) == 4


def whole_input_is_one_message(case):
    receiver, url = case.listen("pull", "--json", "--count", 2)
    body = b"\xef\xbb\xbf" + b"\xff\0\r\n" * 5000
    push = ["push", "--connect", url, "--whole", *WAIT]
    too_big = case.skein(*push, "--max-message", 1000, stdin=body)
    assert too_big.finish(1) == [] and "--max-message" in too_big.errors, too_big.errors
    case.skein(*push, stdin=body).finish()
    assert json.loads(receiver.line())["body_hex"] == body.hex()
    refuses(case, "not both", *push, "--data", "x")
    refuses(case, "--whole is only", "rep", "--connect", url, "--whole")
    receiver.stop()


def a_proxy_has_limits_and_metrics(case):
    words = ["proxy", "xsub-xpub", "--back-listen", "tcp://127.0.0.1:0"]
    dialing = [*words, "--connect", case.url("tcp")]
    refuses(case, "must exceed", *dialing, "--heartbeat-ms", 9, "--heartbeat-timeout-ms", 9)
    refuses(case, "needs heartbeats", *dialing, "--heartbeat-ms", 0, "--heartbeat-timeout-ms", 9)
    refuses(case, "--metrics", *dialing, "--metrics", "nowhere")
    refuses(case, "only for pub", "pull", "--listen", "ipc://*", "--max-last-value-bytes", "1M")
    limits = ["--max-peer-send-bytes", "64K", "--max-send-bytes", "1M", "--max-recv-bytes", "1M",
              "--max-peer-recv-bytes", "64K", "--max-last-value-bytes", "1M"]
    proxy, front = case.listen(*words, *limits, "--metrics", "127.0.0.1:0", "--heartbeat-ms", 0)
    back, port = (proxy.error_line().split()[-1] for _ in range(2))
    # An SP subscriber that reads nothing.
    with socket.socket() as stuck:
        stuck.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
        stuck.connect(("127.0.0.1", int(back.rpartition(":")[2])))
        stuck.sendall(b"\0SP\0\0\x21\0\0")
        lines = (b"x" * 1000 + b"\n") * 3000  # which the default queue would hold
        case.skein("pub", "--connect", front, "--topic", "t", *WAIT, stdin=lines).finish()
        until(lambda: metric(port, "dropped_total", "xpub", "oldest") > 0, "a drop")
        assert metric(port, "send_queue_bytes", "xpub") < 128 << 10
    proxy.stop()


def metric(port, name, *labels):
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", int(port))) as connection:
        connection.request("GET", "/metrics")
        lines = connection.getresponse().read().decode().splitlines()
    return sum(float(line.split()[-1]) for line in lines
               if line.startswith(f"skein_msg_{name}{{") and all(label in line for label in labels))


def a_proxy_notices_a_silent_worker(case):
    proxy, _ = case.listen("proxy", "pull-push", "--back-listen", "tcp://127.0.0.1:0",
                           "--metrics", "127.0.0.1:0", "--heartbeat-ms", 2,
                           "--heartbeat-timeout-ms", 500)
    back, port = (proxy.error_line().split()[-1] for _ in range(2))
    worker = case.skein("pull", "--connect", back)
    until(lambda: metric(port, "sent_bytes_total") > 2000, "far more heartbeats than by default")
    worker.child.send_signal(signal.SIGSTOP)
    until(lambda: metric(port, "heartbeat_failures_total") > 0, "the timeout")
    proxy.stop()


def a_proxy_passes_a_hung_worker_over(case):
    refuses(case, "only for req", "rep", "--listen", "ipc://*", "--max-peer-outstanding", 1)
    proxy, front = case.listen("proxy", "router-dealer", "--back-listen", "tcp://127.0.0.1:0",
                               "--max-peer-outstanding", 1, "--heartbeat-ms", 0)
    back = proxy.error_line().split()[-1]
    # An SP replier that takes one request and never answers.
    with socket.create_connection(("127.0.0.1", int(back.rpartition(":")[2]))) as hung:
        hung.sendall(b"\0SP\0\0\x31\0\0")
        case.skein("req", "--connect", front, "--data", "held", *WAIT)
        seen = b""
        while not seen.endswith(b"held"):
            data = hung.recv(100)
            assert data, "the proxy has closed the connection"
            seen += data
        case.skein("rep", "--connect", back)
        client = case.skein("req", "--connect", front, *WAIT, stdin=b"a\nb\nc\nd\n")
        assert client.finish() == list("abcd")


def json_is_exact(case):
    receiver, url = case.listen("sub", "--topic", "x", "--topic", "a.>", "--json", "--count", 2)
    text = 'é "\\\x1b\n'.encode() + b"\xed\xa0\x80\n"
    case.skein("pub", "--connect", url, "--topic", "a.b", *WAIT, stdin=text).finish()
    first, second = map(json.loads, receiver.finish())
    assert (first["topic"], first["body"], second["body_hex"]) == ("a.b", 'é "\\\x1b', "eda080")


def nothing_is_lost(case, sending, receiving):
    lines = [str(number) for number in range(20000)]
    receiver, url = case.listen(receiving, "--count", len(lines))
    sender = case.skein(sending, "--connect", url, *WAIT, stdin="\n".join(lines).encode())
    with programs.ThreadPoolExecutor(1) as pool:
        sent = pool.submit(sender.finish)
        assert receiver.finish() == lines
        sent.result()


def survey(case):
    surveyor, url = case.listen("survey", "--data", "who?", "--peers", 2, *WAIT)
    for name in "ab":
        case.skein("respond", "--connect", url, "--data", name)
    assert {surveyor.line(), surveyor.line()} == {"a", "b"}
    surveyor.stop()


def both_ways(case, mode):
    left, url = case.listen(mode, "--data", "left", "--count", 2, *WAIT)
    right = case.skein(mode, "--connect", url, "--data", "right", "--count", 2, *WAIT)
    assert (left.finish(), right.finish()) == (["right"] * 2, ["left"] * 2)


def credentials(case, flag, right, wrong):
    server, url = case.listen("rep", flag, right)
    assert case.skein("req", "--connect", url, "--data", "x", flag, right, *WAIT).finish() == ["x"]
    client = case.skein("req", "--connect", url, "--data", "y", flag, wrong, *WAIT)
    assert client.finish(1) == [] and "refused" in client.errors, client.errors
    case.skein("req", "--connect", url, "--data", "z", "--timeout-ms", 200).finish(1)
    assert server.stop() == ["x"]


def stalled_subscriber_is_dropped(case):
    words = ["--topic", "t", "--data", "x" * 50000, "--timeout-ms", 500]
    publisher, url = case.listen("pub", *words, "--peers", 0, "--interval-ms", 1, "--count", 0)
    stalled = case.enter_context(socket.create_connection(("127.0.0.1", url.split(":")[-1])))
    stalled.sendall(struct.pack(">BBH9sQII", 3, 0, 9, b"MSG.SUB.t", 0, 0, 0))
    assert "stopped reading" in publisher.error_line()
    publisher.stop()


def a_refused_message_fails(case, mode, protocol):
    server = case.enter_context(socket.create_server(("127.0.0.1", 0)))
    url = f"tcp://127.0.0.1:{server.getsockname()[1]}"
    sender = case.skein(mode, "--connect", url, "--dialect", "sp", "--data", "job", *WAIT)
    with server.accept()[0] as peer:
        peer.sendall(struct.pack(">4sHH", b"\0SP\0", protocol, 0))
        peer.recv(8, socket.MSG_WAITALL)
        peer.recv(1)  # closing with the rest unread resets the connection
    assert sender.finish(1) == [] and "may not have arrived: 1" in sender.errors, sender.errors


def restarts_right_after_a_kill(case, transport):
    url = case.url(transport)
    for _ in range(3):
        program, _ = case.listen("pull", url=url)
        program.child.kill()
        program.child.wait()


def unread_jobs_are_reported(case):
    receiver, url = case.listen("pull", "--count", 1)
    host, port = url.removeprefix("tcp://").split(":")
    with socket.create_connection((host, int(port))) as push:
        push.sendall(b"\0SP\0\0\x50\0\0" + (struct.pack(">Q", 1) + b"x") * 4)
        assert receiver.finish() == ["x"]
    assert "discarded unread: 3" in receiver.errors, receiver.errors


def data_may_be_empty(case):
    server, url = case.listen("rep", "--data", "")
    assert case.skein("req", "--connect", url, "--data", "", *WAIT).finish() == [""]
    assert server.stop() == [""]


def quic_restart_resets(case):
    url = case.url("quic")
    publish = ["pub", "--listen", url, "--interval-ms", 20, "--data"]
    first = case.skein(*publish, "first")
    if "listening on" not in (line := first.error_line()):
        assert "build" in line or "not supported" in line, line
        return
    subscriber = case.skein("sub", "--connect", url, "--tls-insecure")
    assert subscriber.line() == "first"
    first.child.kill()
    first.child.wait()
    case.skein(*publish, "second")
    while subscriber.line() != "second":
        pass
    subscriber.stop()
    assert subscriber.errors == "", subscriber.errors  # a heartbeat's timeout would be reported


def bench_requests(case):
    _, url = case.listen("bench", "rep")
    shape = ["--size", 100, "--outstanding", 300, "--count", 2000, "--json", *WAIT]
    result = json.loads(case.skein("bench", "req", "--connect", url, *shape).finish()[0])
    assert (result["count"], result["size"]) == (2000, 100)
    assert result["per_sec"] > 0 and 0 < result["p50_us"] <= result["p99_us"]


def bench_one_way(case, sending, receiving):
    sender, url = case.listen("bench", sending, "--count", 5000, "--size", "4K", *WAIT)
    result = json.loads(case.skein("bench", receiving, "--connect", url, "--json").finish()[0])
    assert (result["count"], result["size"], result["lost"]) == (5000, 4096, 0), result
    assert "5000 messages" in sender.finish()[0]


def example(case, name, *expected):
    words = [case.listen("rep")[1]] if name == "client" else []
    program = case.start(Path(sys.argv[1]).parent / "examples" / f"msg_{name}", *words)
    lines = program.finish()
    # On a busy machine, responses may come after the survey's second.
    assert lines == list(expected) or (name == "survey" and lines[-1] == expected[-1]), lines


def limits_are_named_on_both_sides(case):
    flags = "--max-subscriptions", 1, "--ipc-mode", 604, "--data", "x", "--interval-ms", 100
    publisher, url = case.listen("pub", *flags, url=case.url("ipc"))
    assert Path(url.removeprefix("ipc://")).stat().st_mode & 0o777 == 0o604
    subscriber = case.skein("sub", "--connect", url, "--topic", "a", "--topic", "b")
    for line in publisher.error_line(), subscriber.error_line():
        assert '"b"' in line and "--max-subscriptions" in line, line
    _, url = case.listen("pull", "--max-message", 3)
    sender = case.skein("push", "--connect", url, "--data", "four", *WAIT)
    assert sender.finish(1) == [] and "message_bytes_max is 3" in sender.errors, sender.errors


programs.run(
    [
        (refuses, "one mode"),
        (refuses, "one mode", "reqq", "--connect", "tcp://127.0.0.1:1"),
        (refuses, "--connect URL or --listen URL", "req"),
        (refuses, "tcp://", "req", "--connect", "127.0.0.1:1"),
        (refuses, "msg|sp|zmtp", "req", "--dialect", "nng"),
        (refuses, "only for pub and sub", "push", "--listen", "inproc://x", "--topic", "t"),
        (refuses, "last token", "sub", "--listen", "inproc://x", "--topic", "a.>.b"),
        *[(nobody_listens, mode) for mode in ["req", "push", "pub", "pair"]],
        *[(lines_are_requests, dialect) for dialect in ["msg", "sp", "zmtp"]],
        (whole_input_is_one_message,),
        (json_is_exact,),
        (limits_are_named_on_both_sides,),
        (refuses, "only for listening at ipc", "pull", "--listen", "inproc://x", "--ipc-mode", 600),
        (nothing_is_lost, "push", "pull"),
        (nothing_is_lost, "pub", "sub"),
        (a_proxy_has_limits_and_metrics,),
        (a_proxy_notices_a_silent_worker,),
        (a_proxy_passes_a_hung_worker_over,),
        (survey,),
        (both_ways, "pair"),
        (both_ways, "bus"),
        (credentials, "--token", "right", "wrong"),
        (credentials, "--secret", "right", "wrong"),
        (credentials, "--plain", "ada:right", "ada:wrong"),
        (stalled_subscriber_is_dropped,),
        (a_refused_message_fails, "push", 0x51),
        (a_refused_message_fails, "pair", 0x11),
        (restarts_right_after_a_kill, "tcp"),
        (restarts_right_after_a_kill, "ipc"),
        (unread_jobs_are_reported,),
        (data_may_be_empty,),
        (quic_restart_resets,),
        (bench_requests,),
        (bench_one_way, "pub", "sub"),
        (bench_one_way, "push", "pull"),
        (example, "client", "hello"),
        (example, "request", "request 3 succeeded: three", "request 2 failed: the request is empty",
         "request 1 succeeded: one"),
        (example, "publish", "prices.tea is 4", "prices.coffee is 5"),
        (example, "pipeline", "the sum of the squares is 333833500"),
        (example, "survey", "north is ready", "south is ready", "the survey is over"),
        (example, "pair", "left heard from right", "right heard from left"),
        (example, "bus", "member 1 got: hello from member 0", "member 2 got: hello from member 0"),
        (example, "router", "order: build docs", "progress: started", "progress: finished"),
    ]
)  # fmt: skip
