# SPDX-License-Identifier: Apache-2.0
"""The Python module over the shared library that SKEIN_LIBRARY names."""

import asyncio
import contextlib
import ctypes
import errno
import gc
import io
import math
import os
import pickle
import queue
import signal
import subprocess
import sys
import tempfile
import threading
import time
import unittest
import warnings
from pathlib import Path
from socket import create_connection

import skein
import skein.asyncio
from skein import Socket, _abi

WAIT = 60
ANY = "tcp://127.0.0.1:0"
HERE = Path(__file__).resolve().parent


class Fixture(unittest.TestCase):
    def open(self, pattern, **options):
        socket = Socket(pattern, **options)
        self.addCleanup(socket.close, timeout=0, warn=False)
        return socket

    def linked(self, server, client, **credentials):
        a, b = self.open(server), self.open(client, timeout=WAIT)
        b.connect(a.listen(ANY, **credentials), **credentials)
        return a, b

    def background(self, function, *arguments):
        thread = threading.Thread(target=function, args=arguments, daemon=True)
        thread.start()
        return thread


class SkeinTest(Fixture):
    def test_the_extension_module_makes_the_same_messages(self):
        built = Path(os.environ["SKEIN_LIBRARY"]).with_name("_speedups.abi3.so").exists()
        wanted = built and os.environ.get("SKEIN_PYTHON_SPEEDUPS") != "no"
        self.assertEqual(bool(skein._fast.speedups), wanted)
        names = "body topic routing_id parts peer identity tag gap reconnected last error frames"
        for pair in ("sub", "pub"), ("rep", "req"):
            receiver, sender = self.linked(*pair, security=skein.Challenge(b"secret", "ada"))
            if sender.pattern == "pub":
                receiver.subscribe()
                sender.wait_subscribers(b"t\xff", timeout=WAIT)
            seen = []
            for receiver._address in receiver._address, None:
                if sender.pattern == "pub":
                    sender.publish(b"t\xff", b"a\0b")
                else:
                    sender.send(b"a\0b")
                message = receiver.recv()
                seen.append([getattr(message, name) for name in names.split()])
                if sender.pattern == "req":
                    receiver.send(b"")
                    self.assertEqual(sender.recv().body, b"")
                    self.assertRaises(skein.Error, receiver.send, b"again")
            self.assertEqual(seen[0], seen[1])
            self.assertEqual(seen[0][0], b"a\0b")

    def test_the_structs_match_the_headers(self):
        headers = ("msg_auth", "msg_quic", "unstable/msg_thread", "msg_tls")
        lines = [f"#include <skein/{name}.h>" for name in headers]
        facts = [
            f"SKEIN_{name} == {value}u"
            for name, value in vars(_abi).items()
            if name.startswith(("E", "MSG_", "NEVER"))
        ]
        facts.append(f"SKEIN_MSG_DROP_COUNT == {_abi.DROP_COUNT}")
        for name, kind in vars(_abi).items():
            if hasattr(kind, "_fields_"):
                name = "skein_" + name.removeprefix("skein_")
                fields = [field for field, _ in kind._fields_]
                relation = "<=" if "_rest" in fields else "=="
                facts.append(f"sizeof(struct {name}) {relation} {ctypes.sizeof(kind)}")
                facts += [
                    f"offsetof(struct {name}, {field}) == {getattr(kind, field).offset}"
                    for field in fields
                    if field != "_rest"
                ]
        lines += [f'_Static_assert({fact}, "{fact}");' for fact in facts]
        include = Path(__file__).resolve().parents[2] / "include"
        words = ["cc", "-fsyntax-only", f"-I{include}", "-xc", "-"]
        subprocess.run(words, input="\n".join(lines), text=True, check=True)

    def test_errors(self):
        with self.assertRaisesRegex(ValueError, "use one of req"):
            Socket("request")
        with Socket("pull") as socket:
            with self.assertRaisesRegex(skein.Error, "tcp://"):
                socket.connect("localhost:1")
            with self.assertRaises(TimeoutError):
                socket.recv(timeout=0.01)
            with self.assertRaises(skein.Error):
                socket.send(b"the wrong way")
            with self.assertRaises(TypeError):
                socket.send(5)
        with self.assertRaises(skein.Closed):
            socket.recv()

    def test_requests_from_threads(self):
        server, client = self.linked("rep", "req", secret="between us")

        def serve():
            for request in server:
                errors = {b"bad": True, b"busy": errno.EBUSY, b"wrong": errno.ERANGE}
                server.reply(request, request.body.upper(), error=errors.get(request.body, False))

        thread = threading.Thread(target=serve)
        thread.start()
        self.assertEqual(client.request(bytearray(b"a\0b")).body, b"A\0B")
        for text, expected in (
            ("bad", (None, None, False)),
            ("busy", (errno.EBUSY, "EBUSY", True)),
            ("wrong", (errno.ERANGE, "ERANGE", False)),
        ):
            with self.assertRaisesRegex(skein.RemoteError, text.upper()) as caught:
                client.request(text)
            error = pickle.loads(pickle.dumps(caught.exception))
            self.assertEqual(error.code, errno.EREMOTEIO)
            self.assertEqual((error.remote_code, error.remote_name, error.is_temporary), expected)
        self.assertTrue(skein.Timeout(_abi.ETIMEDOUT, "").is_temporary)
        self.assertFalse(skein.Error(_abi.ETOOBIG, "").is_temporary)
        client.send("tagged", tag=7)
        self.assertEqual(client.recv(timeout=WAIT).tag, 7)
        server.close()
        thread.join()

    def test_a_dense_feed_gathers_and_loses_nothing(self):
        pub, subs = self.open("pub", gather=0.05), [self.open("sub") for _ in range(4)]
        url = pub.listen(ANY)
        for sub in subs:
            sub.subscribe("t")
            sub.connect(url)
        pub.wait_subscribers("t", len(subs), timeout=WAIT)
        count, end = 0, time.monotonic() + WAIT
        while count - subs[0].stats().received < 8:
            self.assertLess(time.monotonic(), end)
            pub.publish("t", b"%d" % count)
            count += 1
            time.sleep(0.001)
        for number in range(count, count + 2000):  # more than may gather
            pub.publish("t", b"%d" % number)
        pub.close()
        for sub in subs:
            numbers = [sub.recv_json(timeout=WAIT) for _ in range(count + 2000)]
            self.assertEqual(numbers, list(range(count + 2000)))

    def test_publications(self):
        publisher, subscriber = self.linked("pub", "sub", token="sesame")
        subscriber.subscribe("prices.*")
        subscriber.wait_subscribed(timeout=WAIT)
        publisher.publish("weather", "rain")
        publisher.publish("prices.café", "5")
        message = subscriber.recv(timeout=WAIT)
        self.assertEqual((message.topic, message.body), ("prices.café", b"5"))
        self.assertEqual((publisher.stats().sent, publisher.stats().drops), (1, {}))

    def test_parts(self):
        router, dealer = self.linked("router", "dealer")
        dealer.send("a", parts=["", b"c"])
        message = router.recv(timeout=WAIT)
        router.send("back", peer=message.peer)
        self.assertEqual((message.parts, dealer.recv(timeout=WAIT).body), ([b"", b"c"], b"back"))

    def test_close_reports_what_is_unsent(self):
        socket = Socket("push")
        socket.send("nobody is there")
        with self.assertWarnsRegex(skein.UnsentWarning, "1 messages unsent") as caught:
            report = socket.close(timeout=0)
        self.assertEqual((report.unsent, report.stats.drops), (1, {"closed": 1}))
        self.assertEqual(caught.filename, __file__)

    def test_a_fork_opens_its_own_sockets(self):
        with Socket("pull") as inherited:
            url = inherited.listen("tcp://127.0.0.1:0")
            if (pid := os.fork()) == 0:
                try:
                    self.assertRaisesRegex(skein.Closed, "fork", inherited.recv)
                    with Socket("push", linger=WAIT) as socket:
                        socket.connect(url)
                        socket.send("from the child")
                finally:
                    os._exit(0)
            self.assertEqual(inherited.recv(timeout=WAIT).body, b"from the child")
            os.waitpid(pid, 0)

    def test_a_fork_keeps_no_address_in_use(self):
        for first_url in ANY, "ws://127.0.0.1:0/jobs", "ipc://*":
            read_end, write_end = os.pipe()
            with Socket("pull") as first:
                url = first.listen(first_url)
                if (pid := os.fork()) == 0:
                    os.close(write_end)
                    os.read(read_end, 1)
                    os._exit(0)
            try:
                self.assertEqual(self.open("pull").listen(url), url)
            finally:
                os.close(read_end)
                os.close(write_end)
                os.waitpid(pid, 0)

    def test_an_answered_request_is_not_unconfirmed(self):
        code = (
            "import skein; s = skein.Socket('rep'); print(s.listen('tcp://127.0.0.1:0'), flush=1)\n"
            "for request in s: s.reply(request, 'yes')"
        )
        with subprocess.Popen([sys.executable, "-c", code], stdout=-1, cwd=HERE) as server:
            try:
                client = self.open("req")
                client.connect(server.stdout.readline().decode().strip())
                self.assertEqual(client.request("there?", timeout=WAIT).body, b"yes")
                server.send_signal(signal.SIGSTOP)
                self.assertEqual(client.close(timeout=0).unconfirmed, 0)
            finally:
                server.kill()

    def test_a_large_message_names_the_limit(self):
        push = self.open("push", message_bytes_max=10)
        self.assertRaisesRegex(skein.Error, "message_bytes_max", push.send, bytes(11))

    def test_closing_an_endpoint_sends_its_queue(self):
        pull, push = self.open("pull"), self.open("push", linger=WAIT)
        push.connect(url := pull.listen(ANY), dialect="zmtp")
        push.wait_peers(1, timeout=WAIT)
        for number in range(500):
            push.send_json(number)
        push.close_endpoint(url)
        self.assertEqual([pull.recv_json(timeout=WAIT) for _ in range(500)], list(range(500)))

    def test_closing_leaves_the_file_of_a_successor(self):
        with tempfile.TemporaryDirectory() as folder:
            old, new, path = self.open("pull"), self.open("pull"), f"{folder}/s"
            old.listen(f"ipc://{path}")
            made_ns = os.stat(path).st_mtime_ns
            os.unlink(path)
            while os.stat(folder).st_mtime_ns <= made_ns:  # file times are coarse
                os.utime(folder)
            new.listen(f"ipc://{path}")
            old.close()
            self.assertEqual(os.listdir(folder), ["s"])
            new.close()
            self.assertEqual(os.listdir(folder), [])

    def test_bad_options(self):
        for options in [{"linger": -1}, {"heartbeat": math.nan}, {"peer_count_max": 2**32}]:
            self.assertRaisesRegex(ValueError, next(iter(options)), Socket, "pull", **options)
        with self.assertRaisesRegex(skein.Error, "must exceed"):
            Socket("pull", heartbeat=2, heartbeat_timeout=1)
        with self.assertRaisesRegex(ValueError, "raw=True"):
            self.open("router").send_multipart([b"id", b"body"])
        with self.assertRaisesRegex(ValueError, "list"):
            self.open("push").send_multipart(b"body")
        with self.assertRaisesRegex(ValueError, "list"):
            self.open("push").send("body", parts="abc")
        with self.assertRaisesRegex(ValueError, "not be encrypted"):
            self.open("pull").listen(ANY, tls=skein.Tls(self_signed_name="x"))

    def test_a_limit_reaches_the_library(self):
        with self.assertRaisesRegex(skein.Error, "limit"):
            self.open("push", message_bytes_max=3).send("four")

    def test_every_way_of_ending_warns(self):
        start = "s = skein.Socket('push', linger=skein.NO_WAIT); s.send('x')"
        child = (
            f"def f():\n global s; {start}\n"
            "p = multiprocessing.get_context('fork').Process(target=f); p.start(); p.join()"
        )
        for script in [start, start + "; del s; os._exit(0)", start + "; sys.exit()", child]:
            words = [sys.executable, "-Bc", f"import multiprocessing, os, sys, skein\n{script}"]
            ended = subprocess.run(words, cwd=HERE, capture_output=True, text=True, check=True)
            self.assertEqual(ended.stderr.count("1 messages unsent"), 1, script)

    def test_a_failing_program_does_not_wait_for_a_stalled_peer(self):
        start = "s = skein.Socket('push'); s.connect(url); [s.send(b'x' * 10000) for _ in range(50)]"
        pull = self.open("pull", peer_recv_bytes_max=65536)
        head = f"import skein\nurl = '{pull.listen(ANY)}'\n"
        endings = [
            f"{start}\nwith s: 1 / 0",
            f"{start}\ntry: 1 / 0\nfinally: s.close()",
            f"{start}; 1 / 0",
            f"{start}; del s",
        ]
        children = [
            subprocess.Popen([sys.executable, "-Bc", head + ending], cwd=HERE, stderr=-1, text=True)
            for ending in endings
        ]
        for child, ending in zip(children, endings):
            self.addCleanup(child.kill)
            said = child.communicate(timeout=WAIT)[1]
            self.assertIn("UnsentWarning", said, ending)
            self.assertEqual("ZeroDivisionError" in said, "1 / 0" in ending, ending)

    def test_a_collected_socket_waits_for_a_slow_peer(self):
        # For 7 s the peer takes so little that the connection stands still.
        pull = self.open("pull")
        send = "[s.send(b'x' * 1000) for _ in range(4000)]"
        with tempfile.TemporaryDirectory() as folder:
            url = pull.listen(f"ipc://{folder}/jobs")
            script = f"import skein; s = skein.Socket('push'); s.connect('{url}'); {send}; del s"
            words = [sys.executable, "-Bc", script]
            child = subprocess.Popen(words, cwd=HERE, stderr=-1, text=True)
            self.addCleanup(child.kill)
            for i in range(4000):
                pull.recv(timeout=WAIT)
                time.sleep(0.25 if i < 28 else 0)
            self.assertNotIn("UnsentWarning", child.communicate(timeout=WAIT)[1])

    def test_a_complete_close_is_silent(self):
        pull, push = self.linked("pull", "push")
        push.send_json({"a": [1, "é"]})
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            push.close()
        self.assertEqual(pull.recv_json(timeout=WAIT), {"a": [1, "é"]})

    def test_a_rep_answers_with_send(self):
        server, client = self.linked("rep", "req")
        self.assertRaisesRegex(skein.Error, "no request", server.send, "too early")
        client.send_multipart([b"a", b"", b"c"])
        server.send_json(len(server.recv_multipart(timeout=WAIT)))
        self.assertEqual(client.recv_json(timeout=WAIT), 3)
        self.assertRaisesRegex(skein.Error, "no request", server.send, "twice")
        lonely = self.open("req", timeout=0.001)
        lonely.send("anybody?")
        self.assertRaises(skein.Timeout, lonely.recv_multipart)
        lonely.send("still nobody?")
        self.assertRaises(skein.Timeout, lonely.recv_into, bytearray(100000))

    def test_frames_survive_a_proxy_in_each_dialect(self):
        for dialect in ["msg", "zmtp"]:
            xsub, publisher = self.linked("xsub", "pub", dialect=dialect)
            xpub, subscriber = self.linked("xpub", "sub", dialect=dialect)
            proxy = self.background(skein.proxy, xsub, xpub)
            subscriber.subscribe()
            publisher.wait_subscribers("", timeout=WAIT)
            for frames in [[b"one part"], [b"a", b""], [b"\xff", b"b", b"c"], [b"", b"b"]]:
                publisher.send_multipart(frames)
                self.assertEqual(subscriber.recv_multipart(timeout=WAIT), frames, dialect)
            xsub.close()
            proxy.join()

    def test_a_routing_id_outlasts_its_connection(self):
        router = self.open("router")
        url = router.listen(ANY)
        for _ in range(2):
            with Socket("dealer", routing_id=b"w\0\xff") as dealer:
                dealer.connect(url)
                dealer.send("ready")
                message = router.recv(timeout=WAIT)
                self.assertEqual((message.routing_id, message.frames), (b"w\0\xff", [b"ready"]))
                self.assertEqual(
                    router.wait_routing_id(message.routing_id, timeout=0), message.peer
                )
                router.send("job", routing_id=message.routing_id)
                self.assertEqual(dealer.recv(timeout=WAIT).body, b"job")
        router.send("lost", routing_id="nobody")
        router.flush(timeout=WAIT)
        self.assertEqual(router.stats().drops, {"disconnected": 1})

    def run_script(self, script):
        words = [sys.executable, "-Bc", script]
        return subprocess.run(words, cwd=HERE, capture_output=True, check=True, timeout=WAIT)

    def test_daemon_threads_end_quietly(self):
        ended = self.run_script("""if True:
            import atexit, threading
            threads = []
            atexit.register(lambda: [thread.join() for thread in threads])  # after Skein's
            import asyncio, skein, skein.asyncio
            pull, other = skein.Socket("pull"), skein.asyncio.Socket("pull")
            calls = [pull.recv, pull.wait_peers, lambda: pull.recv_into(bytearray(1 << 20))]
            for call in [*calls, lambda: asyncio.run(other.recv())]:
                threads.append(threading.Thread(target=call, daemon=True))
                threads[-1].start()
        """)
        self.assertEqual(ended.stderr, b"")

    def test_a_callback_may_wait_for_the_lock_of_a_sender(self):
        self.run_script("""if True:
            import threading, skein
            lock, entered = threading.Lock(), threading.Event()
            def log(*_):
                entered.set()
                with lock:
                    return "ada"
            for on_event, admit in (None, log), (log, bytes.decode):
                out, client = skein.Socket("pub"), skein.Socket("push")
                server = skein.Socket("pull", on_event=on_event)
                url = server.listen("tcp://127.0.0.1:0", security=skein.Token(admit=admit))
                entered.clear()
                with lock:
                    # connect() needs the library's thread, which the callback may already hold up.
                    threading.Thread(target=client.connect, args=[url], kwargs={"token": "t"}).start()
                    entered.wait()
                    for _ in range(20):
                        out.publish("log", bytes(100000))
                    if on_event:
                        out.flush()
                client.wait_peers()
                out.flush()
                assert out.stats().unmatched == 20
        """)

    def test_refusals_name_their_reason(self):
        events = queue.SimpleQueue()
        pub, sub = self.open("pub", subscription_count_max=1), self.open("sub")
        sub.connect(pub.listen(ANY))
        sub.subscribe("a")
        sub.subscribe("b")
        with self.assertRaisesRegex(skein.Error, '"b".*subscription_count_max is 1'):
            sub.wait_subscribed(timeout=WAIT)
        self.assertEqual(pub.stats().refused_subscriptions, 1)
        router = self.open("router", message_bytes_max=9, on_event=events.put)
        req = self.open("req", timeout=WAIT)
        req.connect(router.listen(ANY))
        router.send("unasked", peer=events.get(timeout=WAIT).peer)
        event = events.get(timeout=WAIT)
        self.assertEqual((event.kind, "unanswered request" in event.text), ("refused", True))
        self.assertEqual(router.stats().drops, {"malformed": 1})
        self.assertRaisesRegex(skein.Error, "message_bytes_max is 9", req.request, bytes(10))

    def test_lent_buffers_and_views_live_long_enough(self):
        pull, push = self.open("pull"), self.open("push")
        data = os.urandom(100000)
        buffer = bytearray(data)
        loan = push.send_multipart([b"", buffer, memoryview(data)[::2]], copy=False)
        self.assertRaises(skein.Timeout, loan.wait, 0)
        self.assertRaises(BufferError, buffer.clear)
        push.connect(pull.listen(ANY))
        frames = pull.recv_multipart(timeout=WAIT, copy=False)
        loan.wait(WAIT)
        buffer.clear()
        for _ in range(5):
            push.send(bytes(150000))
            pull.recv(timeout=WAIT)
        pull.close()
        self.assertEqual(frames, [b"", data, data[::2]])

    def test_recv_into_loses_nothing(self):
        pull, push = self.linked("pull", "push")
        buffer, data = bytearray(200000), os.urandom(200001)
        self.assertRaises(TypeError, pull.recv_into, b"read-only")
        for frames in [data], [b"a", b"b"]:
            push.send_multipart(frames)
            with self.assertRaises(skein.DoesNotFit) as caught:
                pull.recv_into(buffer, timeout=WAIT)
            self.assertEqual(caught.exception.message.frames, frames)
        # An SP pusher that stops within a body, for longer than the receiver waits.
        with create_connection(("127.0.0.1", pull.listen(ANY).rpartition(":")[2])) as peer:
            self.assertRaises(skein.Timeout, pull.recv_into, buffer, timeout=0.001)
            peer.sendall(b"\0SP\0\0\x50\0\0" + (90000).to_bytes(8, "big") + data[:40000])
            self.assertRaises(skein.Timeout, pull.recv_into, buffer, timeout=0.1)
            buffer.clear()
            peer.sendall(data[40000:90000])
            self.assertEqual(pull.recv(timeout=WAIT).body, data[:90000])

    def test_the_poller(self):
        a, b = self.linked("pair", "pair")
        reader, writer = os.pipe()
        poller = skein.Poller()
        with open(reader, "rb") as file, open(writer, "wb", buffering=0) as other_end:
            for source in (a, b, file):
                poller.register(source)
            self.assertEqual(poller.poll(0.001), [])
            b.send("x")
            self.assertEqual(poller.poll(WAIT), [(a, skein.POLLIN)])
            other_end.write(b"x")
            poller.unregister(a)
            poller.register(b, skein.POLLOUT)
            self.assertEqual(poller.poll(), [(b, skein.POLLOUT), (file, skein.POLLIN)])


