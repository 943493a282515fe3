#!/usr/bin/env python3
# SPDX-License-Identifier: Apache-2.0
"""Goal: three real nodes of examples/jobs, with Python workers and browsers over TLS, match a model
of the jobs through kills, pauses, splits into partitions, a rolling upgrade and a restore.

    jobs_test.py SKEIN JOBS NEXT_JOBS
"""
import concurrent.futures
import contextlib
import hashlib
import http.client
import json
import os
import pathlib
import random
import shutil
import signal
import ssl
import sys
import time

TOP = pathlib.Path(__file__).resolve().parents[2]
sys.path[:0] = [str(TOP / "tests"), str(TOP / "examples/jobs"), str(TOP / "bindings/python")]
from harness import PATIENCE, Cluster, until, web
from harness.sandbox import run

NODES = (1, 2, 3)
QUEUES = ("mail", "print", "video")
ATTEMPTS = 4
LEGAL = {(None, "ready"), ("ready", "leased"), ("waiting", "ready"),
         *(("leased", state) for state in ("leased", "waiting", "done", "dead"))}


def fail(error):
    raise error


# What a work function may do, and how its job ends.
ODD = {"nothing": (lambda: None, "done"), "number": (lambda: 7, "dead"), "bytes": (lambda: b"a", "dead"),
       "huge": (lambda: "x" * (17 << 20), "dead"), "surrogate": (lambda: "\ud800", "done"),
       "exit": (sys.exit, "dead"), "text": (lambda: fail(OSError("\0\ud800" * (9 << 20))), "dead"),
       "large": (lambda: "x" * (3 << 20), "dead"), "plain": (lambda: "fine", "done")}


def result_of(job):
    return f"{hashlib.sha256(job['payload'].encode()).hexdigest()[:8]}/{job['attempt']}"


def run_worker(*words):
    """The example's worker, which prints each job that it gets and each result that is accepted."""
    from worker import Worker

    class Noisy(Worker):
        def report(self, job, **fields):
            answer = super().report(job, **fields)
            if answer["accepted"] and "result" in fields:
                print("done", job["id"], job["attempt"], flush=True)
            return answer

    def work(job):
        print("took", job["id"], job["attempt"], flush=True)
        if job["queue"] == "odd":
            return ODD[job["id"]][0]()
        kind = job["payload"].split()[0]
        while kind == "slow" and job["attempt"] == 1 and time.time() * 1000 < job["due_ms"] + 200:
            time.sleep(0.1)
        worker.report(job, progress=50)
        if kind == "poison" or (kind == "flaky" and job["attempt"] < 3):
            raise ValueError("it failed")
        return result_of(job)

    worker = Noisy(*words)
    worker.run(work)


