#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: in ZeroMQ's usual patterns Skein delivers everything that libzmq delivers.

Each pattern runs with libzmq in every role, with Skein in each single role, and with Skein in all,
under slow readers, idle spells, restarts and orderly closes. Every run must have libzmq's result,
and each Skein socket's counters must agree with what the program sent and received.

    differential_test.py short|long [PATTERN...]     (SKEIN_LIBRARY names the library)
"""

import contextlib
import os
import sys
import threading
import time
import warnings
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import programs

try:
    import zmq
except ImportError:
    print("this test needs python3-zmq")
    sys.exit(programs.SKIP)

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "bindings/python"))

import skein  # noqa: E402

LONG = sys.argv[1] == "long"
WAIT = programs.PATIENCE_SECONDS * (4 if LONG else 1)
# The long form has the default heartbeats, and pauses beyond their timeout. The short form has
# quick heartbeats, with a timeout that a busy machine cannot reach.
PAUSE = 17 if LONG else 0.5
HEARTBEATS = {} if LONG else {"heartbeat": 0.1, "heartbeat_timeout": WAIT}
# By default these send no heartbeats, like libzmq's here: one that crosses the sender's close makes
# its kernel discard the last messages. A busy machine would let that happen with quick ones.
RECEIVERS = ("pull", "sub", "xsub")
JOB_COUNT = 20000 if LONG else 3000
FILLER = bytes(1000)


class Zmq:
    """A socket with a context of its own, so that closing waits as a program's end does."""

    def __init__(self, kind, prefix=None, name=None):
        self.context = zmq.Context()
        self.socket = self.context.socket(getattr(zmq, kind.upper()))
        self.socket.linger = self.socket.sndtimeo = WAIT * 1000
        if "sub" in kind:  # or closing would wait to tell a departed publisher its subscriptions
            self.socket.linger = 0
        if "pub" in kind:  # neither library may drop publications, or results would vary
            self.socket.sndhwm = 0
        if prefix is not None:
            self.socket.subscribe(prefix)
        if name:
            self.socket.routing_id = name
        self.connect, self.listen = self.socket.connect, self.socket.bind
        self.send = self.socket.send_multipart

    def recv(self, timeout=WAIT):
        return self.socket.recv_multipart() if self.socket.poll(timeout * 1000) else None

    def close(self, wait=True):
        if not self.context.closed:
            self.socket.close(None if wait else 0)
            self.context.term()

    def ready(self, others):
        ready = zmq.select([each.socket for each in (self, *others)], [], [], WAIT)[0]
        return [each for each in (self, *others) if each.socket in ready]


class Skein:
    def __init__(self, kind, prefix=None, name=None):
        self.kind, self.sent, self.received, self.report = kind, 0, 0, None
        self.socket = skein.Socket(
            kind,
            linger=WAIT,
            timeout=WAIT,
            raw=kind == "router",
            prefix_topics=True,
            routing_id=name,
            overflow="block" if "pub" in kind else "drop-oldest",
            **({} if kind in RECEIVERS else HEARTBEATS),
        )
        if prefix is not None:
            self.socket.subscribe(prefix)
        self.listen = self.socket.listen

    def connect(self, url):
        self.socket.connect(url, dialect="zmtp")

    def send(self, frames):
        self.socket.send_multipart(frames, timeout=WAIT)
        self.sent += 1

    def recv(self, timeout=WAIT):
        try:
            message = self.socket.recv(timeout=timeout)
        except skein.Timeout:
            return None
        self.received += message.error is None
        return None if message.error else message.frames

    def close(self, wait=True):
        if self.report:
            return
        self.report = report = self.socket.close(timeout=None if wait else 0, warn=False)
        stats = report.stats
        if wait and self.kind != "rep":  # whose client may have given up
            assert (report.unsent, report.unconfirmed) == (0, 0), (self.kind, report, stats)
        if wait and self.kind in ("push", "pull", "router", "rep", "sub"):
            assert stats.sent == self.sent, (self.kind, self.sent, stats)
            assert not stats.drops or self.kind == "rep", (self.kind, stats)
            assert stats.received == self.received + report.unread, (self.kind, report, stats)

    def ready(self, others):
        poller, sockets = skein.Poller(), {each.socket: each for each in (self, *others)}
        for socket in sockets:
            poller.register(socket)
        return [sockets[socket] for socket, _ in poller.poll(WAIT)]


class Run:
    """The roles of one pattern, each in a thread and with its own library."""

    def __init__(self, case, transport, skein_roles):
        self.case, self.transport, self.skein_roles = case, transport, skein_roles
        self.pool = case.enter_context(ThreadPoolExecutor(16))

    def url(self):
        return self.case.url(self.transport)

    def start(self, function, *arguments):
        return self.pool.submit(function, *arguments)

    @contextlib.contextmanager
    def socket(self, role, kind, listen=None, connect=None, **options):
        socket = (Skein if role in self.skein_roles else Zmq)(kind, **options)
        try:
            socket.listen(listen) if listen else socket.connect(connect)
            yield socket
            socket.close()
        finally:
            socket.close(wait=False)


