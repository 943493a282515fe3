#!/usr/bin/python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: Kubernetes' API server, connected with TLS and a client certificate, loses no object and no
watch event while nodes are killed and paused.   kubernetes_test.py SKEIN-ETCD [SEED]

Watches of ConfigMaps go straight to the store. Those of PodTemplates go through the API server's
cache, which may tell a watcher to list again after it has lost its own watch."""
import concurrent.futures
import contextlib
import http.client
import itertools
import json
import random
import signal
import ssl
import sys
import threading
import time
import unittest

from nodes import Cluster, free_port, until
from peer import Case, Certificates, endpoints, leader, tool

PROGRAM = sys.argv[1]
SEED = int(sys.argv[2]) if len(sys.argv) > 2 else random.randrange(1 << 32)
FAULTS = ["kill leader", "kill follower", "pause leader", "pause follower", "kill all"] * 6
BROKEN = OSError, http.client.HTTPException


class Resource:
    """Writes and watches objects of one kind. Each change raises the object's label "step" by one."""

    def __init__(self, connect, plural, **content):
        self.connect, self.path, self.content = connect, f"/api/v1/namespaces/default/{plural}", content
        self.changes, self.events = [], []  # (name, type, step)
        self.objects = {}  # by name, as acknowledged
        self.versions = {}  # of each change but a deletion, as acknowledged
        self.gaps = []  # the ranges of versions that the watcher had to skip
        self.version = int(self.call("GET")[1]["metadata"]["resourceVersion"])
        self.stop_writing, self.stop_watching = threading.Event(), threading.Event()

    def call(self, method, name="", body=None):
        """Repeats the request until it has a definite answer, and also returns whether it had to."""
        attempts = itertools.count()

        def attempt():
            is_repeated = next(attempts) > 0
            with contextlib.suppress(*BROKEN), self.connect() as connection:
                connection.request(method, f"{self.path}/{name}?timeout=2s", body and json.dumps(body),
                                   {"Content-Type": "application/json"})
                response = connection.getresponse()
                return response.status < 429 and (response.status, json.load(response), is_repeated)
        return until(attempt)

    def store(self, name, step):
        metadata = self.objects.get(name, {"name": name}) | {"labels": {"step": str(step)}}
        status, body, is_repeated = self.call(*(("PUT", name) if step else ("POST", "")), {"metadata": metadata, **self.content})
        if status == 409 and is_repeated:
            status, body, _ = self.call("GET", name)
        assert status < 300 and body["metadata"]["labels"] == metadata["labels"], body
        self.objects[name] = body["metadata"]
        self.changes.append(change := (name, "MODIFIED" if step else "ADDED", step))
        self.versions[change] = int(body["metadata"]["resourceVersion"])

    def write(self, writer):
        for n in itertools.count():
            name = f"w{writer}-{n}"
            for step in range(3):
                self.store(name, step)
                if self.stop_writing.wait(0.05):
                    return
            if n % 2:
                status, body, is_repeated = self.call("DELETE", name)
                assert status == 200 or (status == 404 and is_repeated), body
                del self.objects[name]
                self.changes.append((name, "DELETED", 2))

    def watch(self):
        while not self.stop_watching.wait(0.1):
            with contextlib.suppress(*BROKEN), self.connect() as connection:
                connection.request("GET", f"{self.path}?watch=1&resourceVersion={self.version}")
                response = connection.getresponse()
                for line in response if response.status == 200 else []:
                    self.note(**json.loads(line))

    def note(self, **event):
        if event["type"] != "ERROR":
            metadata = event["object"]["metadata"]
            assert int(metadata["resourceVersion"]) > self.version, event
            self.events.append((metadata["name"], event["type"], int(metadata["labels"]["step"])))
            self.version = int(metadata["resourceVersion"])
        elif event["object"]["code"] == 410:
            listed = int(self.call("GET")[1]["metadata"]["resourceVersion"])
            self.gaps.append(range(self.version + 1, listed + 1))
            self.version = listed

    def may_be_skipped(self, change):
        first = last = self.versions.get(change)
        if first is None:  # a deletion lies between its writer's previous and next change
            writer, n = change[0].split("-")
            first, last = self.versions[change[0], "MODIFIED", 2], self.versions[f"{writer}-{int(n) + 1}", "ADDED", 0]
        return any(first < gap.stop and gap.start <= last for gap in self.gaps)