class Jobs(Cluster):
    def __init__(self):
        super().__init__(sys.argv[1], 3, "--shards", 2, "--attempts", ATTEMPTS, "--lease-ms", 1000, keyed=True)
        self.program = [os.path.abspath(sys.argv[2])]
        self.certificate, self.token = self.dir / "cert.pem", None
        self.is_submitting = self.is_following = True
        run("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
            "-subj", "/CN=jobs", "-addext", "subjectAltName=IP:127.0.0.1",
            "-keyout", self.dir / "key.pem", "-out", self.certificate)
        self.tls = ssl.create_default_context(cafile=self.certificate)

    def server(self):
        return self.program

    def messaging(self, node):
        return f"tls://127.0.0.1:{self.base + 50 + node}"

    def defaults(self, node):
        return super().defaults(node) | {"--messaging": self.messaging(node), "--tls-cert": self.certificate,
                                         "--tls-key": self.dir / "key.pem"}

    def tear_down(self):
        self.stop(*NODES)

    def url(self, node):
        return super().url(node).replace("http:", "https:")

    def connect(self, port, seconds):
        return contextlib.closing(http.client.HTTPSConnection(self.host, port, timeout=seconds, context=self.tls))

    def http(self, node, method, path, body=None, headers=None):
        with self.connect(self.base + 200 + node, PATIENCE) as connection:
            connection.request(method, path, body and json.dumps(body), headers or {})
            response = connection.getresponse()
            return web.Answer(response.status, response.read(), response.headers)

    def create_token(self, name, scopes):
        return self.api(1, "POST", "access/tokens", {"name": name, "scopes": scopes})

    def start_worker(self, name, queue, token):
        with open(self.dir / f"{name}.out", "a") as out:
            self.spawn(name, [sys.executable, __file__, "worker", queue, *map(self.messaging, NODES)],
                       {"JOBS_TOKEN": token, "JOBS_CA": self.certificate}, stdout=out)

    @contextlib.contextmanager
    def send(self, method, path, body=None, token=None, seconds=3, **headers):
        """A request to any node."""
        with self.connect(self.base + random.choice(NODES), seconds) as connection:
            headers |= {"Content-Type": "application/json"} | web.bearer(self.token if token is None else token)
            connection.request(method, path, body and json.dumps(body), headers)
            yield connection.getresponse()

    def call(self, method, path, body=None, token=None):
        def attempt():
            with self.send(method, path, body, token) as response:
                return response.status < 500 and (response.status, json.loads(response.read()))
        return until(attempt, f"a node answers {method} {path}")

    def list(self, queue):
        """The last change of each job, and the cursor of the first page."""
        jobs, cursor = [], None
        while True:
            status, page = self.call("GET", f"/v1/jobs/{queue}?after={jobs[-1]['id'] if jobs else ''}")
            assert status == 200, page
            cursor = cursor or page["cursor"]
            if not page["jobs"]:
                return jobs, cursor
            jobs += page["jobs"]

    def submit(self, name):
        submitted = {}
        while self.is_submitting:
            queue, job_id = random.choice(QUEUES), f"{name}-{len(submitted)}"
            payload = random.choices(["plain", "flaky", "slow", "poison"], [85, 8, 5, 2])[0] + " " + job_id
            status, job = self.call("PUT", f"/v1/jobs/{queue}/{job_id}", {"payload": payload})
            assert status in (200, 201), job
            submitted[queue, job_id] = payload
            time.sleep(0.1)
        return submitted


class Follower:
    """A browser, which resumes on any node. `changes` has a list for each queue."""

    def __init__(self, cluster, cursor, query=""):
        self.cluster, self.cursor, self.path = cluster, cursor, f"/v1/events?access_token={cluster.token}{query}"
        self.changes = {queue: [] for queue in QUEUES}

    def read(self, response):
        fields = {}
        while self.cluster.is_following and (line := response.readline().decode()).endswith("\n"):
            name, _, value = line.rstrip("\n").partition(":")
            fields[name] = value.strip()
            if line == "\n":
                self.cursor = fields.get("id", self.cursor)
                if "data" in fields:
                    change = json.loads(fields["data"])
                    self.changes[change["queue"]].append(change)
                fields = {}

    def run(self):
        while self.cluster.is_following:
            with contextlib.suppress(OSError, http.client.HTTPException), \
                    self.cluster.send("GET", self.path, token="", **{"Last-Event-ID": self.cursor}) as response:
                assert response.status == 200 or response.status >= 500, response.read()
                if response.status == 200:
                    self.read(response)
            time.sleep(0.05)