def lazy_pirate(run):
    """A client asks again on a new socket until it is answered. The client idles, and the server
    restarts with a request in its hands."""
    url, done = run.url(), threading.Event()
    questions, answers = [b"%d" % number for number in range(30)], []

    def serve():
        with run.socket("server", "rep", listen=url) as server:
            while (request := server.recv()) != [b"20"]:
                server.send([*request, b"done"])
        time.sleep(PAUSE)
        with run.socket("server", "rep", listen=url) as server:
            while not done.is_set():
                if request := server.recv(0.05):
                    server.send([*request, b"done"])

    def ask(client, question):
        client.send([question])
        return client.recv(1)

    server, end = run.start(serve), time.monotonic() + WAIT
    run.case.callback(done.set)
    while len(answers) < len(questions) and time.monotonic() < end:
        with run.socket("client", "req", connect=url) as client:
            while len(answers) < len(questions) and (got := ask(client, questions[len(answers)])):
                answers.append(got)
                time.sleep(PAUSE if len(answers) == 10 else 0)
            client.close(wait=False)
    done.set()
    server.result()
    return answers, [[question, b"done"] for question in questions]


def load_balancer(run):
    """A broker gives each request to a worker that has said it is ready. One worker is slow, and
    one leaves and comes back under the same routing id."""
    front_url, back_url, client_count, count = run.url(), run.url(), 3, JOB_COUNT // 50

    def broker():
        with (
            run.socket("broker", "router", listen=front_url) as front,
            run.socket("broker", "router", listen=back_url) as back,
        ):
            idle, answered = [], 0
            while answered < client_count * count or len(idle) < 2:
                ready = back.ready([front] if idle else [])
                assert ready, f"the broker is stuck after {answered} replies"
                if back in ready:
                    frames = back.recv()
                    at = frames.index(b"") + 1
                    if frames[at] != b"leaving":
                        idle.append(frames[:at])
                    if frames[at] != b"ready":
                        front.send(frames[at + 1 :])
                        answered += 1
                if front in ready:
                    back.send(idle.pop(0) + front.recv())
            for envelope in idle:
                back.send([*envelope, b"stop"])

    def worker(name, job_count_max, pause):
        for limit in (job_count_max, -1):
            with run.socket("worker", "req", connect=back_url, name=name) as socket:
                socket.send([b"ready"])
                while (job := socket.recv()) != [b"stop"]:
                    time.sleep(pause)
                    limit -= 1
                    socket.send([b"done" if limit else b"leaving", *job, b"ok"])
                    if not limit:
                        break
                else:
                    return
            # libzmq's ROUTER ignores a second peer with an id until it has seen the first one go.
            name += b" again" if "broker" not in run.skein_roles else b""

    def client(name):
        with run.socket("client", "req", connect=front_url) as socket:
            replies = []
            for number in range(count):
                time.sleep(PAUSE if number == count // 2 else 0)
                socket.send([name, b"%d" % number])
                replies.append(socket.recv())
            return replies

    names = [b"client %d" % number for number in range(client_count)]
    others = [run.start(broker), run.start(worker, b"a", 5, 0), run.start(worker, b"b", -1, 0.005)]
    replies = list(run.pool.map(client, names))
    for other in others:
        other.result()
    return replies, [[[name, b"%d" % n, b"ok"] for n in range(count)] for name in names]


def pipeline(run):
    """A ventilator sends its jobs before any worker is there and closes, twice. The workers and the
    sink are slow at first, so senders close while their messages are still on the way."""
    jobs_url, second_url, results_url = run.url(), run.url(), run.url()
    done, seen = threading.Event(), Counter()

    def ventilator():
        for numbers in (range(JOB_COUNT // 2), range(JOB_COUNT // 2, JOB_COUNT)):
            with run.socket("ventilator", "push", connect=jobs_url) as socket:
                socket.connect(second_url)
                for number in numbers:
                    socket.send([b"%d" % number, FILLER])

    def worker(url, pause):
        time.sleep(0.1)
        with (
            run.socket("worker", "pull", listen=url) as jobs,
            run.socket("worker", "push", connect=results_url) as results,
        ):
            time.sleep(pause)
            while not done.is_set():
                if job := jobs.recv(0.05):
                    results.send(job)

    others = [run.start(worker, jobs_url, PAUSE), run.start(worker, second_url, 0)]
    others.append(run.start(ventilator))
    with run.socket("sink", "pull", listen=results_url) as sink:
        try:
            while seen.total() < JOB_COUNT and (result := sink.recv()):
                seen[int(result[0])] += result[1:] == [FILLER]
                time.sleep(PAUSE if len(seen) == 100 else 0)
        finally:
            done.set()
        for other in others:
            other.result()
    return seen, Counter(range(JOB_COUNT))


def publications(run):
    """Publications of one to three parts pass through a proxy to a quick and a slow subscriber,
    with different prefixes. The publisher closes after its last message, and restarts."""
    in_url, out_url = run.url(), run.url()
    prefixes, heard = [b"a", b"ab"], [threading.Event(), threading.Event()]
    greetings = [prefix + b" hello" for prefix in prefixes]
    shapes = [[b"ab"], [b"a", FILLER], [b"abc", b"", FILLER], [b"b", FILLER]]
    sent = [[*shapes[n % 4][:-1], shapes[n % 4][-1] + b" %d" % n] for n in range(JOB_COUNT)]
    halves, stop = [sent[: JOB_COUNT // 2], sent[JOB_COUNT // 2 :]], threading.Event()

    def proxy():
        with (
            run.socket("proxy", "xsub", listen=in_url) as front,
            run.socket("proxy", "xpub", listen=out_url) as back,
            contextlib.ExitStack() as stack,
        ):
            if isinstance(front, Skein):
                forwarding = run.start(skein.proxy, front.socket, back.socket)
                stop.wait()
                front.close()
                return forwarding.result()
            control = [stack.enter_context(front.context.socket(zmq.PAIR)) for _ in range(2)]
            control[0].bind("inproc://control")
            control[1].connect("inproc://control")
            stopper = run.start(lambda: stop.wait() and control[1].send(b"TERMINATE"))
            zmq.proxy_steerable(front.socket, back.socket, None, control[0])
            stopper.result()

    def publisher():
        for round, half in enumerate(halves):
            with run.socket("publisher", "pub", connect=in_url) as socket:
                # A subscription has arrived once its subscriber has heard its own greeting. The
                # second publisher's greetings must also not overtake the first one's messages.
                end = time.monotonic() + WAIT
                while not all(event.wait(0.01) for event in heard) and time.monotonic() < end:
                    for greeting in greetings:
                        socket.send([greeting, b"%d" % round])
                for event in heard:
                    event.clear()
                for frames in half:
                    socket.send(frames)

    def subscriber(index):
        wanted = [[f for f in half if f[0].startswith(prefixes[index])] for half in halves]
        got, greeted = [], -1
        # The shorter prefix subscribes last, because it would let both greetings through.
        assert index == 1 or heard[1].wait(WAIT)
        with run.socket("subscriber", "sub", connect=out_url, prefix=prefixes[index]) as socket:
            while len(got) < len(wanted[0] + wanted[1]) and (frames := socket.recv()):
                if frames[0] not in greetings:
                    got.append(frames)
                    time.sleep(PAUSE if index == 0 and len(got) == 10 else 0)
                elif frames[0] != greetings[index]:
                    continue
                elif greeted < (round := int(frames[1])) and len(got) >= round * len(wanted[0]):
                    greeted = round
                    heard[index].set()
        return got, wanted[0] + wanted[1]

    others = [run.start(proxy), run.start(publisher)]
    try:
        results = list(run.pool.map(subscriber, range(2)))
        others.pop().result()
    finally:
        stop.set()
    others.pop().result()
    return [got for got, _ in results], [wanted for _, wanted in results]


def overflow(case, transport):
    """Where both libraries drop publications for a subscriber that does not read, Skein counts
    exactly those that do not arrive."""
    url, count, received = case.url(transport), 4000, 0
    publisher = case.enter_context(skein.Socket("pub", linger=WAIT, **HEARTBEATS))
    subscriber = Zmq("sub", prefix=b"")
    case.callback(subscriber.close)
    publisher.listen(url)
    subscriber.connect(url)
    publisher.wait_subscribers("", timeout=WAIT)
    for _ in range(count):
        publisher.send(FILLER * 16)
    publisher.send(b"last")
    while (frames := subscriber.recv()) not in (None, [b"last"]):
        received += 1
    stats = publisher.close().stats
    assert frames and stats.sent == count + 1, stats
    assert stats.drops == {"oldest": count - received}, (received, stats)


ROLES = {
    lazy_pirate: ["client", "server"],
    load_balancer: ["client", "broker", "worker"],
    pipeline: ["ventilator", "worker", "sink"],
    publications: ["publisher", "proxy", "subscriber"],
}


def first_difference(got, wanted):
    got, wanted = (str(each).replace(repr(FILLER)[2:-1], "...") for each in (got, wanted))
    at = max(len(os.path.commonprefix([got, wanted])) - 60, 0)
    return f"{got[at : at + 300]} instead of {wanted[at : at + 300]}"


def main():
    warnings.simplefilter("error", skein.UnsentWarning)
    cases = [(overflow, "tcp")]
    for pattern, roles in ROLES.items():

        def compare(case, transport, skein_roles, pattern=pattern):
            got, wanted = pattern(Run(case, transport, skein_roles))
            assert got == wanted, first_difference(got, wanted)

        compare.__name__ = pattern.__name__
        for transport in ["tcp", "ipc"] if LONG else ["tcp"]:
            cases += [(compare, transport, some) for some in [[], *([r] for r in roles), roles]]
    # A role that waits for a failed one must not keep the test from ending.
    watchdog = threading.Timer(WAIT * 8, os._exit, [1])
    watchdog.daemon = True
    watchdog.start()
    programs.run(cases, at_once=10 if LONG else 4)


main()