class SignalTest(Fixture):
    def alarm(self, handler):
        self.addCleanup(signal.signal, signal.SIGALRM, signal.signal(signal.SIGALRM, handler))
        self.addCleanup(signal.setitimer, signal.ITIMER_REAL, 0)

    def test_a_handler_that_raises_ends_each_wait(self):
        self.alarm(signal.default_int_handler)
        req, push = self.open("req", timeout=math.inf), self.open("push", linger=math.inf)
        push.send("x")
        calls = [req.recv, lambda: req.request("?"), push.flush, skein.Poller().poll, push.close]
        with self.assertWarns(skein.UnsentWarning):
            for call in calls:
                with self.assertRaises(KeyboardInterrupt):
                    signal.setitimer(signal.ITIMER_REAL, 0.2 if call == push.close else 0.02)
                    call()

    def test_another_handler_repeats_no_request(self):
        server, client = self.linked("rep", "req")
        signals = queue.SimpleQueue()

        def answer_late():
            request = server.recv()
            for _ in range(5):
                signal.setitimer(signal.ITIMER_REAL, 0.001)
                signals.get()
            server.reply(request, "once")

        self.alarm(lambda *_: signals.put(None))
        self.background(answer_late)
        self.assertEqual((client.request("?").body, client.stats().sent), (b"once", 1))