def check_requests(cluster):
    """Bad input, scopes, priorities and a revocation, on a queue of its own."""
    other = cluster.create_token("other", "submit:other/,read:other/,work:other/")
    for token, method, path, body, status in [
            ("", "GET", "/v1/jobs/other/a", None, 401),
            (other["token"], "GET", "/v1/jobs/other/a", None, 404),
            (other["token"], "GET", "/v1/jobs/mail", None, 403),
            (other["token"], "GET", "/v1/events", None, 403),
            (other["token"], "GET", "/v1/events?queue=other&cursor=nonsense", None, 400),
            (other["token"], "PUT", "/v1/jobs/others/a", {"payload": "a"}, 403),
            (other["token"], "PUT", "/v1/jobs/other/a", {"payload": 1}, 400),
            (other["token"], "PUT", "/v1/jobs/other/" + "a" * 129, {"payload": "a"}, 400),
            (other["token"], "PUT", "/v1/jobs/other/b", {"payload": "b"}, 201),
            (other["token"], "PUT", "/v1/jobs/other/b", {"payload": "b"}, 200),
            (other["token"], "PUT", "/v1/jobs/other/b", {"payload": "changed"}, 409),
            (other["token"], "PUT", "/v1/jobs/other/a", {"payload": "a"}, 201),
            (other["token"], "PUT", "/v1/jobs/other/urgent", {"payload": "c", "priority": 1}, 201)]:
        answer = cluster.call(method, path, body, token)
        # A submission that had to be repeated finds its job.
        assert answer[0] in {201: (200, 201)}.get(status, (status,)), (method, path, answer)

    cluster.start_worker("stranger", "mail", other["token"])
    cluster.logged("stranger", "403")
    cluster.kill("stranger")
    cluster.start_worker("other", "other", other["token"])
    until(lambda: all(job["state"] == "done" for job in cluster.list("other")[0]), "the jobs are done")
    cluster.kill("other")
    taken = [line.split()[1] for line in (cluster.dir / "other.out").read_text().splitlines()]
    assert list(dict.fromkeys(taken)) == ["urgent", "b", "a"], taken
    assert sum(cluster.metric(node, "jobs_submitted_total") for node in NODES) in (1, 2, 3)

    def revocation_ends_stream():
        with cluster.send("GET", "/v1/events?queue=other", token=other["token"], seconds=PATIENCE) as response:
            if response.status == 200:
                cluster.api(1, "DELETE", f"access/tokens/{other['id']}")
                with contextlib.suppress(http.client.IncompleteRead, ConnectionError, ssl.SSLEOFError):
                    response.read()
            return response.status == 200
    until(revocation_ends_stream, "a stream has begun and ended")
    until(lambda: cluster.call("GET", "/v1/jobs/other/a", token=other["token"])[0] == 401, "the token is refused")


def check_odd_jobs(cluster):
    """One worker survives them all."""
    for name in ODD:
        cluster.call("PUT", f"/v1/jobs/odd/{name}", {"payload": name})
    cluster.start_worker("odd", "odd", cluster.token)
    expected = {name: state for name, (_, state) in ODD.items()}
    until(lambda: {job["id"]: job["state"] for job in cluster.list("odd")[0]} == expected, "the odd jobs end")
    cluster.kill("odd")


def disturb(cluster):
    """Each fault lasts for a while, so that the clients meet it."""
    for fault in random.sample(["kill", "kill", "pause", "pause", "kill-all"], 5):
        victims = NODES if fault == "kill-all" else [random.choice(NODES)]
        for node in victims:
            cluster.processes[node].send_signal(signal.SIGSTOP) if fault == "pause" else cluster.kill(node)
        time.sleep(random.uniform(0.3, 2.5))
        for node in victims:
            cluster.processes[node].send_signal(signal.SIGCONT) if fault == "pause" else cluster.start(node)
        cluster.await_ready(*NODES)
        time.sleep(1)


def partition(cluster, count):
    cluster.api(1, "POST", "partitions/rebalance", {"partitions": count})


def upgrade(cluster):
    """Node 2 also goes back once. The last node's upgrade lets the migration begin."""
    earlier = [f"/v1/jobs/{queue}/{job['id']}" for queue in QUEUES for job in cluster.list(queue)[0]]
    old, new = ([os.path.abspath(path)] for path in sys.argv[2:])
    for node, program in ((1, new), (2, new), (2, old), (2, new), (3, new)):
        assert cluster.call("GET", earlier[0])[1]["trace"] != "migrated"
        cluster.stop(node)
        cluster.start(node, program=program)
        cluster.await_ready(node)
    cluster.program = new
    for path in earlier:
        until(lambda path=path: cluster.call("GET", path)[1]["trace"] == "migrated", f"{path} is migrated")


def settle(cluster, model):
    """Each job, once it is done or dead."""
    def finished(queue, job_id):
        status, job = cluster.call("GET", f"/v1/jobs/{queue}/{job_id}")
        assert status == 200, f"{job_id} is lost: {job}"
        return job["state"] in ("done", "dead") and job
    return {key: until(lambda key=key: finished(*key), f"{key} is finished") for key in model}


def check_jobs(cluster, model, final, workers):
    def outcomes():
        return [(worker, *line.split()) for worker in workers
                for line in (cluster.dir / f"{worker}.out").read_text().split("\n")[:-1]]

    finished = {job["id"] for job in final.values() if job["state"] == "done"}
    until(lambda: finished <= {job_id for _, what, job_id, _ in outcomes() if what == "done"},
          "each result is acknowledged")
    took, done = {}, {}
    for worker, what, job_id, attempt in outcomes():
        known, key = (took, (job_id, attempt)) if what == "took" else (done, job_id)
        assert known.setdefault(key, (worker, attempt)) == (worker, attempt), f"two workers {what} {job_id}"
    for key, job in final.items():
        assert job["payload"] == model[key], job
        if job["state"] == "dead":
            assert job["attempt"] == ATTEMPTS and job["id"] not in done, job
        else:
            assert job["result"] == result_of(job) and not job["payload"].startswith("poison"), job
            assert done[job["id"]] == took[job["id"], str(job["attempt"])], job


