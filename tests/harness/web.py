# SPDX-License-Identifier: Apache-2.0
"""Single HTTP requests, which no proxy of the environment sees."""
import base64
import collections
import contextlib
import http.client
import json

from .waiting import PATIENCE


class Answer(collections.namedtuple("Answer", "status body headers")):
    @property
    def json(self):
        return json.loads(self.body)


def bearer(token):
    return {"Authorization": f"Bearer {token}"} if token else {}


def basic(user, password):
    return {"Authorization": "Basic " + base64.b64encode(f"{user}:{password}".encode()).decode()}


def request(host, port, method, path, body=None, headers=None):
    with contextlib.closing(http.client.HTTPConnection(host, port, PATIENCE)) as connection:
        connection.request(method, path, json.dumps(body) if isinstance(body, dict) else body, headers or {})
        response = connection.getresponse()
        return Answer(response.status, response.read(), response.headers)