class SecurityTest(Fixture):
    def identity(self, server, client, url=ANY):
        """The name under which the client is admitted, or None."""
        events = queue.SimpleQueue()
        pull, push = self.open("pull", on_event=events.put), self.open("push")
        push.connect(pull.listen(url, **server), **client)
        push.send("x")
        event = events.get(timeout=WAIT)
        name = pull.recv(timeout=WAIT).identity if event.kind == "connected" else None
        self.assertEqual((event.identity or None, event.error is None), (name, name is not None))
        push.close(timeout=0, warn=False)
        return name

    def test_each_mechanism_admits_and_refuses(self):
        (server_key, server_secret), (key, secret) = skein.curve_keypair(), skein.curve_keypair()
        for server, good, bad, name in [
            (skein.Token(admit={b"t": "ada"}.get), skein.Token("t"), skein.Token("u"), "ada"),
            (
                skein.Challenge(lookup={"ada": "s"}.get),
                skein.Challenge("s", "ada"),
                skein.Challenge("s", "bob"),
                "ada",
            ),
            (
                skein.Plain(admit=lambda *pair: pair == ("ada", "p")),
                skein.Plain("ada", "p"),
                skein.Plain("ada", "q"),
                "ada",
            ),
            (
                skein.Curve(server_secret, admit=key.__eq__),
                skein.Curve(secret, server_key),
                skein.Curve(server_key=server_key),
                key,
            ),
        ]:
            self.assertEqual(self.identity({"security": server}, {"security": good}), name)
            self.assertIsNone(self.identity({"security": server}, {"security": bad}))

    def test_a_failing_callback_refuses(self):
        other = self.open("pull")
        with contextlib.redirect_stderr(io.StringIO()) as printed:
            server = {"security": skein.Plain(admit=lambda *_: other.recv())}
            self.assertIsNone(self.identity(server, {"security": skein.Plain("a", "b")}))
        self.assertIn("a callback must not wait", printed.getvalue())

    def test_a_socket_may_be_collected_within_a_callback(self):
        doomed = [Socket("pull")]
        server = {"security": skein.Token(admit=lambda _: doomed.clear() or "ada")}
        self.assertEqual(self.identity(server, {"token": "t"}), "ada")

    def test_tls(self):
        with tempfile.TemporaryDirectory() as folder:
            pem = Path(folder) / "both.pem"
            subprocess.run(
                ["openssl", "req", "-x509", "-nodes", "-newkey", "ed25519", "-subj", "/CN=ada"]
                + ["-addext", "subjectAltName=DNS:ada,IP:127.0.0.1", "-keyout", pem, "-out", pem],
                check=True,
                capture_output=True,
            )
            mutual, anonymous = {"tls": skein.Tls(pem, ca=pem)}, {"tls": skein.Tls(ca=pem)}
            for scheme in ["tls", "quic"]:
                url = f"{scheme}://127.0.0.1:0"
                self.assertIn("ada", self.identity(mutual, mutual, url))
                by_name = {"tls": skein.Tls(pem, ca=pem, server_name="ada")}
                self.assertIn("ada", self.identity(mutual, by_name, url))
                by_wrong_name = {"tls": skein.Tls(pem, ca=pem, server_name="bob")}
                self.assertIsNone(self.identity(mutual, by_wrong_name, url))
            self.assertIsNone(self.identity(mutual, anonymous, "tls://127.0.0.1:0"))
            refusing = {"tls": skein.Tls(pem, ca=pem, admit=lambda name: False)}
            self.assertIsNone(self.identity(refusing, mutual, "tls://127.0.0.1:0"))
        with self.assertRaisesRegex(skein.Error, "both.pem"):
            self.open("pull").listen("tls://127.0.0.1:0", **mutual)

    def test_a_renewed_certificate_is_reloaded(self):
        def certify(name):
            pem = Path(folder) / name
            subprocess.run(
                ["openssl", "req", "-x509", "-nodes", "-newkey", "ed25519", "-subj", f"/CN={name}"]
                + ["-addext", "subjectAltName=IP:127.0.0.1", "-keyout", pem, "-out", pem],
                check=True,
                capture_output=True,
            )
            return pem

        def connected(ca):
            client = self.open("push")
            for url in urls:
                client.connect(url, tls=skein.Tls(ca=ca))
            client.wait_peers(len(urls), timeout=WAIT)
            return client

        with tempfile.TemporaryDirectory() as folder:
            old, new, live = certify("old"), certify("new"), Path(folder) / "live"
            live.write_bytes(old.read_bytes())
            server = self.open("pull")
            urls = [
                server.listen(f"{scheme}://127.0.0.1:0", tls=skein.Tls(live))
                for scheme in ("tls", "wss", "quic")
            ]
            self.assertFalse(server.reload_tls())
            live.write_text("half a file")
            self.assertRaisesRegex(skein.Error, "live", server.reload_tls)
            early = connected(old)
            live.write_bytes(new.read_bytes())
            self.assertTrue(server.reload_tls())
            connected(new)
            self.assertEqual((early.stats().peers, early.stats().reconnects), (3, 0))

    def test_authorize(self):
        publisher = self.open("pub", authorize=lambda who, access, topic: topic != "secret")
        subscriber = self.open("sub")
        subscriber.connect(publisher.listen(ANY))
        subscriber.subscribe("secret")
        self.assertRaisesRegex(skein.Error, "denied", subscriber.wait_subscribed, timeout=WAIT)


