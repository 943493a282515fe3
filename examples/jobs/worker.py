#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A worker of the job service, which turns each payload into capital letters.

    JOBS_TOKEN=... [JOBS_CA=ca.pem] worker.py QUEUE URL...
"""
import json
import os
import sys
import time
import uuid
from collections.abc import Callable
from typing import Any

import skein

Job = dict[str, Any]


class Worker:
    def __init__(self, queue: str, *urls: str) -> None:
        self.sender = {"queue": queue, "worker": uuid.uuid4().hex}
        self.socket = skein.Socket("req")
        for url in urls:
            tls = skein.Tls(ca=os.environ.get("JOBS_CA")) if url.startswith("tls:") else None
            self.socket.connect(url, tls=tls, security=skein.Token(os.environ["JOBS_TOKEN"]))

    def call(self, name: str, **fields: Any) -> Any:
        """Every request is safe to repeat, so this asks until some node has answered."""
        while True:
            try:
                return self.socket.request(json.dumps({name: self.sender | fields}), timeout=2).json()
            except skein.Error as error:
                print(f"repeating a {name}: {error}", file=sys.stderr)
                time.sleep(0.1)

    def report(self, job: Job, **fields: Any) -> Any:
        """A long job calls this with progress=N, to keep its lease."""
        return self.call("Report", id=job["id"], attempt=job["attempt"], trace=job["trace"], **fields)

    def run(self, work: Callable[[Job], str]) -> None:
        job = None
        while True:
            while not job:
                job = self.call("Take")["job"]
            try:
                outcome = {"result": work(job)}
            except Exception as error:
                outcome = {"error": str(error)}
            job = self.report(job, take_next=True, **outcome)["job"]


if __name__ == "__main__":
    Worker(*sys.argv[1:]).run(lambda job: job["payload"].upper())
