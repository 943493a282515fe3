# SPDX-License-Identifier: Apache-2.0
"""Goal: Python has the options and calls of a pool of workers, for threads and for asyncio."""

import asyncio
import time
import unittest

import skein
import skein.asyncio
from skein_test import ANY, WAIT, Fixture


class PoolTest(Fixture):
    def test_the_options_are_for_the_side_that_sends(self):
        self.assertRaisesRegex(skein.Error, "only for", skein.Socket, "pull", peer_outstanding_max=1)
        self.assertRaisesRegex(skein.Error, "only for", skein.Socket, "rep", send_deadlines=True)
        self.assertRaises(skein.Error, self.open("pub").leave)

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