class AsyncioTest(unittest.IsolatedAsyncioTestCase):
    def linked(self, server, client):
        a, b = skein.asyncio.Socket(server), skein.asyncio.Socket(client, timeout=WAIT)
        self.addAsyncCleanup(a.close, timeout=0, warn=False)
        self.addAsyncCleanup(b.close, timeout=0, warn=False)
        b.connect(a.listen(ANY))
        return a, b

    async def test_tasks_send_in_the_order_of_their_start(self):
        for receiving, sending in ("pull", "push"), ("dealer", "router"):
            receiver, sender = self.linked(receiving, sending)
            peer, sends = 0, []
            if sending == "router":
                await receiver.send("hello")
                peer = (await sender.recv(timeout=WAIT)).peer
            for number in range(200):  # more than the queues hold
                body = b"%-100000d" % number
                sends.append(asyncio.create_task(sender.send(body, peer=peer)))
                if number % 50 == 0:
                    await asyncio.sleep(0)
            sends.pop().cancel()
            numbers = [int((await receiver.recv(timeout=WAIT)).body) for _ in sends]
            self.assertEqual(numbers, list(range(199)))
            await asyncio.gather(*sends)

    async def test_cancelled_calls_lose_and_repeat_nothing(self):
        pull, push = self.linked("pull", "push")

        def produce():
            with Socket("push", linger=WAIT) as socket:
                socket.connect(url)
                for number in range(300):
                    socket.send_json(number)
                    time.sleep(0.0005)

        with self.assertRaises(skein.Timeout):
            await pull.recv(timeout=0.001)
        url, numbers, end = pull.listen(ANY), [], time.monotonic() + WAIT
        producer = asyncio.create_task(asyncio.to_thread(produce))
        while len(numbers) < 300 and time.monotonic() < end:
            with contextlib.suppress(asyncio.TimeoutError):
                numbers.append(await asyncio.wait_for(pull.recv_json(), 0.0003))
        await producer
        self.assertEqual(numbers, list(range(300)))

        count = 0
        with contextlib.suppress(asyncio.TimeoutError):
            while True:
                await asyncio.wait_for(push.send(bytes(1 << 18), tag=count), 0.2)
                count += 1
        last = asyncio.create_task(push.send_multipart(["last", "one"]))
        for _ in range(count):
            self.assertEqual(len((await pull.recv()).body), 1 << 18)
        self.assertEqual(await pull.recv_multipart(), [b"last", b"one"])
        await last
        await push.flush()

    async def test_concurrent_requests_get_their_own_replies(self):
        server, client = self.linked("rep", "req")
        await client.wait_peers()
        await client.send("by send", tag=7)
        tasks = [asyncio.create_task(client.request(str(number))) for number in range(50)]
        requests = [await server.recv() for _ in range(51)]
        tasks.pop().cancel()
        for request in reversed(requests):
            await server.reply(request, request.body, error=request.body == b"0")
        with self.assertRaises(skein.RemoteError):
            await tasks.pop(0)
        self.assertEqual([int((await task).body) for task in tasks], list(range(1, 49)))
        self.assertEqual((await client.recv()).tag, 7)
        with self.assertRaises(skein.Timeout):
            await client.request("unanswered", timeout=0.01)

    async def test_a_socket_may_change_loops_or_be_collected_after_waiting(self):
        async def wait_in_vain(socket):
            with self.assertRaises(skein.Timeout):
                await socket.recv(timeout=0.001)

        pull, push = self.linked("pull", "push")
        await asyncio.to_thread(asyncio.run, wait_in_vain(pull))
        await wait_in_vain(skein.asyncio.Socket("pull"))
        gc.collect()  # so the next descriptor gets the number of that socket's
        receiving = asyncio.create_task(pull.recv())
        await asyncio.sleep(0)
        await push.send("x")
        self.assertEqual((await asyncio.wait_for(receiving, WAIT)).body, b"x")

    async def test_a_task_that_never_waits_gives_way(self):
        async with skein.asyncio.Socket("pub") as publisher:
            other = asyncio.create_task(asyncio.sleep(0))
            for _ in range(1000):
                await publisher.publish("t", "b")
            self.assertTrue(other.done())

    async def test_calls_without_copies(self):
        server, client = self.linked("rep", "req")
        data, buffer = os.urandom(100000), bytearray(100001)
        asking = asyncio.create_task(client.request(data, copy=False))
        count = await server.recv_into(buffer, timeout=WAIT)
        await server.send(memoryview(buffer)[:count], copy=False)
        body = (await asking).body
        self.assertEqual((type(body), body), (memoryview, data))

    async def test_closing_ends_every_waiting_task(self):
        publisher, subscriber = self.linked("pub", "sub")
        subscriber.subscribe("a")
        await subscriber.wait_subscribed()
        await publisher.wait_subscribers("a")
        await publisher.publish("a", "b", parts=["c"])
        self.assertEqual(await subscriber.recv_multipart(), [b"a", b"b", b"c"])

        async def drain():
            return [message async for message in subscriber]

        async with skein.asyncio.Socket("req", linger=skein.NO_WAIT, timeout=WAIT) as client:
            tasks = asyncio.gather(drain(), drain(), client.request("?"), return_exceptions=True)
            await asyncio.sleep(0)
            await subscriber.close()
            await client.close(warn=False)
        first, second, third = await tasks
        self.assertEqual((first, second, type(third)), ([], [], skein.Closed))


if __name__ == "__main__":
    unittest.main()
