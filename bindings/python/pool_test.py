# SPDX-License-Identifier: Apache-2.0
"""Goal: Python has the options and calls of a pool of workers, for threads and for asyncio."""

import asyncio
import select
import threading
import time
import unittest
from concurrent.futures import ThreadPoolExecutor

import skein
import skein.asyncio
from skein_test import ANY, WAIT, Fixture


class PoolTest(Fixture):
    def test_the_options_are_for_the_side_that_sends(self):
        self.assertRaisesRegex(skein.Error, "only for", skein.Socket, "pull", peer_outstanding_max=1)
        self.assertRaisesRegex(skein.Error, "only for", skein.Socket, "rep", send_deadlines=True)
        self.assertRaisesRegex(skein.Error, "only for", skein.Socket, "push", gather=0)
        self.assertRaises(skein.Error, self.open("pub", gather=0).leave)

    def test_a_hung_worker_holds_up_only_its_own_request(self):
        client = self.open("req", peer_outstanding_max=1, timeout=WAIT)
        url, hung, healthy = client.listen(ANY), self.open("rep"), self.open("rep")
        hung.connect(url)
        client.send("never answered")
        hung.recv(timeout=WAIT)
        healthy.connect(url)
        self.background(lambda: [healthy.send(request.body) for request in healthy])
        for number in range(20):
            self.assertEqual(client.request(b"%d" % number).json(), number)
        self.assertEqual(hung.stats().received, 1)

    def test_a_cancelled_request_that_waits_for_a_worker_is_not_sent(self):
        async def ask(**options):
            async with skein.asyncio.Socket("req", timeout=WAIT, **options) as client:
                url, worker = client.listen(ANY), self.open("rep")
                tasks = [asyncio.create_task(client.request(b"%d" % number)) for number in range(6)]
                await asyncio.sleep(0)
                for task in reversed(tasks[:-1]):
                    task.cancel()
                await asyncio.wait(tasks[:-1])
                worker.connect(url)
                worker.send(worker.recv(timeout=WAIT).body)
                self.assertEqual((await tasks[-1]).body, b"5")
                self.assertEqual(worker.stats().received, 1)

        asyncio.run(ask())
        asyncio.run(ask(request_count_max=2))  # the others wait in front of the socket

    def test_a_deadline_travels_and_an_expired_job_is_skipped(self):
        push, pull = self.open("push", send_deadlines=True), self.open("pull")
        pull.connect(push.listen(ANY))
        push.wait_peers(timeout=WAIT)
        deadline = time.monotonic() + 100 * WAIT
        push.send("expired", deadline=time.monotonic() - 1)
        push.send_multipart(["in", "time"], deadline=deadline)
        push.send_json("whenever")
        job = pull.recv(timeout=WAIT)
        self.assertEqual(job.frames, [b"in", b"time"])
        self.assertAlmostEqual(job.deadline, deadline, delta=WAIT)
        self.assertIsNone(pull.recv(timeout=WAIT).deadline)

    def test_a_message_that_a_poll_has_reported_is_received(self):
        push, pull = self.open("push", send_deadlines=True), self.open("pull")
        pull.connect(push.listen(ANY))
        poller = skein.Poller()
        poller.register(pull)
        push.send("expired", deadline=time.monotonic() - 1)
        while not pull.stats().drops:
            self.assertFalse(poller.poll(0.01))
        skipped = pull.stats().drops
        push.send("reported", deadline=time.monotonic() + 0.3)
        while not poller.poll(0.01):
            if (drops := pull.stats().drops) != skipped:  # it has expired on a busy machine
                skipped = drops
                push.send("reported", deadline=time.monotonic() + 0.3)
        time.sleep(0.4)
        self.assertEqual(pull.recv(timeout=0).body, b"reported")

    def test_a_descriptor_stops_reporting_a_job_that_expires(self):
        push, pull = self.open("push", send_deadlines=True), self.open("pull")
        pull.connect(push.listen(ANY))
        pull.fileno()
        push.send("expires", deadline=time.monotonic() + 0.2)
        until = time.monotonic() + WAIT
        while not pull.stats().drops:
            self.assertLess(time.monotonic(), until)
            time.sleep(0.01)
        self.assertFalse(select.select([pull], [], [], 0)[0])
        push.send("in time")
        self.assertTrue(select.select([pull], [], [], WAIT)[0])
        self.assertEqual(pull.recv(timeout=WAIT).body, b"in time")

    def test_a_worker_with_a_descriptor_and_a_limit_gets_no_expired_job(self):
        push = self.open("push", send_deadlines=True, peer_outstanding_max=1)
        pull = self.open("pull")
        pull.connect(push.listen(ANY))
        push.send("expired", deadline=time.monotonic() - 10 * WAIT)
        push.send("in time")
        self.assertTrue(select.select([pull], [], [], WAIT)[0])
        self.assertEqual(pull.stats().received, 1)  # the worker might hang, so it gets no more
        self.assertEqual(pull.recv(timeout=WAIT).body, b"in time")

    def test_a_held_request_keeps_its_place_and_an_ignored_one_does_not(self):
        async def work(url, waits_first):
            async with skein.asyncio.Socket("rep") as worker:
                if waits_first:
                    asyncio.get_running_loop().call_soon(worker.connect, url)
                else:
                    worker.connect(url)
                    while worker.stats().received == 0:
                        await asyncio.sleep(0.01)
                request = await worker.recv(timeout=WAIT)
                await asyncio.sleep(0.5)
                self.assertEqual(worker.stats().received, 1)
                for _ in range(2):  # the variable still refers to the ignored request
                    request = await worker.recv(timeout=WAIT)
                self.assertEqual(request.json(), 2)

        for waits_first in True, False:
            with self.subTest(waits_first=waits_first):
                asyncio.run(work(self.overdue_requests(), waits_first))

    def overdue_requests(self):
        """A dealer with a limit of one, and three requests that outlast its timeout."""
        dealer = self.open("dealer", peer_outstanding_max=1, timeout=0.02)
        for number in range(3):
            dealer.send_json(number)
        return dealer.listen(ANY)

    def test_the_limit_holds_while_a_thread_runs_a_request(self):
        def handle(request):
            started.set()
            finish.wait(WAIT)
            raise ValueError(request.body)  # the future keeps the request in its traceback

        worker, started, finish = self.open("rep"), threading.Event(), threading.Event()
        worker.connect(self.overdue_requests())
        with ThreadPoolExecutor() as threads:
            future = threads.submit(handle, worker.recv(timeout=WAIT))
            self.assertTrue(started.wait(WAIT))
            self.assertRaises(skein.Timeout, worker.recv, timeout=1)
            finish.set()
            self.assertEqual(worker.recv(timeout=WAIT).json(), 1)
            self.assertIsInstance(future.exception(), ValueError)

    def test_the_limit_holds_while_a_task_runs_a_request(self):
        async def handle(request, finish):
            await finish.wait()
            raise ValueError(request.body)

        async def work():
            async with skein.asyncio.Socket("rep") as worker:
                worker.connect(self.overdue_requests())
                finish = asyncio.Event()
                task = asyncio.create_task(handle(await worker.recv(timeout=WAIT), finish))
                with self.assertRaises(skein.Timeout):
                    await worker.recv(timeout=1)
                finish.set()
                self.assertEqual((await worker.recv(timeout=WAIT)).json(), 1)
                self.assertIsInstance(task.exception(), ValueError)

        asyncio.run(work())

    def test_a_worker_may_keep_the_requests_that_it_ignores(self):
        for how in "recv", "poll", "select":
            with self.subTest(how):
                dealer = self.open("dealer", peer_outstanding_max=1, timeout=0.02)
                worker, poller, ignored = self.open("rep"), skein.Poller(), []
                worker.connect(dealer.listen(ANY))
                poller.register(worker)
                for number in range(4):
                    dealer.send_json(number)
                    if how == "poll":
                        self.assertTrue(poller.poll(WAIT))
                    elif how == "select":
                        self.assertTrue(select.select([worker], [], [], WAIT)[0])
                    ignored.append(worker.recv(timeout=WAIT))
                self.assertEqual([request.json() for request in ignored], [0, 1, 2, 3])

    def test_a_worker_leaves_without_loss(self):
        async def work_in_a_loop():
            async with skein.asyncio.Socket("pull") as worker:
                worker.connect(url)
                async for job in worker:
                    done.append(job.json())
                    worker.leave()
                with self.assertRaises(skein.Left):
                    await worker.recv_multipart()

        def work():
            with skein.Socket("pull") as worker:
                worker.connect(url)
                for job in worker:
                    done.append(job.json())
                    worker.leave()
                self.assertRaises(skein.Left, worker.recv_multipart)

        push, done = self.open("push", peer_outstanding_max=4), []
        url = push.listen(ANY)
        for number in range(100):
            push.send_json(number)
        work()
        asyncio.run(asyncio.wait_for(work_in_a_loop(), WAIT))
        last = self.open("pull")
        last.connect(url)
        while len(done) < 100:
            done.append(last.recv_json(timeout=WAIT))
        self.assertEqual(sorted(done), list(range(100)))


if __name__ == "__main__":
    unittest.main()
