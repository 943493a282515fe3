#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""A worker of the job service, which turns each payload into capital letters.

    JOBS_TOKEN=... [JOBS_CA=ca.pem] worker.py QUEUE URL...
"""
import json
import os
import sys
import time
import traceback
import uuid
from collections.abc import Callable
from typing import Any, Optional

import skein

Job = dict[str, Any]
Work = Callable[[Job], Optional[str]]


class Worker:
    def __init__(self, queue: str, *urls: str) -> None:
        self.sender = {"queue": queue, "worker": uuid.uuid4().hex}
        self.socket = skein.Socket("req")
        for url in urls:
            tls = skein.Tls(ca=os.environ.get("JOBS_CA")) if url.startswith("tls:") else None
            self.socket.connect(url, tls=tls, security=skein.Token(os.environ["JOBS_TOKEN"]))

    def call(self, name: str, **fields: Any) -> Any:
        """Every request is safe to repeat, so this asks for a minute, unless it is refused."""
        request, deadline = json.dumps({name: self.sender | fields}), time.monotonic() + 60
        while True:
            try:
                return self.socket.request(request, timeout=2 + len(request) / 1e6).json()
            except skein.Error as error:
                if not error.is_temporary or time.monotonic() > deadline:
                    raise
                print(f"repeating a {name}: {error}", file=sys.stderr)
                time.sleep(0.1)

    def report(self, job: Job, **fields: Any) -> Any:
        """A long job calls this with progress=N, to keep its lease."""
        return self.call("Report", id=job["id"], attempt=job["attempt"], trace=job["trace"], **fields)

    def finish(self, job: Job, work: Work) -> Any:
        """An exception fails the attempt, and so does a result that the service does not take."""
        try:
            result = work(dict(job))
            return self.report(job, take_next=True, result="" if result is None else result)
        except KeyboardInterrupt:
            raise
        except BaseException as error:
            text = "".join(traceback.format_exception_only(type(error), error)).strip()[:1000]
        text = text.replace("\0", "").encode(errors="replace").decode()
        print(f"job {job['id']} has failed: {text}", file=sys.stderr)
        return self.report(job, take_next=True, error=text)

    def run(self, work: Work) -> None:
        job: Optional[Job] = None
        while True:
            try:
                job = (self.finish(job, work) if job else self.call("Take"))["job"]
            except skein.Error as error:
                print(f"the service is unavailable: {error}", file=sys.stderr)
                job = None
                time.sleep(1)


if __name__ == "__main__":
    Worker(*sys.argv[1:]).run(lambda job: job["payload"].upper())