class Kubernetes(Case):
    def start_api_server(self, cluster, tls):
        port, log = free_port(), self.enterContext((self.folder / "log").open("w"))
        self.api = self.spawn(
            f"{BIN}/kube-apiserver", f"--etcd-servers={endpoints(cluster, 'https://')}",
            *tls.flags("etcd-cafile", "etcd-certfile", "etcd-keyfile"),
            *tls.flags("client-ca-file", "tls-cert-file", "tls-private-key-file"),
            "--bind-address=127.0.0.1", "--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none",
            f"--secure-port={port}", "--service-cluster-ip-range=10.96.0.0/24", "--service-account-issuer=https://127.0.0.1",
            f"--service-account-key-file={tls.cert}", f"--service-account-signing-key-file={tls.key}",
            "--watch-cache-sizes=configmaps#0", "--etcd-compaction-interval=60s", stderr=log)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.load_verify_locations(tls.ca)
        context.load_cert_chain(tls.cert, tls.key)

        def connect():
            return contextlib.closing(http.client.HTTPSConnection("127.0.0.1", port, timeout=30, context=context))

        def serves(path):
            self.assertIsNone(self.api.poll(), (self.folder / "log").read_text()[-2000:])
            time.sleep(0.3)
            with contextlib.suppress(*BROKEN), connect() as connection:
                connection.request("GET", path)
                return connection.getresponse().status == 200
        until(lambda: serves("/api/v1/namespaces/default"))
        until(lambda: serves("/readyz"))
        return connect

    def await_writes(self, resources, jobs):
        goals = [(resource, len(resource.changes) + 8) for resource in resources]
        until(lambda: [job.result() for job in jobs if job.done()] or all(len(r.changes) >= goal for r, goal in goals))

    def inject(self, cluster, fault, chance):
        node = leader(cluster)
        if fault.endswith("follower"):
            node = (node + chance.choice([1, 2])) % 3
        if fault == "kill all":
            for n in range(3):
                cluster.kill(n)
        elif fault.startswith("kill"):
            cluster.kill(node)
        else:
            cluster.processes[node].send_signal(signal.SIGSTOP)
        if fault != "kill all":  # the other two go on, after an election if need be
            until(lambda: cluster.clients[node - 1].Status().leader not in (0, node + 1))
        time.sleep(chance.uniform(0.1, 1))
        for process in cluster.processes.values():
            process.send_signal(signal.SIGCONT)
        cluster.start()

    def check(self, resource):
        until(lambda: resource.version >= max(resource.versions.values()))
        listed = {item["metadata"]["name"]: item["metadata"] for item in resource.call("GET")[1]["items"]}
        self.assertEqual(listed, resource.objects)
        seen = set(resource.events)
        self.assertCountEqual(resource.events, [c for c in resource.changes if c in seen or not resource.may_be_skipped(c)])
        print(f"{resource.path}: {len(listed)} objects, {len(resource.changes)} changes, "
              f"{len(resource.events)} events, {len(resource.gaps)} lists after 410 Gone")

    def test_faults(self):
        tls, chance = Certificates(self.folder), random.Random(SEED)
        cluster = self.started(Cluster(PROGRAM, 3, *tls.flags(), "--tick-ms=30", "--checkpoint-log-bytes=1M",
                                       credentials=tls.credentials))
        pool = self.enterContext(concurrent.futures.ThreadPoolExecutor(8))
        connect = self.start_api_server(cluster, tls)
        resources = [Resource(connect, "configmaps", data={"filler": "x" * 4000}),
                     Resource(connect, "podtemplates", template={"spec": {"containers": [{"name": "c", "image": "i"}]}})]
        for resource in resources:
            self.addCleanup(resource.stop_writing.set)
            self.addCleanup(resource.stop_watching.set)
        watchers = [pool.submit(resource.watch) for resource in resources]
        writers = [pool.submit(resource.write, n) for resource in resources for n in range(2)]
        for fault in chance.sample(FAULTS, len(FAULTS)):
            self.await_writes(resources, watchers + writers)
            self.inject(cluster, fault, chance)
        self.await_writes(resources, watchers + writers)
        for resource in resources:
            resource.stop_writing.set()
        for writer in writers:
            writer.result()
        for resource in resources:
            self.check(resource)
        self.assertEqual(resources[0].gaps, [])
        until(lambda: len({client.HashKV().hash for client in cluster.clients}) == 1)


if __name__ == "__main__":
    BIN = tool("tools/conda-env", *(f"kubernetes-{part}=1.34.3" for part in ("server", "node", "client")))
    print(f"the same order of faults: {sys.argv[0]} {PROGRAM} {SEED}", flush=True)
    unittest.main(argv=sys.argv[:1])