def check_changes(changes, final):
    states = {}
    for queue in QUEUES:
        assert [change["serial"] for change in changes[queue]] == list(range(1, len(changes[queue]) + 1)), queue
        for change in changes[queue]:
            assert (states.get((queue, change["id"])), change["state"]) in LEGAL, change
            states[queue, change["id"]] = change["state"]
    assert states == {key: job["state"] for key, job in final.items()}


def check_restore(cluster, final, old_cursor):
    cluster.run("backup", "save", cluster.dir / "backup", "--connect", cluster.url(1),
                "--tls-ca", cluster.certificate)
    for node in NODES:
        cluster.kill(node)
        shutil.rmtree(cluster.data(node))
    cluster.run("snapshot", "restore", cluster.dir / "backup", "--data", cluster.data(1))
    for node in NODES:
        cluster.start(node)
    cluster.await_ready(*NODES)
    assert settle(cluster, final) == final
    assert cluster.call("GET", f"/v1/events?cursor={old_cursor}")[0] == 410


def main():
    with concurrent.futures.ThreadPoolExecutor(8) as threads, Jobs() as cluster, contextlib.ExitStack() as end:
        end.callback(vars(cluster).update, is_submitting=False, is_following=False)

        def start(follower):
            running.append(threads.submit(follower.run))
            return follower

        def await_change(follower, queue, serial):
            def has_it():
                for thread in filter(concurrent.futures.Future.done, running):
                    thread.result()
                return follower.changes[queue] and follower.changes[queue][-1]["serial"] >= serial
            until(has_it, f"a follower has change {serial} of {queue}")

        cluster.token = cluster.create_token("test", "submit,read,work")["token"]
        check_requests(cluster)
        check_odd_jobs(cluster)
        cursor, running = cluster.list("mail")[1], []
        followers = [start(Follower(cluster, cursor, query)) for query in ("", "", "&queue=mail")]
        workers = [f"worker{n}" for n in range(6)]
        for n, name in enumerate(workers):
            cluster.start_worker(name, QUEUES[n % 3], cluster.token)
        submitters = [threads.submit(cluster.submit, name) for name in ("ann", "bob")]

        disturb(cluster)
        partition(cluster, 4)
        disturb(cluster)
        until(lambda: len(cluster.api(1, "GET", "partitions")["partitions"]) >= 4, "there are partitions")
        upgrade(cluster)
        cluster.is_submitting = False
        model = submitters[0].result() | submitters[1].result()
        final = settle(cluster, model)
        check_jobs(cluster, model, final, workers)

        serials = {queue: max(job["serial"] for job in cluster.list(queue)[0]) for queue in QUEUES}
        for follower, queues in zip(followers, (QUEUES, QUEUES, ["mail"])):
            for queue in queues:
                await_change(follower, queue, serials[queue])
            assert follower.changes == {queue: followers[0].changes[queue] * (queue in queues) for queue in QUEUES}
        check_changes(followers[0].changes, final)
        cluster.is_following = False
        for thread in running:
            thread.result()

        check_restore(cluster, final, followers[0].cursor)
        cluster.is_following, running = True, []
        follower = start(Follower(cluster, cluster.list("mail")[1], "&queue=mail&job=late"))
        for job_id in ("later", "late"):
            assert cluster.call("PUT", f"/v1/jobs/mail/{job_id}", {"payload": "plain"})[0] in (200, 201)
        late = settle(cluster, [("mail", "later"), ("mail", "late")])["mail", "late"]
        await_change(follower, "mail", late["serial"])
        assert {change["id"] for change in follower.changes["mail"]} == {"late"}
        print(f"{len(model)} jobs and {sum(serials.values())} changes match the model")


if __name__ == "__main__":
    run_worker(*sys.argv[2:]) if sys.argv[1] == "worker" else main()
