# SPDX-License-Identifier: Apache-2.0
"""Goal: a request can be pickled and copied, and the copy can be answered."""

import copy
import pickle
import unittest

import skein
from skein_test import ANY, WAIT, Fixture


class PickleTest(Fixture):
    def connected(self, *patterns):
        server, client = map(self.open, patterns)
        client.connect(server.listen(ANY))
        return server, client

    def test_a_copy_is_answered_after_its_original_has_gone(self):
        for patterns in ("router", "dealer"), ("rep", "req"):
            server, client = self.connected(*patterns)
            for duplicate in copy.copy, copy.deepcopy, lambda one: pickle.loads(pickle.dumps(one)):
                client.send("tea")
                request = duplicate(server.recv(timeout=WAIT))
                request = duplicate(request)
                server.reply(request, request.body.upper())
                self.assertEqual(client.recv(timeout=WAIT).body, b"TEA")

    def test_a_stored_request_keeps_its_contents_but_no_address(self):
        server, client = self.connected("router", "dealer")
        client.send("tea")
        stored = pickle.dumps(server.recv(timeout=WAIT))
        request = pickle.loads(stored)
        self.assertEqual(request.body, b"tea")
        self.assertRaisesRegex(skein.Error, "keep the original", server.reply, request, "late")


if __name__ == "__main__":
    unittest.main()
